package portalock

// #include <portalock.h>
import "C"

import (
	"context"
	"errors"
	"time"
)

// acquire waits for the lock, without a thread of the operating system.
func (c *mutexCore) acquire(ctx context.Context, mode C.pl_mode, scoped bool) (*holding, error) {
	begun := time.Now()
	if err := c.enter(ctx); err != nil {
		return nil, err
	}
	limit := C.int64_t(C.PL_WAIT_FOREVER)
	if c.timeout > 0 {
		// Wait at least 1 ms, because 0 would mean one attempt.
		if limit = milliseconds(c.timeout - time.Since(begun)); limit < 1 {
			limit = 1
		}
	}
	return c.run(ctx, mode, limit, scoped)
}

func (c *mutexCore) try(ctx context.Context, mode C.pl_mode) (bool, error) {
	if entered, err := c.tryEnter(ctx); !entered {
		return false, err
	}
	switch _, err := c.run(ctx, mode, 0, false); {
	case err == nil:
		return true, nil
	case errors.Is(err, ErrLocked):
		return false, nil
	default:
		return false, err
	}
}

// run makes one attempt after the gate. It returns when the attempt or ctx ends.
func (c *mutexCore) run(ctx context.Context, mode C.pl_mode, limit C.int64_t, scoped bool) (*holding, error) {
	held, a, err := c.begin(mode, limit, scoped)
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
	defer c.mu.Unlock()
	return a.trouble
}

// enter waits for the gate. Other goroutines that use the same Mutex may come first.
func (c *mutexCore) enter(ctx context.Context) error {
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
		timer := time.NewTimer(c.timeout)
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
		return contextError(ctx, c.name, nil)
	case <-c.shut:
		c.tally.ends(StatusCancelled, since)
		return c.closedError()
	case <-late:
		c.tally.ends(StatusTimeout, since)
		return newError(StatusTimeout, c.name+" is locked by another goroutine")
	}
}

// tryEnter does not wait for the gate. It only waits for a cancelled attempt that is about to end.
func (c *mutexCore) tryEnter(ctx context.Context) (bool, error) {
	for {
		if ctx.Err() != nil {
			c.tally.endsAtOnce(outcomeOf(ctx))
			return false, contextError(ctx, c.name, nil)
		}
		// This comes first, because the cancelled attempt can end at any moment.
		ending := c.ending()
		select {
		case c.gate <- struct{}{}:
			return true, nil
		case <-c.shut:
			return false, c.closedError()
		default:
		}
		if ending == nil {
			c.tally.endsAtOnce(StatusLocked)
			return false, nil
		}
		select {
		case <-ending:
		case <-ctx.Done():
		}
	}
}

// ending returns a channel that is closed when the cancelled attempt has ended; nil if there is none.
func (c *mutexCore) ending() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.attempt != nil && c.attempt.abandoned {
		return c.attempt.done
	}
	return nil
}
