package portalock

// #include <portalock.h>
// #include <stdlib.h>
import "C"

import (
	"context"
	"runtime"
	"sync"
	"unsafe"
)

// Hold is one use of a lock, a lock set or a semaphore, from its acquisition to its release or loss. Its methods act
// only on this hold, even after the same Mutex has been acquired again. The methods of [Mutex] cannot promise that, so
// use a Hold if the Mutex has the option [WithFencing] or [WithHoldAtMost]. A Hold is safe for concurrent use by
// multiple goroutines.
//
// Release a Hold even after its lock was lost. Until the release, its Mutex is in use: the next acquire waits, or is
// refused. Only the time limit of [WithHoldAtMost] makes the Mutex available again without a release.
//
// [Mutex.Acquire] and [Semaphore.AcquireHold] return a Hold. Inside [Mutex.WithLock], get the Hold with [HoldOf].
type Hold struct {
	mutex *Mutex
	held  *holding
	mode  C.pl_mode
	slots []int
	// True for a permit of a Semaphore, whose Mutex was made for this grant alone. The release then closes the Mutex.
	ownsMutex bool
	// releaseMu makes a second release of this Hold wait for the first. Otherwise the second would fail at once, and
	// its caller could close the Mutex and free the handle before the first release has reached the library.
	releaseMu sync.Mutex
	// The Hold of the enclosing WithLock call if such calls are nested, and otherwise nil.
	outer *Hold
}

// Acquire is like [Mutex.Lock], but returns a [Hold]. Release the lock with [Hold.Release], because [Mutex.Unlock]
// cannot release a Hold. Call Release after a loss too, or the next acquire of this Mutex waits for it.
func (m *Mutex) Acquire(ctx context.Context) (*Hold, error) {
	return m.acquire(ctx, C.PL_MODE_EXCLUSIVE, forHandle)
}

// RAcquire is like [Mutex.Acquire], but shares the lock with other readers, as [Mutex.RLock] does.
func (m *Mutex) RAcquire(ctx context.Context) (*Hold, error) {
	return m.acquire(ctx, C.PL_MODE_SHARED, forHandle)
}

// TryAcquire is like [Mutex.Acquire], but makes only one attempt, as [Mutex.TryLock] does. It returns nil without an
// error if another holder or waiter comes first, so check the Hold as well as the error:
//
//	hold, err := mutex.TryAcquire(ctx)
//	if err != nil {
//		return err
//	}
//	if hold == nil {
//		return nil // the lock is busy
//	}
//	defer hold.Release()
func (m *Mutex) TryAcquire(ctx context.Context) (*Hold, error) {
	return m.tryAcquire(ctx, C.PL_MODE_EXCLUSIVE)
}

// TryRAcquire is like [Mutex.TryAcquire], but shares the lock with other readers. It too returns nil without an error
// if the lock is busy.
func (m *Mutex) TryRAcquire(ctx context.Context) (*Hold, error) {
	return m.tryAcquire(ctx, C.PL_MODE_SHARED)
}

func (m *Mutex) acquire(ctx context.Context, mode C.pl_mode, why purpose) (*Hold, error) {
	defer runtime.KeepAlive(m)
	held, err := m.core.acquire(ctx, mode, why)
	if err != nil {
		return nil, err
	}
	return &Hold{mutex: m, held: held, mode: mode}, nil
}

func (m *Mutex) tryAcquire(ctx context.Context, mode C.pl_mode) (*Hold, error) {
	defer runtime.KeepAlive(m)
	held, err := m.core.try(ctx, mode, forHandle)
	if held == nil {
		return nil, err
	}
	return &Hold{mutex: m, held: held, mode: mode}, nil
}

type holdKey struct{}

// HoldOf returns the Hold under which a function runs. Pass the context that the function got, or one derived from it.
// This works for a function that was passed to [Mutex.WithLock], [Client.WithLock], WithRLock, WithPermit, WithPermits
// or [Mutex.Campaign]. If such calls are nested, HoldOf returns the innermost Hold. It returns nil for any other
// context.
func HoldOf(ctx context.Context) *Hold {
	hold, _ := ctx.Value(holdKey{}).(*Hold)
	return hold
}

// addTo returns a context in which HoldOf finds this Hold.
func (h *Hold) addTo(ctx context.Context) context.Context {
	h.outer = HoldOf(ctx)
	return context.WithValue(ctx, holdKey{}, h)
}

// Release ends this hold and releases the lock, as [Mutex.Unlock] does. After a loss it fails with [ErrLost]. A second
// call fails too, and releases nothing. If you call Release inside [Mutex.WithLock], the release at the end of WithLock
// is such a second call, so WithLock fails, with [ErrNotHeld] unless the lock was lost or the Mutex was closed.
func (h *Hold) Release() error { return h.release(false) }

// ReleaseUnused releases the lock and ends the hold period ([WithHoldAtLeast]) of this hold, as [Mutex.UnlockUnused]
// does. The hold period stays in force if the Mutex has been acquired again since this hold.
func (h *Hold) ReleaseUnused() error { return h.release(true) }

func (h *Hold) release(unused bool) error {
	defer runtime.KeepAlive(h.mutex)
	h.releaseMu.Lock()
	defer h.releaseMu.Unlock()
	if h.ownsMutex {
		defer h.mutex.Close()
	}
	return h.mutex.core.unlock(releaseCall{own: h.held, byHandle: true, unused: unused})
}

// Lost returns a channel that is closed when this hold is lost, or when its Mutex is closed during the hold. A
// successful release does not close the channel. Keep a reference to the Hold while you wait, or the garbage collector
// may close its [Mutex].
func (h *Hold) Lost() <-chan struct{} {
	c := h.mutex.core
	c.mu.Lock()
	defer c.mu.Unlock()
	return h.held.ended()
}

// Held returns whether this hold still has the lock, as far as this process knows. See [Mutex.Held].
func (h *Hold) Held() bool {
	defer runtime.KeepAlive(h.mutex)
	c := h.mutex.core
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.held == h.held && c.tell(bool(C.pl_lock_is_held(c.handle)))
}

// Verify asks the server whether this hold still has the lock. See [Mutex.Verify].
func (h *Hold) Verify(ctx context.Context) error {
	defer runtime.KeepAlive(h.mutex)
	return h.mutex.core.verify(ctx, h.held)
}

// FencingToken returns the fencing token of this hold. It fails with [ErrNotHeld] after a loss or a release, for a
// reader, and without [WithFencing]. It fails with [ErrClosed] after Close, and after the release of a semaphore's
// Hold. Each slot of a semaphore has its own sequence of tokens, and the result belongs to the lowest slot in
// [Hold.Slots].
//
// Every exclusive hold gets a higher token than all earlier holds, including those in other processes and languages,
// even if the server loses its data. A resource can remember the highest token that it has seen and reject lower ones,
// so that a former holder's late write does no harm.
func (h *Hold) FencingToken() (uint64, error) {
	defer runtime.KeepAlive(h.mutex)
	return h.mutex.core.token(h.held, nil)
}

// FencingTokenOf is [Hold.FencingToken] for one name of a lock set. A set has no token as a whole.
func (h *Hold) FencingTokenOf(name string) (uint64, error) {
	defer runtime.KeepAlive(h.mutex)
	return h.mutex.core.token(h.held, &name)
}

// Slots returns the slots, which are the numbers of the semaphore permits that this hold has, in ascending order. It
// returns nil for a lock or a lock set.
func (h *Hold) Slots() []int { return cloneSlice(h.slots) }

// token returns the fencing token of the grant own, or of the present grant if own is nil. It fails with ErrNotHeld if
// endedHolding finds that the call refers to an earlier grant. name selects one lock of a lock set, or is nil. No
// acquire can begin while token holds mu, so the library cannot return the token of a later grant.
func (c *mutexCore) token(own *holding, name *string) (uint64, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.handle == nil {
		return 0, c.closedError()
	}
	if c.endedHolding(own) != nil {
		return 0, c.notHeldError()
	}
	var token C.uint64_t
	var e *C.pl_error
	if name == nil {
		err := failure(C.pl_lock_fencing_token(c.handle, &token, &e), e)
		return uint64(token), err
	}
	text, err := cString(*name)
	if err != nil {
		return 0, err
	}
	defer C.free(unsafe.Pointer(text))
	err = failure(C.pl_lock_fencing_token_of(c.handle, text, &token, &e), e)
	return uint64(token), err
}

// endedHolding returns the record of the earlier grant to which a call refers, or nil if the call refers to the present
// grant. A method of Hold passes its grant as own. A method of Mutex passes nil. Such a call refers to an earlier grant
// if the calling goroutine still has to unlock one that has expired under WithHoldAtMost: see overtakenCaller. The
// caller holds mu.
func (c *mutexCore) endedHolding(own *holding) *holding {
	switch own {
	case nil:
		return c.overtakenCaller()
	case c.held:
		return nil
	default:
		return own
	}
}
