package portalock

// #include <portalock.h>
import "C"

import (
	"context"
	"time"
)

// A context that goes on for this long after its deadline is not bound by it. A wrapper that detaches a context may
// still report its deadline, and so may a context with a fake clock.
const mostLate = time.Second

var noDeadline time.Time

// deadlineOf returns the time at which ctx is expected to end, or noDeadline.
func deadlineOf(ctx context.Context) time.Time {
	if deadline, some := ctx.Deadline(); some && ctx.Done() != nil && time.Since(deadline) < mostLate {
		return deadline
	}
	return noDeadline
}

// waitLimit returns how long the library may wait in an acquire that began at this time. The library has to know the
// deadline too: otherwise a busy lock is handed to waiters that are about to leave.
func (c *mutexCore) waitLimit(deadline, begun time.Time) C.int64_t {
	limit := C.int64_t(C.PL_WAIT_FOREVER)
	if c.timeout > 0 {
		limit = atLeastOneMillisecond(c.timeout - time.Since(begun))
	}
	if !deadline.IsZero() && time.Until(deadline) < longestWait {
		if left := atLeastOneMillisecond(time.Until(deadline)); limit == C.PL_WAIT_FOREVER || left < limit {
			return left
		}
	}
	return limit
}

// atLeastOneMillisecond converts the time left for an acquire. A limit of 0 would mean a single attempt.
func atLeastOneMillisecond(left time.Duration) C.int64_t {
	if left < time.Millisecond {
		return 1
	}
	return milliseconds(left)
}

// blameDeadline turns a failure after the deadline of ctx into the error of ctx, whose timer can be later than the
// library's. It returns nil if ctx outlives its deadline, so that the acquire has to go on.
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
