package portalock

// #include <portalock.h>
import "C"

import (
	"context"
	"errors"
	"time"
)

// purpose says what a lock is acquired for.
type purpose int

const (
	forCaller purpose = iota
	// For a Hold, which alone can release it.
	forHandle
	// For a function, whose end releases it.
	forFunction
	// Likewise, in a campaign after a lost term.
	forNextTerm
)

// acquire waits for the lock, without a thread of the operating system.
func (c *mutexCore) acquire(ctx context.Context, mode C.pl_mode, why purpose) (held *holding, err error) {
	begun := time.Now()
	c.warnIfNested(ctx, mode)
	for deadline := deadlineOf(ctx); ; deadline = noDeadline {
		if err = c.enter(ctx, mode, begun); err == nil {
			held, err = c.run(ctx, mode, deadline, c.waitLimit(deadline, begun), why)
		}
		if err == nil {
			return held, nil
		}
		if failed := c.blameDeadline(ctx, deadline, err.(*Error)); failed != nil {
			return nil, c.explainBusy(ctx, mode, failed)
		}
	}
}

// try returns nil without an error if another holder or waiter comes first.
func (c *mutexCore) try(ctx context.Context, mode C.pl_mode, why purpose) (*holding, error) {
	if entered, err := c.tryEnter(ctx, mode); !entered {
		return nil, err
	}
	held, err := c.run(ctx, mode, noDeadline, 0, why)
	if errors.Is(err, ErrLocked) {
		return nil, nil
	}
	return held, err
}

// run makes one attempt after the gate. It returns when the attempt or ctx ends.
func (c *mutexCore) run(
	ctx context.Context, mode C.pl_mode, deadline time.Time, limit C.int64_t, why purpose,
) (*holding, error) {
	if !c.client.threads.brief.enterUnless(ctx.Done()) {
		c.leave()
		c.tally.endsAtOnce(outcomeOf(ctx))
		return nil, contextError(ctx, c.name, nil)
	}
	c.tally.expects(deadline)
	held, a, err := c.begin(mode, limit, why)
	c.client.threads.brief.leave()
	if a == nil {
		return held, err
	}
	select {
	case <-a.done:
	case <-ctx.Done():
		if c.abandon(a, outcomeOf(ctx)) {
			return nil, contextError(ctx, c.name, c.troubleOf(a))
		}
		// The attempt ended before it could be cancelled.
		<-a.done
	}
	return a.holding, a.err
}

func (c *mutexCore) troubleOf(a *attempt) *Error {
	c.mu.Lock()
	trouble := a.trouble
	c.mu.Unlock()
	if trouble == nil {
		return c.outage()
	}
	return trouble
}

// outage returns why the acquires of this Mutex cannot use the server at present, or nil.
func (c *mutexCore) outage() *Error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.handle == nil {
		return nil
	}
	var e *C.pl_error
	outage, _ := failure(C.pl_lock_outage(c.handle, &e), e).(*Error)
	return outage
}

// enter passes the gate. With WithFailWhenLocked, only a reader waits there, and only for other readers.
func (c *mutexCore) enter(ctx context.Context, mode C.pl_mode, begun time.Time) error {
	if !c.failsWhenLocked {
		return c.awaitGate(ctx, begun)
	}
	// A nested reader would wait for itself, and one behind an outage for an attempt that may never end.
	if c.isWriter(mode) || c.isNested(ctx, mode) || c.outage() != nil {
		if entered, err := c.tryEnter(ctx, mode); entered || err != nil {
			return err
		}
		return c.gateError(StatusLocked)
	}
	if !c.addWaitingReader() {
		if err := c.refuse(ctx); err != nil {
			return err
		}
		return c.gateError(StatusLocked)
	}
	defer c.removeWaitingReader()
	return c.awaitGate(ctx, begun)
}

// addWaitingReader returns false if a writer has passed the gate. A writer that has cancelled its attempt does not
// count, because that attempt is about to end.
func (c *mutexCore) addWaitingReader() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.writerPassed && c.ending() == nil {
		return false
	}
	c.waitingReaders++
	return true
}

func (c *mutexCore) removeWaitingReader() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waitingReaders--
}

// awaitGate waits for the gate. Other goroutines that use the same Mutex may come first.
func (c *mutexCore) awaitGate(ctx context.Context, begun time.Time) error {
	if ctx.Err() != nil {
		c.tally.endsAtOnce(outcomeOf(ctx))
		return contextError(ctx, c.name, nil)
	}
	// Usually the gate is open, and no timer is needed.
	select {
	case c.gate <- struct{}{}:
		return nil
	default:
	}
	var late <-chan time.Time
	if c.timeout > 0 {
		timer := time.NewTimer(c.timeout - time.Since(begun))
		defer timer.Stop()
		late = timer.C
	}
	since := c.tally.comes()
	select {
	case c.gate <- struct{}{}:
		c.tally.hasTurn(since)
		return nil
	case <-ctx.Done():
		c.tally.ends(outcomeOf(ctx), since)
		return contextError(ctx, c.name, c.outage())
	case <-c.shut:
		c.tally.ends(StatusCancelled, since)
		return c.closedError()
	case <-late:
		if outage := c.outage(); outage != nil {
			c.tally.ends(outage.Status, since)
			return outage
		}
		c.tally.ends(StatusTimeout, since)
		return c.gateError(StatusTimeout)
	}
}

func (c *mutexCore) gateError(status Status) *Error {
	return newError(status, c.name+" is locked by a goroutine that uses the same Mutex")
}

// tryEnter does not wait for the gate. It only waits for a cancelled attempt that is about to end.
func (c *mutexCore) tryEnter(ctx context.Context, mode C.pl_mode) (bool, error) {
	for ctx.Err() == nil {
		passed, ending := c.passGate(mode)
		if passed {
			return true, nil
		}
		if ending == nil {
			break
		}
		select {
		case <-ending:
		case <-ctx.Done():
		}
	}
	return false, c.refuse(ctx)
}

// passGate passes the gate if it is open, and notes the mode in the same step. Otherwise it returns the result of
// ending.
func (c *mutexCore) passGate(mode C.pl_mode) (passed bool, ending <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isWriter(mode) && c.waitingReaders > 0 {
		return false, nil
	}
	select {
	case c.gate <- struct{}{}:
		c.writerPassed = c.isWriter(mode)
		return true, nil
	default:
		return false, c.ending()
	}
}

// refuse counts a call that ends at the gate without a wait. It returns nil if another goroutine is the only reason.
func (c *mutexCore) refuse(ctx context.Context) error {
	if ctx.Err() != nil {
		c.tally.endsAtOnce(outcomeOf(ctx))
		return contextError(ctx, c.name, nil)
	}
	if _, err := c.use(); err != nil {
		return err
	}
	if outage := c.outage(); outage != nil {
		c.tally.endsAtOnce(outage.Status)
		return outage
	}
	c.tally.endsAtOnce(StatusLocked)
	return nil
}

// openGate lets the next goroutine pass. The caller holds mu.
func (c *mutexCore) openGate() {
	c.writerPassed = false
	<-c.gate
}

// leave is openGate for a caller that does not hold mu.
func (c *mutexCore) leave() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.openGate()
}

// ending returns a channel that is closed when the cancelled attempt has ended; nil if there is none. The caller
// holds mu.
func (c *mutexCore) ending() <-chan struct{} {
	if c.attempt != nil && c.attempt.abandoned {
		return c.attempt.done
	}
	return nil
}
