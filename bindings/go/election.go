package portalock

// #include <portalock.h>
// #include <stdlib.h>
import "C"

import (
	"context"
	"runtime"
	"unsafe"
)

// Campaign takes part in a leader election, in which the holder of this lock is the leader and the waiters are
// standbys. Each time it gets the lock, a term begins, and Campaign calls lead as [Mutex.WithLock] would: the context
// of lead ends when the lock is lost. After a loss, Campaign ignores what lead returns, and waits for the lock again. A
// term also counts as lost if Held or CertainFor has reported during the term that the lock is not held.
//
// To resign, end ctx, or return from lead while the lock is still held. Campaign then returns what WithLock returns. It
// also returns if an acquire fails, with the error of [Mutex.Lock].
//
// Callers of [Client.WatchLeader] see the label of [WithLabel]. [HoldOf] finds the [Hold] of a term in the context of
// lead.
func (m *Mutex) Campaign(ctx context.Context, lead func(term context.Context) error) error {
	for why := forFunction; ; why = forNextTerm {
		held, err := m.with(ctx, C.PL_MODE_EXCLUSIVE, why, lead)
		if held == nil || !m.core.wasLost(held) {
			return err
		}
	}
}

// WatchLeader runs a leader watch until ctx ends: it calls f with the holder of the lock, once at the start and then
// within a second of each change. The holder is nil without an error only if there is no leader. While the leader is
// unknown, f gets the reason in err, and WatchLeader keeps watching. The reason is [ErrUnclear] if holders or waiters
// do not answer, and otherwise says why the server cannot be used.
//
// WatchLeader returns the error of ctx, [ErrClosed], or an error that a retry cannot help with. It uses a connection
// and two threads of the operating system.
func (c *Client) WatchLeader(ctx context.Context, name string, f func(leader *Holder, err error)) error {
	defer runtime.KeepAlive(c)
	watch, err := c.core.newWatch(name)
	if err != nil {
		return err
	}
	left := make(chan struct{})
	defer close(left)
	go func() {
		select {
		case <-ctx.Done():
		case <-c.core.closed:
		case <-left:
		}
		C.pl_leader_watch_cancel(watch)
		<-left
		C.pl_leader_watch_free(watch)
	}()
	for {
		var list *C.pl_holders
		var e *C.pl_error
		status := C.pl_leader_watch_next(watch, C.PL_WAIT_FOREVER, &list, &e)
		err, leaders := failure(status, e), holderList(list)
		C.pl_holders_free(list)
		switch {
		case ctx.Err() != nil:
			return contextError(ctx, name, nil)
		case status == C.PL_CANCELLED:
			return closedError("the Client")
		case err != nil && !Status(status).retryable():
			return err
		case len(leaders) == 0:
			f(nil, err)
		default:
			f(&leaders[0], nil)
		}
	}
}

func (k *clientCore) newWatch(name string) (*C.pl_leader_watch, error) {
	handle, err := k.use()
	if err != nil {
		return nil, err
	}
	text, err := cString(name)
	if err != nil {
		return nil, err
	}
	defer C.free(unsafe.Pointer(text))
	var watch *C.pl_leader_watch
	var e *C.pl_error
	err = failure(C.pl_leader_watch_new(handle, text, &watch, &e), e)
	return watch, err
}
