package portalock

// #include <portalock.h>
import "C"

import (
	"context"
	"errors"
	"time"
)

// verification is one request to the server to confirm that the lock is held. A Mutex has at most one under way,
// because the library's event queue, when full, keeps only one such result for each lock. The goroutines that call
// Verify meanwhile wait, and share the next request.
type verification struct {
	hold C.pl_hold
	// done is closed when the result has arrived. ended and err are written before that, under mutexCore.mu.
	done  chan struct{}
	ended bool
	err   error
}

// verify implements Verify, and blocks no thread of the operating system while it waits for the server. own is the
// grant to verify for Hold.Verify, and nil for Mutex.Verify.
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
			// Use the result of another goroutine's request only if the request began after this call, and is about the
			// same hold. Do not use its timeout either, because that goroutine may have allowed less time than this
			// call does.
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

// toVerify returns the library's id of the hold to verify, and the latest verification. That verification began before
// the present call of Verify, so its result does not prove that the lock is still held.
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

// nextVerification returns the verification to wait for, and whether this call has begun it. If the result is known
// without a wait, the verification is nil, and the error is the result.
func (c *mutexCore) nextVerification(hold C.pl_hold, stale *verification, end time.Time) (*verification, bool, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.handle == nil {
		return nil, false, c.closedError()
	}
	var e *C.pl_error
	if latest := c.verification; latest != nil && (latest != stale || !latest.ended) {
		if !c.holds() || hold != C.pl_lock_latest_hold(c.handle) {
			// The hold has ended. The library returns the reason at once, without asking the server.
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

// closedOr returns err, but replaces a non-nil err by ErrClosed if the Mutex has been closed.
func (c *mutexCore) closedOr(err error) error {
	if _, closed := c.use(); err != nil && closed != nil {
		return closed
	}
	return err
}
