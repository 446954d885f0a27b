package portalock

// #include <portalock.h>
import "C"

import (
	"context"
	"time"
)

// afterDeadline is how long after a context's deadline the library's timeout ends, without WithLeaveEarly. A waiter
// leaves a long queue two round trips before its timeout, which is too early if the server has only been slow for a
// moment. With this extra time, a waiter near the server keeps its chance until the context ends.
const afterDeadline = 20 * time.Millisecond

// mostLate is how long after its deadline a context may take to end. If it has not ended by then, the package ignores
// the deadline. Such contexts exist: a wrapper that detaches a context from its parent may still report the parent's
// deadline, and a context may use a fake clock.
const mostLate = time.Second

var noDeadline time.Time

// deadlineOf returns the time at which ctx is expected to end, or noDeadline.
func deadlineOf(ctx context.Context) time.Time {
	if deadline, some := ctx.Deadline(); some && ctx.Done() != nil && time.Since(deadline) < mostLate {
		return deadline
	}
	return noDeadline
}

// waitLimit returns the timeout in milliseconds for the library's acquire: what is left of WithTimeout since begun, or
// the time until the context's deadline if that is shorter. Without WithLeaveEarly, afterDeadline is added to the
// latter. With neither limit, it returns PL_WAIT_FOREVER. The library has to know the deadline, or it would hand a busy
// lock to waiters that are about to give up.
func (c *mutexCore) waitLimit(deadline, begun time.Time) C.int64_t {
	limit := C.int64_t(C.PL_WAIT_FOREVER)
	if c.timeout > 0 {
		limit = atLeastOneMillisecond(c.timeout - time.Since(begun))
	}
	if deadline.IsZero() || time.Until(deadline) >= longestWait-afterDeadline {
		return limit
	}
	left := timeLeft(deadline)
	if !c.leavesEarly {
		left += afterDeadline
	}
	if ofContext := atLeastOneMillisecond(left); limit == C.PL_WAIT_FOREVER || ofContext < limit {
		return ofContext
	}
	return limit
}

// atLeastOneMillisecond converts the time that is left for an acquire to milliseconds. It never returns 0, which the
// library would take as a request for one attempt without a wait.
func atLeastOneMillisecond(left time.Duration) C.int64_t {
	if left < time.Millisecond {
		return 1
	}
	return milliseconds(left)
}

// blameDeadline returns the error to report for a failed acquire. The library can time out before ctx ends, because
// WithLeaveEarly gives it the exact deadline, or because ctx is late. But the program expects the error of ctx. So
// after a retryable failure past the deadline, blameDeadline waits for ctx to end, and returns that error, or ErrClosed
// if the Mutex is closed first. It returns nil if ctx does not end within mostLate, and the caller then has to acquire
// again.
func (c *mutexCore) blameDeadline(ctx context.Context, deadline time.Time, failed *Error) *Error {
	if deadline.IsZero() || !failed.Retryable || time.Now().Before(deadline) {
		return failed
	}
	outlived := time.NewTimer(mostLate)
	defer outlived.Stop()
	select {
	case <-ctx.Done():
	case <-c.shut:
		return c.closedError()
	case <-outlived.C:
		return nil
	}
	if failed.isBusy() {
		return contextError(ctx, c.name, nil)
	}
	return contextError(ctx, c.name, failed)
}
