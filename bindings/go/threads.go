//go:build cgo

package portalock

import (
	"context"
	"time"
)

// threadLimit limits the calls of one kind that are in the library at a time. The runtime gives a thread of the operating
// system to each call that blocks there, even on a mutex, and aborts the program if it gets none.
type threadLimit chan struct{}

func newLimit(count int) threadLimit {
	t := make(threadLimit, count)
	for i := 0; i < count; i++ {
		t <- struct{}{}
	}
	return t
}

func (t threadLimit) enter() { <-t }

// enterUnless returns false if it has to wait, and done is closed first.
func (t threadLimit) enterUnless(done <-chan struct{}) bool {
	select {
	case <-t:
		return true
	default:
	}
	select {
	case <-t:
		return true
	case <-done:
		return false
	}
}

func (t threadLimit) leave() { t <- struct{}{} }

// clientThreads are the limits of one client. Each kind has its own, so that slow calls do not hold up the others.
// Never wait for one under a mutex, because the delivery of events needs those.
type clientThreads struct {
	// Calls that do not wait for the server. A semaphore or a set takes far longer to build than one lock.
	brief, composites threadLimit
	// Calls that do. The flush of Shutdown counts as a ping.
	pings, queries, patientQueries, evictions *queryPool
}

func newClientThreads() clientThreads {
	return clientThreads{
		brief: newLimit(8), composites: newLimit(2),
		pings: newQueryPool(9, 8, 0), evictions: newQueryPool(16, 4, 0),
		queries: newQueryPool(30, 2, 14), patientQueries: newQueryPool(24, 2, 14),
	}
}

// queriesFor keeps queries with a distant deadline apart. During a stall they keep their threads for long, and the others
// have to fail in their own time.
func (t *clientThreads) queriesFor(ctx context.Context) *queryPool {
	const distant = 10 * time.Second
	if deadline, some := ctx.Deadline(); some && time.Until(deadline) > distant {
		return t.patientQueries
	}
	return t.queries
}
