package portalock

// #include <portalock.h>
import "C"

import (
	"context"
	"errors"
	"time"
)

// purpose says which kind of call acquires the lock, and so how the lock will be released.
type purpose int

const (
	// Lock or a similar method acquires the lock, and Mutex.Unlock releases it.
	forCaller purpose = iota
	// Acquire or a similar method acquires the lock. Only the Hold that it returns can release the lock.
	forHandle
	// WithLock or Campaign acquires the lock, and releases it when the program's function returns.
	forFunction
	// Like forFunction, but Campaign acquires the lock again after it has lost the lead.
	forNextTerm
)

// acquire waits for the lock. It first waits at the gate, a channel at which the goroutines that share this Mutex take
// turns, and then for the grant from the C library. It blocks a thread of the operating system for a few milliseconds
// at most.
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

// try makes one attempt to get the lock. It returns nil without an error if another holder or waiter comes first.
func (c *mutexCore) try(ctx context.Context, mode C.pl_mode, why purpose) (*holding, error) {
	if entered, err := c.tryEnter(ctx, mode, nil); !entered {
		return nil, err
	}
	held, err := c.run(ctx, mode, noDeadline, 0, why)
	if errors.Is(err, ErrLocked) {
		return nil, nil
	}
	return held, err
}

// run makes one acquire in the library, for a goroutine that has passed the gate. It returns when the acquire or ctx
// ends.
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

// enter passes the gate, so that this goroutine is the only one that acquires through this Mutex. Normally enter waits
// while another goroutine uses the Mutex. With WithFailWhenLocked it fails instead, except that a reader may wait
// behind other readers.
func (c *mutexCore) enter(ctx context.Context, mode C.pl_mode, begun time.Time) error {
	if !c.failsWhenLocked {
		return c.awaitGate(ctx, begun)
	}
	// With WithFailWhenLocked a writer does not wait for its turn, and a reader must not wait in two cases. Inside a
	// function that holds this lock, the reader would wait for itself. While the server cannot be used, the acquire
	// ahead of the reader may never end.
	var outage *Error
	mayWait := !c.isWriter(mode) && !c.isNested(ctx, mode)
	if mayWait {
		outage = c.outage()
	}
	if !mayWait || outage != nil {
		if entered, err := c.tryEnter(ctx, mode, outage); entered || err != nil {
			return err
		}
		return c.gateError(StatusLocked)
	}
	if !c.addWaitingReader() {
		if err := c.refuse(ctx, nil); err != nil {
			return err
		}
		return c.gateError(StatusLocked)
	}
	defer c.removeWaitingReader()
	return c.awaitGate(ctx, begun)
}

// addWaitingReader counts a reader that is going to wait at the gate. It returns false instead if a writer has passed
// the gate. A writer that has cancelled its acquire is no obstacle, because that acquire is about to end.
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

// awaitGate waits until the other goroutines that use this Mutex let this goroutine pass the gate. It fails if ctx
// ends, the Mutex is closed, or the time of WithTimeout is up.
func (c *mutexCore) awaitGate(ctx context.Context, begun time.Time) error {
	if ctx.Err() != nil {
		c.tally.endsAtOnce(outcomeOf(ctx))
		return contextError(ctx, c.name, nil)
	}
	// Usually no other goroutine uses the Mutex, so try the gate before paying for a timer.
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

// tryEnter passes the gate, the channel at which goroutines take turns, if no other goroutine uses the Mutex. It
// returns whether it has passed. It waits only if a cancelled acquire still occupies the gate, because that acquire is
// about to end. outage is as in refuse.
func (c *mutexCore) tryEnter(ctx context.Context, mode C.pl_mode, outage *Error) (bool, error) {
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
	return false, c.refuse(ctx, outage)
}

// passGate passes the gate without waiting. It fails if the gate is occupied, and for a writer also while readers wait
// at the gate. It passes and sets writerPassed without unlocking mu in between, so that no reader starts to wait behind
// a writer. If a cancelled acquire occupies the gate, passGate returns a channel that is closed when that acquire ends.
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

// refuse returns the error for a call that gives up without passing the gate: ctx has ended, the Mutex is closed, or
// the server cannot be used. It returns nil if the only obstacle is another goroutine that uses this Mutex. It also
// counts the call in the statistics, unless the reason is that the Mutex is closed.
//
// A caller that gives up because of an outage passes that outage. It may be over by now, and a reader would then be told
// that a lock is taken although only readers use it.
func (c *mutexCore) refuse(ctx context.Context, outage *Error) error {
	if ctx.Err() != nil {
		c.tally.endsAtOnce(outcomeOf(ctx))
		return contextError(ctx, c.name, nil)
	}
	if _, err := c.use(); err != nil {
		return err
	}
	if outage == nil {
		outage = c.outage()
	}
	if outage != nil {
		c.tally.endsAtOnce(outage.Status)
		return outage
	}
	c.tally.endsAtOnce(StatusLocked)
	return nil
}

// openGate lets the next goroutine that uses this Mutex start its acquire. The caller holds mu.
func (c *mutexCore) openGate() {
	c.writerPassed = false
	<-c.gate
}

// leave locks mu and opens the gate for the next goroutine.
func (c *mutexCore) leave() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.openGate()
}

// ending returns nil unless the running acquire has been cancelled. In that case it returns a channel that is closed
// when the acquire has ended. The caller holds mu.
func (c *mutexCore) ending() <-chan struct{} {
	if c.attempt != nil && c.attempt.abandoned {
		return c.attempt.done
	}
	return nil
}
