package portalock

// #include <portalock.h>
//
// /* The results of a call that begins a release, as one value. Output parameters would make Go allocate. */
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

// release releases a grant of the lock. It waits for the server's confirmation only if the server has not confirmed the
// lock recently: see Mutex.Unlock.
func (c *mutexCore) release(handle *C.pl_lock, hold C.pl_hold) error {
	return c.runRelease(context.Background(), func() C.begun_release { return C.begin_release(handle, hold) })
}

// releaseUnused releases a grant of the lock, and removes its period of WithHoldAtLeast.
func (c *mutexCore) releaseUnused(handle *C.pl_lock, hold C.pl_hold) error {
	return c.runRelease(context.Background(), func() (r C.begun_release) {
		r.status = C.pl_hold_release_unused_begin(handle, hold, &r.pending, &r.error)
		return r
	})
}

// confirmRelease releases a grant of the lock, and waits for the server's confirmation. No other release of this Mutex
// may follow: if ctx ends first, the result still goes to c.released, and the next release would take it for its own.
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

// runRelease begins a release, and waits for its result. The wait blocks no thread of the operating system.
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

// dispose frees the handle of the lock. Freeing it during a release would drop the event with the result of that
// release. So in that case dispose returns at once, and a goroutine frees the handle after the release.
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
