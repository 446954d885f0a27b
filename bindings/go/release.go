package portalock

// #include <portalock.h>
//
// /* Go would have to allocate variables for these results. */
// typedef struct { pl_status status; bool in_doubt; pl_error *error; } released;
//
// static released release_unless_in_doubt(pl_lock *lock, pl_hold hold, int64_t doubtless_ms)
// {
//     released result = {PL_OK, pl_lock_verified_age(lock) > doubtless_ms, NULL};
//     if (!result.in_doubt)
//         result.status = pl_hold_release(lock, hold, &result.error);
//     return result;
// }
import "C"

import (
	"errors"
	"math"
	"time"
)

// releaseRules are the options that decide whether a release waits for the server, and how long.
type releaseRules struct {
	session, unavailable  time.Duration
	reconnects, hasPeriod bool
}

var defaultReleaseRules = releaseRules{session: 4 * time.Second, unavailable: time.Second}

// doubtless is the verified age up to which a release does not wait. It is a little below the library's, because the
// call takes time.
func (r releaseRules) doubtless() C.int64_t {
	if r.reconnects {
		return math.MaxInt64
	}
	shorter := r.unavailable
	if r.session < shorter {
		shorter = r.session
	}
	return milliseconds(shorter) * 45 / 100
}

func (r releaseRules) patience() time.Duration {
	longest := time.Second
	for _, span := range []time.Duration{r.session, r.unavailable} {
		if span > longest {
			longest = span
		}
	}
	return longest
}

// release ends a hold. A few releases wait for the server in the library. The others wait here until their own
// connection has answered, so that a silent node of a cluster does not hold up the locks of other nodes.
func (c *mutexCore) release(handle *C.pl_lock, hold C.pl_hold) error {
	if done, err := c.releaseUnlessInDoubt(handle, hold); done {
		return err
	}
	limits, end := &c.client.threads, time.Now().Add(c.rules.patience())
	pause := time.Millisecond
	look := time.NewTimer(pause)
	defer look.Stop()
	var e *C.pl_error
	// Within a period every release waits for the server, so it has to stay in this loop.
	for asked := false; c.rules.hasPeriod || time.Now().Before(end); asked = true {
		select {
		case <-limits.releases:
			defer limits.releases.leave()
			return failure(C.pl_hold_release(handle, hold, &e), e)
		case <-look.C:
		}
		if !asked {
			limits.brief.enter()
			C.pl_hold_verify(handle, hold, 0, nil)
			limits.brief.leave()
		}
		if done, err := c.releaseUnlessInDoubt(handle, hold); done {
			return err
		}
		if pause < 100*time.Millisecond {
			pause *= 2
		}
		look.Reset(pause)
	}
	limits.brief.enter()
	defer limits.brief.leave()
	err := failure(C.pl_hold_release_wait(handle, hold, 0, &e), e)
	if errors.Is(err, ErrTimeout) {
		return newError(StatusLost, "the lock was lost: the server has not confirmed the release in time")
	}
	return err
}

func (c *mutexCore) releaseUnlessInDoubt(handle *C.pl_lock, hold C.pl_hold) (bool, error) {
	c.client.threads.brief.enter()
	defer c.client.threads.brief.leave()
	result := C.release_unless_in_doubt(handle, hold, c.rules.doubtless())
	return !bool(result.in_doubt), failure(result.status, result.error)
}

// releaseUnused ends a hold, and gives its period back. That waits for the server only without a connection.
func (c *mutexCore) releaseUnused(handle *C.pl_lock, hold C.pl_hold) error {
	limit := c.client.threads.brief
	if c.rules.hasPeriod {
		limit = c.client.threads.unused
	}
	limit.enter()
	defer limit.leave()
	var e *C.pl_error
	return failure(C.pl_hold_release_unused(handle, hold, &e), e)
}
