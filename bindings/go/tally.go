package portalock

// #include <portalock.h>
import "C"

import (
	"context"
	"errors"
	"time"
)

// tally adds to the library's statistics the calls that the library cannot see: those that wait or fail at the gate,
// where the goroutines that share a Mutex take turns. A tally needs no mutex against Close, because the library ignores
// a handle that was freed.
type tally struct{ handle *C.pl_lock }

// comes counts a call as waiting, and returns the start of the wait. When the wait is over, the caller has to report
// the outcome: with tally.hasTurn if it goes on to acquire, or with tally.ends if it gives up.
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

// endsAtOnce counts a call that fails with this status without having waited.
func (t tally) endsAtOnce(status Status) {
	C.pl_lock_count_caller(t.handle)
	C.pl_lock_count_outcome(t.handle, C.pl_status(status), 0)
}

// expects tells the library the deadline of the context, so that the next acquire counts as a timeout if it fails at
// that deadline. The library's timer can end the acquire just before the context ends, and during an outage the acquire
// would otherwise count as failed.
func (t tally) expects(deadline time.Time) {
	if !deadline.IsZero() {
		C.pl_lock_count_deadline(t.handle, C.int64_t(time.Until(deadline).Microseconds()))
	}
}

// outcomeOf returns the status under which the statistics count a call whose context has ended.
func outcomeOf(ctx context.Context) Status {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return StatusTimeout
	}
	return StatusCancelled
}
