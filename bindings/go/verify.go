package portalock

// #include <portalock.h>
import "C"

import (
	"context"
	"errors"
	"time"
)

// verification is one verify of the library. A Mutex has one under way at most, because a full event queue keeps only
// one result for each lock. The goroutines that call Verify meanwhile share the next one.
type verification struct {
	hold C.pl_hold
	// Closed at the end. ended and err are written before that, under the mu of the mutexCore.
	done  chan struct{}
	ended bool
	err   error
}

// verify waits for the server without a thread of the operating system. own is as in endedHolding.
func (c *mutexCore) verify(ctx context.Context, own *holding) error {
	hold, stale, err := c.toVerify(own)
	if err != nil {
		return err
	}
	end := time.Now().Add(patienceOf(ctx, defaultPatience))
	var late <-chan time.Time
	if _, hasDeadline := ctx.Deadline(); !hasDeadline {
		timer := time.NewTimer(defaultPatience + slack)
		defer timer.Stop()
		late = timer.C
	}
	for ctx.Err() == nil && c.client.threads.brief.enterUnless(ctx.Done()) {
		v, own, err := c.nextVerification(hold, stale, end)
		c.client.threads.brief.leave()
		if v == nil {
			return err
		}
		select {
		case <-v.done:
			// Another goroutine may have had less time than this one.
			if own || v != stale && v.hold == hold && !errors.Is(v.err, ErrTimeout) {
				return c.closedOr(v.err)
			}
			stale = v
		case <-c.shut:
			return c.closedError()
		case <-late:
			return newError(StatusTimeout, "the server has not confirmed the lock in time; it may be lost")
		case <-ctx.Done():
		}
	}
	return contextError(ctx, c.name, nil)
}

// toVerify returns the hold to ask about, and the latest verification. That began before this call, and so does not
// prove that the lock is still held.
func (c *mutexCore) toVerify(own *holding) (C.pl_hold, *verification, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.handle == nil {
		return 0, nil, c.closedError()
	}
	if ended := c.endedHolding(own); ended != nil {
		return 0, nil, c.endError(ended)
	}
	return C.pl_lock_latest_hold(c.handle), c.verification, nil
}

// nextVerification returns the verification to wait for, and whether this call has begun it. If the result is known at
// once, it returns only that.
func (c *mutexCore) nextVerification(hold C.pl_hold, stale *verification, end time.Time) (*verification, bool, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.handle == nil {
		return nil, false, c.closedError()
	}
	var e *C.pl_error
	if latest := c.verification; latest != nil && (latest != stale || !latest.ended) {
		if !c.holds() || hold != C.pl_lock_latest_hold(c.handle) {
			// The library knows why, and needs no server for that.
			return nil, false, failure(C.pl_hold_verify(c.handle, hold, 0, &e), e)
		}
		return latest, false, nil
	}
	var pending C.bool
	status := C.pl_hold_verify_begin(c.handle, hold, milliseconds(timeLeft(end)), &pending, &e)
	if !pending {
		return nil, false, failure(status, e)
	}
	c.verification = &verification{hold: hold, done: make(chan struct{})}
	return c.verification, true, nil
}

func (c *mutexCore) onVerified(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.verification.ended, c.verification.err = true, err
	close(c.verification.done)
}

// closedOr replaces an error if the Mutex was closed meanwhile.
func (c *mutexCore) closedOr(err error) error {
	if _, closed := c.use(); err != nil && closed != nil {
		return closed
	}
	return err
}
