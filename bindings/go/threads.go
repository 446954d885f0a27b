package portalock

// threadLimit limits the calls of one kind that are in the library at a time. The runtime gives a thread of the operating
// system to each call that blocks there, even on a mutex, and aborts the program if it gets none.
//
// A call takes an entry, and puts one back: its error if the server has not answered it, and else nil.
type threadLimit chan error

func newLimit(count int) threadLimit {
	t := make(threadLimit, count)
	for i := 0; i < count; i++ {
		t <- nil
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

func (t threadLimit) leave() { t <- nil }

// clientThreads are the limits of one client. Each kind has its own, so that slow calls do not hold up the others.
// Never wait for one under a mutex, because the delivery of events needs those.
type clientThreads struct {
	// Calls that do not wait for the server. A semaphore or a set takes far longer to build than one lock.
	brief, composites threadLimit
	// Calls that do.
	releases, unused, checks, pings, queries threadLimit
}

func newClientThreads() clientThreads {
	return clientThreads{
		brief: newLimit(8), composites: newLimit(2), releases: newLimit(8), unused: newLimit(16),
		checks: newLimit(16), pings: newLimit(8), queries: newLimit(16),
	}
}
