package portalock

/*
#include <portalock.h>

// Libraries before 0.8.0 lack this function. It only changes statistics, so the package works without it.
__attribute__((weak)) void pl_lock_count_deadline(struct pl_lock *lock, int64_t left_us);

static void count_deadline(pl_lock *lock, int64_t left_us) {
	if (pl_lock_count_deadline) pl_lock_count_deadline(lock, left_us);
}
*/
import "C"

import (
	"context"
	"errors"
	"time"
)

// tally counts the calls that wait or end at the gate of a Mutex, where the library does not see them. It needs no
// mutex, because the library ignores a handle that was freed.
type tally struct{ handle *C.pl_lock }

// comes counts a call as waiting. hasTurn or ends has to follow.
func (t tally) comes() time.Time {
	C.pl_lock_count_caller(t.handle)
	return time.Now()
}

func (t tally) hasTurn(since time.Time) {
	C.pl_lock_count_turn(t.handle, C.int64_t(time.Since(since).Microseconds()))
}

func (t tally) ends(status Status, since time.Time) {
	C.pl_lock_count_outcome(t.handle, C.pl_status(status), C.int64_t(time.Since(since).Microseconds()))
}

// endsAtOnce counts a call that does not wait.
func (t tally) endsAtOnce(status Status) {
	C.pl_lock_count_caller(t.handle)
	C.pl_lock_count_outcome(t.handle, C.pl_status(status), 0)
}

// expects makes the next acquire count as a timeout if it fails at the deadline of its context. The library's timer can
// be earlier than that of the context.
func (t tally) expects(deadline time.Time) {
	if !deadline.IsZero() {
		C.count_deadline(t.handle, C.int64_t(time.Until(deadline).Microseconds()))
	}
}

// outcomeOf returns what the end of a context counts as.
func outcomeOf(ctx context.Context) Status {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return StatusTimeout
	}
	return StatusCancelled
}
