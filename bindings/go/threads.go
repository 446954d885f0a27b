//go:build cgo

package portalock

import (
	"context"
	"time"
)

// threadLimit is a counting semaphore that limits how many calls of one kind are in the C library at a time. The Go
// runtime needs a thread of the operating system for each call that blocks in C, even on a mutex, and aborts the
// program if it cannot create one.
type threadLimit chan struct{}

func newLimit(count int) threadLimit {
	t := make(threadLimit, count)
	for i := 0; i < count; i++ {
		t <- struct{}{}
	}
	return t
}

func (t threadLimit) enter() { <-t }

// enterUnless waits until the limit allows another call, and returns true. It returns false if it has to wait, and done
// is closed first.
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

// clientThreads has the thread limits of one client. Each kind of call has its own limit, so that slow calls do not
// hold up the others. Never wait for a limit while you hold clientCore.mu or mutexCore.mu, because that would stall the
// delivery of events, which needs these mutexes.
type clientThreads struct {
	// These limit the calls that wait for the server for a few milliseconds at most. composites is for building
	// semaphores and lock sets, which takes far longer than building one lock, and brief is for the other calls.
	brief, composites threadLimit
	// These limit the calls that wait for the server. The final wait of Shutdown, in flush, uses the pool pings.
	pings, queries, patientQueries, evictions *queryPool
}

func newClientThreads() clientThreads {
	return clientThreads{
		brief: newLimit(8), composites: newLimit(2),
		pings: newQueryPool(9, 8, 0), evictions: newQueryPool(16, 4, 0),
		queries: newQueryPool(30, 2, 14), patientQueries: newQueryPool(24, 2, 14),
	}
}

// queriesFor returns the pool for a query under ctx. Queries with a distant deadline have a pool of their own. When the
// server stalls, they keep their threads for a long time, and would prevent other queries from failing on time.
func (t *clientThreads) queriesFor(ctx context.Context) *queryPool {
	const distant = 10 * time.Second
	if deadline, some := ctx.Deadline(); some && time.Until(deadline) > distant {
		return t.patientQueries
	}
	return t.queries
}
