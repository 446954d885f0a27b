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

// Hold is one grant of a lock, a lock set or a semaphore. It never answers for a later grant, and never ends one. The
// methods of [Mutex] cannot promise that, so use a Hold with [WithFencing] and [WithHoldAtMost]. All goroutines can use
// the same Hold.
//
// Release a Hold even after its loss. Until then its Mutex is in use: the next acquire waits, or is refused. Only
// [WithHoldAtMost] ends that without a release.
//
// [Mutex.Acquire] and [Semaphore.AcquireHold] return a Hold, and [HoldOf] finds that of [Mutex.WithLock].
type Hold struct {
	mutex *Mutex
	held  *holding
	mode  C.pl_mode
	slots []int
	// True if the Mutex was made for this grant alone, so that the release has to close it.
	ownsMutex bool
	// Held during each release of this grant. A second release fails at once, and its caller may then close the Mutex.
	// Without releaseMu, that could free the handle before the first release has reached the library.
	releaseMu sync.Mutex
	// The Hold that HoldOf found before this one was added to the context.
	outer *Hold
}

// Acquire is like [Mutex.Lock], and returns the Hold of the grant. [Mutex.Unlock] does not release it: call
// [Hold.Release]. Do that after a loss too, before the next acquire, which would otherwise wait for that release.
func (m *Mutex) Acquire(ctx context.Context) (*Hold, error) {
	return m.acquire(ctx, C.PL_MODE_EXCLUSIVE, forHandle)
}

// RAcquire is [Mutex.Acquire] for a reader, as in [Mutex.RLock].
func (m *Mutex) RAcquire(ctx context.Context) (*Hold, error) {
	return m.acquire(ctx, C.PL_MODE_SHARED, forHandle)
}

// TryAcquire is [Mutex.Acquire] with one attempt, as in [Mutex.TryLock]. It returns nil without an error if another
// holder or waiter comes first, so check the Hold as well as the error:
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

// TryRAcquire is [Mutex.TryAcquire] for a reader. It too returns nil without an error if the lock is busy.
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

// HoldOf returns the Hold under which a function runs, from its context or from one made from that. This works for
// every WithLock, for WithRLock, WithPermit and WithPermits, and for a term of [Mutex.Campaign]. If such calls are
// nested, it returns the innermost Hold. It returns nil for any other context.
func HoldOf(ctx context.Context) *Hold {
	hold, _ := ctx.Value(holdKey{}).(*Hold)
	return hold
}

// addTo returns a context in which HoldOf finds this Hold.
func (h *Hold) addTo(ctx context.Context) context.Context {
	h.outer = HoldOf(ctx)
	return context.WithValue(ctx, holdKey{}, h)
}

// Release is [Mutex.Unlock] for this grant. After a loss it fails with [ErrLost]. A second call fails too, and releases
// nothing. That includes the release at the end of [Mutex.WithLock], which then returns [ErrNotHeld].
func (h *Hold) Release() error { return h.release(false) }

// ReleaseUnused is [Mutex.UnlockUnused] for this grant. The period stays if the Mutex was acquired again.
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

// Lost returns a channel that is closed when this grant is lost, or when its Mutex is closed during the grant. A
// release does not close it. Keep a reference to the Hold while you wait, because of the garbage collector: see [Mutex].
func (h *Hold) Lost() <-chan struct{} {
	c := h.mutex.core
	c.mu.Lock()
	defer c.mu.Unlock()
	return h.held.ended()
}

// Held is [Mutex.Held] for this grant.
func (h *Hold) Held() bool {
	defer runtime.KeepAlive(h.mutex)
	c := h.mutex.core
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.held == h.held && c.tell(bool(C.pl_lock_is_held(c.handle)))
}

// Verify is [Mutex.Verify] for this grant.
func (h *Hold) Verify(ctx context.Context) error {
	defer runtime.KeepAlive(h.mutex)
	return h.mutex.core.verify(ctx, h.held)
}

// FencingToken returns the token of this grant. It fails with [ErrNotHeld] after a loss or a release, for a reader, and
// without [WithFencing]. It fails with [ErrClosed] after Close. The token of a semaphore belongs to its lowest slot.
//
// Every exclusive grant gets a higher token than all grants before it, also those of other processes and
// languages. A resource can remember the highest token that it has seen, and refuse lower ones. Then a holder
// that acts late does no harm.
func (h *Hold) FencingToken() (uint64, error) {
	defer runtime.KeepAlive(h.mutex)
	return h.mutex.core.token(h.held, nil)
}

// FencingTokenOf is [Hold.FencingToken] for one name of a lock set. A set has no token as a whole.
func (h *Hold) FencingTokenOf(name string) (uint64, error) {
	defer runtime.KeepAlive(h.mutex)
	return h.mutex.core.token(h.held, &name)
}

// Slots returns the slots that a semaphore has granted, in their order. It returns nil for a lock or a lock set.
func (h *Hold) Slots() []int { return cloneSlice(h.slots) }

// token returns the token of own, or without own that of the calling goroutine. name is a name of a set, or nil. No
// acquire can begin while mu is held, so the library cannot answer for a later grant.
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

// endedHolding returns the holding that a call is about, unless that is the present one. own is the holding of a Hold,
// or nil for a method of Mutex. The caller holds mu.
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
