package portalock

// #include <portalock.h>
import "C"

import (
	"runtime"
	"time"
)

// Stats are the statistics (metrics) of a Client at one moment, counted since [NewClient]. All values except Held,
// Waiting, Stalled and the percentiles in Waits only increase. Later versions may add fields.
type Stats struct {
	// Each call that asks for a lock, a permit or a lock set counts in one of these fields when it ends, unless its
	// acquire never began. That is so for a call on a closed Mutex, for an invalid call such as RLock on a lock set,
	// and for a call on a Semaphore that ends while it still prepares its acquire.
	//
	// Acquires counts the calls that succeeded, and Locked those that found the lock busy and did not want to wait.
	// Timeouts counts those that ended with [ErrTimeout] or at the deadline of their context. Cancelled counts those
	// that their context or Close cancelled, and Failed those that ended for any other reason.
	Acquires, Locked, Timeouts, Cancelled, Failed uint64
	// HandOvers counts hand-overs: acquires that had to wait, and that got the lock when the holder or waiter ahead of
	// them released it or gave up.
	HandOvers uint64
	// Losses counts held locks that were lost.
	Losses uint64
	// Returns counts how often [WithReconnect] has kept a held lock by moving it to a new connection.
	Returns uint64
	// Reaps counts the connections of unresponsive holders and waiters that this client has reaped (disconnected).
	Reaps uint64
	// HealthChecks counts the heartbeats that were sent to check a held lock. See [WithHealthCheckInterval] and
	// [Mutex.Verify].
	HealthChecks uint64
	// Connections counts connections that were made and logged in.
	Connections uint64
	// Held is the number of locks that are held now, and Waiting the number of acquires that are running now.
	Held, Waiting uint64
	// Waits has the times of the acquires that had to wait, because another holder or waiter came first or did
	// not answer.
	Waits WaitTimes
	// Stalled is the number of acquires that are retrying because they cannot use the server, for example during an
	// outage.
	Stalled uint64
}

// WaitTimes has the times that acquires had to wait. A wait lasts from the call to its end, whether the
// acquire got the lock or not.
type WaitTimes struct {
	// Count is the number of waits, and Sum their total time.
	Count uint64
	Sum   time.Duration
	// P50, P90 and P99 are percentiles: the time that this percentage of the waits did not exceed. They are at
	// most 1 % above the true value. Max is the longest wait.
	P50, P90, P99, Max time.Duration
	// Buckets is a cumulative histogram, as in Prometheus. The last bucket, for all waits, is not included; it
	// is Count.
	Buckets []WaitBucket
}

// WaitBucket has the number of waits that did not exceed a bound.
type WaitBucket struct {
	Bound time.Duration
	Count uint64
}

// Stats returns the statistics of the client and its mutexes. It sends nothing, and does not block. It fails
// with [ErrClosed].
func (c *Client) Stats() (Stats, error) {
	defer runtime.KeepAlive(c)
	handle, err := c.core.use()
	if err != nil {
		return Stats{}, err
	}
	var raw *C.pl_stats
	var e *C.pl_error
	status := C.pl_client_stats(handle, &raw, &e)
	if err := failure(status, e); err != nil {
		return Stats{}, err
	}
	defer C.pl_stats_free(raw)
	value := func(which C.pl_stat) uint64 { return uint64(C.pl_stats_value(raw, which)) }
	return Stats{
		Acquires: value(C.PL_STAT_ACQUIRES), Locked: value(C.PL_STAT_LOCKED),
		Timeouts: value(C.PL_STAT_TIMEOUTS), Cancelled: value(C.PL_STAT_CANCELLED),
		Failed: value(C.PL_STAT_FAILED), HandOvers: value(C.PL_STAT_HAND_OVERS),
		Losses: value(C.PL_STAT_LOSSES), Reaps: value(C.PL_STAT_REAPS),
		HealthChecks: value(C.PL_STAT_HEALTH_CHECKS), Connections: value(C.PL_STAT_CONNECTIONS),
		Held: value(C.PL_STAT_HELD), Waiting: value(C.PL_STAT_WAITING), Waits: waitTimes(raw),
		Returns: value(C.PL_STAT_RETURNS), Stalled: value(C.PL_STAT_STALLED),
	}, nil
}

func waitTimes(raw *C.pl_stats) WaitTimes {
	span := func(us uint64) time.Duration { return time.Duration(us) * time.Microsecond }
	value := func(which C.pl_stat) uint64 { return uint64(C.pl_stats_value(raw, which)) }
	percentile := func(percent C.double) time.Duration {
		return span(uint64(C.pl_stats_wait_percentile_us(raw, percent)))
	}
	waits := WaitTimes{
		Count: value(C.PL_STAT_WAITS), Sum: span(value(C.PL_STAT_WAIT_SUM_US)),
		P50: percentile(50), P90: percentile(90), P99: percentile(99),
		Max: span(value(C.PL_STAT_WAIT_MAX_US)),
	}
	for i := C.size_t(0); i < C.pl_stats_wait_buckets(raw); i++ {
		bound := span(uint64(C.pl_stats_wait_bound_us(raw, i)))
		waits.Buckets = append(waits.Buckets, WaitBucket{bound, uint64(C.pl_stats_wait_bucket(raw, i))})
	}
	return waits
}
