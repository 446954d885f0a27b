package portalock

// #include <portalock.h>
// #include <stdlib.h>
import "C"

import (
	"context"
	"fmt"
	"runtime"
	"time"
	"unsafe"
)

// Semaphore has a fixed number of permits, which limits how many holders it has at a time, across all processes.
// Waiters are served in order. All goroutines can use the same Semaphore, and each gets a permit of its own. A
// Semaphore does not have to be closed.
type Semaphore struct {
	client  *Client
	name    string
	permits int
	options []MutexOption
}

// Permit is one permit of a [Semaphore], from its grant to its release. With [WithTake] it stands for several permits.
type Permit struct {
	// Slot is the number of this permit, from 0 to the semaphore's number of permits minus one. No other holder has the
	// same slot. With [WithTake], Slot is the lowest of the slots that were taken.
	Slot int

	mutex *Mutex
	hold  *Hold
}

// NewSemaphore makes a Semaphore with 1 to 256 permits. It sends nothing to the server. It fails with [ErrInvalid]
// or [ErrClosed].
func (c *Client) NewSemaphore(name string, permits int, options ...MutexOption) (*Semaphore, error) {
	if permits != int(uint16(permits)) {
		return nil, newError(StatusInvalid, fmt.Sprintf("a semaphore has 1 to 256 permits, not %d", permits))
	}
	s := &Semaphore{c, name, permits, append([]MutexOption(nil), options...)}
	mutex, err := s.newMutex(context.Background())
	if err != nil {
		return nil, err
	}
	return s, mutex.Close()
}

func (s *Semaphore) newMutex(ctx context.Context) (*Mutex, error) {
	limit := s.client.core.threads.composites
	if !limit.enterUnless(ctx.Done()) {
		return nil, contextError(ctx, s.name, nil)
	}
	defer limit.leave()
	text, err := cString(s.name)
	if err != nil {
		return nil, err
	}
	defer C.free(unsafe.Pointer(text))
	construct := func(k *C.pl_client, o *C.pl_lock_options, l **C.pl_lock, e **C.pl_error) C.pl_status {
		return C.pl_semaphore_new(k, text, C.uint32_t(s.permits), o, l, e)
	}
	mutex, err := withFinalizer(s.client.newMutex(s.name, s.options, construct))
	if err == nil {
		mutex.core.isSemaphore = true
	}
	return mutex, err
}

// Acquire waits for a permit. The errors are those of [Mutex.Lock]. Without [WithResizable], it also fails with
// [ErrInvalid] if the present holders have set another number of permits.
func (s *Semaphore) Acquire(ctx context.Context) (*Permit, error) {
	return permitOf(s.AcquireHold(ctx))
}

// TryAcquire makes one attempt. It returns nil without an error if too few permits are free or a waiter comes first, so
// check the Permit as well as the error.
func (s *Semaphore) TryAcquire(ctx context.Context) (*Permit, error) {
	return permitOf(s.TryAcquireHold(ctx))
}

func permitOf(hold *Hold, err error) (*Permit, error) {
	if hold == nil {
		return nil, err
	}
	return &Permit{hold.slots[0], hold.mutex, hold}, nil
}

// AcquireHold is like [Semaphore.Acquire], and returns the permit as a [Hold].
func (s *Semaphore) AcquireHold(ctx context.Context) (*Hold, error) {
	return s.acquire(ctx, (*Mutex).Acquire)
}

// TryAcquireHold is like [Semaphore.TryAcquire], and returns the permit as a [Hold]. It too returns nil without an
// error if the semaphore is busy.
func (s *Semaphore) TryAcquireHold(ctx context.Context) (*Hold, error) {
	return s.acquire(ctx, (*Mutex).TryAcquire)
}

func (s *Semaphore) acquire(ctx context.Context, lock func(*Mutex, context.Context) (*Hold, error)) (*Hold, error) {
	mutex, err := s.newMutex(ctx)
	if err != nil {
		return nil, err
	}
	hold, err := lock(mutex, ctx)
	if hold != nil {
		if err = hold.readSlots(); err == nil {
			hold.ownsMutex = true
			return hold, nil
		}
	}
	mutex.Close()
	return nil, err
}

// WithPermit acquires a permit, calls f, and releases the permit, as [Mutex.WithLock] does for a lock. f also gets the
// slot, which is the number of the permit.
func (s *Semaphore) WithPermit(ctx context.Context, f func(ctx context.Context, slot int) error) error {
	return s.WithPermits(ctx, func(ctx context.Context, slots []int) error { return f(ctx, slots[0]) })
}

// WithPermits is like [Semaphore.WithPermit], but f gets the slots of all permits that [WithTake] has asked for, in
// ascending order.
func (s *Semaphore) WithPermits(ctx context.Context, f func(ctx context.Context, slots []int) error) error {
	mutex, err := s.newMutex(ctx)
	if err != nil {
		return err
	}
	defer mutex.Close()
	return mutex.WithLock(ctx, func(ctx context.Context) error {
		hold := HoldOf(ctx)
		if err := hold.readSlots(); err != nil {
			return err
		}
		return f(ctx, hold.Slots())
	})
}

// Permits says who uses a semaphore. Later versions may add fields.
type Permits struct {
	// Total is the number of permits that the holders have set for the semaphore, or the greatest if their numbers
	// differ. It is 0 if there is no holder.
	Total int
	// Holders are in the order of their slots, and Waiters in the order of the queue. If an ordinary lock has the same
	// name, its holders have no slot, and are listed first in Waiters.
	Holders, Waiters []Holder
}

// Permits returns who uses the semaphore with this name. It asks as [Client.Holders] does, and fails in the same ways.
func (c *Client) Permits(ctx context.Context, name string) (Permits, error) {
	defer runtime.KeepAlive(c)
	call := func(handle *C.pl_client, text *C.char, limit C.int64_t) (Permits, error) {
		var total C.uint32_t
		var list *C.pl_holders
		var e *C.pl_error
		if err := failure(C.pl_probe_permits(handle, text, limit, &total, &list, &e), e); err != nil {
			return Permits{}, err
		}
		defer C.pl_holders_free(list)
		permits := Permits{Total: int(total)}
		for _, member := range holderList(list) {
			if member.Slot >= 0 {
				permits.Holders = append(permits.Holders, member)
			} else {
				permits.Waiters = append(permits.Waiters, member)
			}
		}
		return permits, nil
	}
	return query[Permits]{
		topic: topic{"permits", name}, pool: c.core.threads.queriesFor(ctx), patience: time.Second, probes: true,
		call: call, clone: Permits.clone,
	}.ask(ctx, c.core)
}

func (p Permits) clone() Permits {
	p.Holders, p.Waiters = cloneSlice(p.Holders), cloneSlice(p.Waiters)
	return p
}

// readSlots asks the library which permits were granted, and stores their slots in the Hold. Call it before the program
// gets the Hold. If it fails, it releases the permits.
func (h *Hold) readSlots() (err error) {
	if h.slots, err = h.mutex.slots(); err != nil {
		_ = h.ReleaseUnused()
	}
	return err
}

// slots returns the slots of the permits that a semaphore's Mutex holds. It returns at least one slot, or an error.
func (m *Mutex) slots() ([]int, error) {
	defer runtime.KeepAlive(m)
	handle, err := m.core.use()
	if err != nil {
		return nil, err
	}
	var slots []int
	for slot := C.pl_lock_slot(handle); slot >= 0; slot = C.pl_lock_slot_at(handle, C.size_t(len(slots))) {
		slots = append(slots, int(slot))
	}
	// Check that the permits are still held. If they were lost during the loop, the list may be incomplete.
	if len(slots) == 0 || C.pl_lock_slot(handle) < 0 {
		return nil, newError(StatusLost, "the permit was lost right after it was acquired")
	}
	return slots, nil
}

// Slots returns the slots of all permits that [WithTake] has asked for, in ascending order.
func (p *Permit) Slots() []int { return p.hold.Slots() }

// Release gives the permit back, as [Mutex.Unlock] does for a lock. A second call fails with [ErrClosed], after it has
// waited for the first call to end.
func (p *Permit) Release() error { return p.hold.Release() }

// ReleaseUnused gives the permit back and ends its hold period ([WithHoldAtLeast]), as [Mutex.UnlockUnused] does.
func (p *Permit) ReleaseUnused() error { return p.hold.ReleaseUnused() }

// Lost returns a channel that is closed when the permit is lost. See [Mutex.Lost].
func (p *Permit) Lost() <-chan struct{} { return p.mutex.Lost() }

// Held returns whether the permit is held, as far as this process knows. See [Mutex.Held].
func (p *Permit) Held() bool { return p.mutex.Held() }

// FencingToken returns the permit's fencing token, as [Hold.FencingToken] does. Each slot has its own sequence of
// tokens, and the result belongs to the slot in [Permit.Slot].
func (p *Permit) FencingToken() (uint64, error) { return p.hold.FencingToken() }
