package portalock

// #include <portalock.h>
import "C"

import (
	"context"
	"time"
)

// The library's limit ends this long after the deadline of a context. So the context ends first, and cancels the
// acquire as it would without a deadline.
const afterDeadline = 20 * time.Millisecond

// deadlineOf ignores the deadline of a context that cannot end. A wrapper that detaches a context may still report one.
func deadlineOf(ctx context.Context) (time.Time, bool) {
	deadline, some := ctx.Deadline()
	return deadline, some && ctx.Done() != nil
}

// waitLimit returns how long the library may wait in an acquire that began at this time. The library has to know the
// deadline of ctx too: otherwise a busy lock is handed to waiters that are about to leave.
func (c *mutexCore) waitLimit(ctx context.Context, begun time.Time) C.int64_t {
	limit := C.int64_t(C.PL_WAIT_FOREVER)
	if c.timeout > 0 {
		// Wait at least 1 ms, because 0 would mean one attempt.
		if limit = milliseconds(c.timeout - time.Since(begun)); limit < 1 {
			limit = 1
		}
	}
	if deadline, some := deadlineOf(ctx); some && time.Until(deadline) < longestWait-afterDeadline {
		if left := milliseconds(timeLeft(deadline) + afterDeadline); limit == C.PL_WAIT_FOREVER || left < limit {
			return left
		}
	}
	return limit
}

// blameDeadline turns a failure after the deadline of ctx into the error of ctx, whose timer can be later than the
// library's.
func (c *mutexCore) blameDeadline(ctx context.Context, failed *Error) *Error {
	if deadline, some := deadlineOf(ctx); !some || !failed.Retryable || time.Now().Before(deadline) {
		return failed
	}
	select {
	case <-ctx.Done():
	case <-c.shut:
		return c.closedError()
	}
	if failed.isBusy() {
		return contextError(ctx, c.name, nil)
	}
	return contextError(ctx, c.name, failed)
}
