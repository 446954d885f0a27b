package portalock

// #include <portalock.h>
//
// /* Go would have to allocate variables for these results. */
// typedef struct { pl_status status; bool pending; pl_error *error; } begun_release;
//
// static begun_release begin_release(pl_lock *lock, pl_hold hold)
// {
//     begun_release result = {PL_OK, false, NULL};
//     result.status = pl_hold_release_begin(lock, hold, &result.pending, &result.error);
//     return result;
// }
import "C"

import "context"

// release ends a hold. The library decides whether that needs the confirmation of the server.
func (c *mutexCore) release(handle *C.pl_lock, hold C.pl_hold) error {
	return c.runRelease(context.Background(), func() C.begun_release { return C.begin_release(handle, hold) })
}

// releaseUnused ends a hold, and gives its period back.
func (c *mutexCore) releaseUnused(handle *C.pl_lock, hold C.pl_hold) error {
	return c.runRelease(context.Background(), func() (r C.begun_release) {
		r.status = C.pl_hold_release_unused_begin(handle, hold, &r.pending, &r.error)
		return r
	})
}

// confirmRelease ends a hold, and waits for the server. It must be the last release of the Mutex: if ctx ends first,
// the next one would get its result.
func (c *mutexCore) confirmRelease(ctx context.Context, handle *C.pl_lock, hold C.pl_hold) error {
	if ctx.Err() != nil {
		return contextError(ctx, c.name, nil)
	}
	return c.runRelease(ctx, func() (r C.begun_release) {
		timeout := milliseconds(patienceOf(ctx, defaultPatience))
		r.status = C.pl_hold_release_wait_begin(handle, hold, timeout, &r.pending, &r.error)
		return r
	})
}

// runRelease begins a release, and waits for its result without a thread of the operating system.
func (c *mutexCore) runRelease(ctx context.Context, begin func() C.begun_release) error {
	c.releaseMu.Lock()
	defer c.releaseMu.Unlock()
	if c.disposed {
		return c.closedError()
	}
	c.client.threads.brief.enter()
	begun := begin()
	c.client.threads.brief.leave()
	if !begun.pending {
		return failure(begun.status, begun.error)
	}
	select {
	case err := <-c.released:
		return err
	case <-ctx.Done():
		return contextError(ctx, c.name, nil)
	}
}

// dispose frees the handle. That would drop the event of a release that is under way. So in that case it returns at
// once, and frees the handle after the release.
func (c *mutexCore) dispose(handle *C.pl_lock) {
	free := func() {
		defer c.releaseMu.Unlock()
		c.disposed = true
		c.client.threads.brief.enter()
		C.pl_lock_free(handle)
		c.client.threads.brief.leave()
		c.client.remove(c.tag)
	}
	if c.releaseMu.TryLock() {
		free()
		return
	}
	go func() {
		c.releaseMu.Lock()
		free()
	}()
}
