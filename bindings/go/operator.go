package portalock

// #include <portalock.h>
import "C"

import (
	"context"
	"runtime"
	"time"
)

// LockInUse is a lock that has a holder or a waiter. Later versions may add fields.
type LockInUse struct {
	// Name is the name of the lock, without the prefix of [WithPrefix].
	Name string
	// Holder is the holder that has held the lock longest; nil if no holder has answered.
	Holder *Holder
	// Holders and Waiters count the clients that hold the lock and that wait for it. Silent counts the unresponsive
	// clients, which may hold the lock too.
	Holders, Waiters, Silent int
	// Permits is the number of permits if this is a semaphore, and else 0. For a semaphore, Holders counts the permits
	// in use.
	Permits int
	// PartOf is empty unless this is one of the locks from which a semaphore is built. Then it is the name of that
	// semaphore.
	PartOf string
}

// Listing is the result of [Client.Listing]. Later versions may add fields.
type Listing struct {
	// Locks are in the order of their names.
	Locks []LockInUse
	// Truncated is true if a database has too many keys to search (more than about 100,000). The list can then lack
	// locks that have no connected holder, and stay taken only through a hold period ([WithHoldAtLeast]) or a
	// reservation ([WithReconnect]). A pattern without wildcards needs no search.
	Truncated bool
}

// List returns the locks in use whose names match a Redis glob pattern, such as "*", sorted by name. In a cluster it
// asks all masters. It fails with [ErrDenied] if the user may not list channels. If ctx has no deadline, List gives up
// when the server has been unresponsive for about 9 s. [Client.Listing] also says whether the list was cut short.
func (c *Client) List(ctx context.Context, pattern string) ([]LockInUse, error) {
	listing, err := c.Listing(ctx, pattern)
	return listing.Locks, err
}

// Listing is like [Client.List], and also says whether the list was cut short.
func (c *Client) Listing(ctx context.Context, pattern string) (Listing, error) {
	defer runtime.KeepAlive(c)
	call := func(handle *C.pl_client, text *C.char, limit C.int64_t) (Listing, error) {
		var list *C.pl_locks
		var e *C.pl_error
		if err := failure(C.pl_list_locks(handle, text, limit, &list, &e), e); err != nil {
			return Listing{}, err
		}
		defer C.pl_locks_free(list)
		locks := make([]LockInUse, C.pl_locks_count(list))
		for i := range locks {
			raw := C.pl_locks_at(list, C.size_t(i))
			locks[i] = LockInUse{
				Name: C.GoString(raw.name), Holders: int(raw.holders), Waiters: int(raw.waiters), Silent: int(raw.silent),
				Permits: int(raw.permits), PartOf: C.GoString(raw.part_of),
			}
			if raw.holder != nil {
				holder := holderOf(raw.holder)
				locks[i].Holder = &holder
			}
		}
		return Listing{Locks: locks, Truncated: bool(C.pl_locks_truncated(list))}, nil
	}
	return query[Listing]{
		topic: topic{"list", pattern}, pool: c.core.threads.queriesFor(ctx), patience: 10 * time.Second, probes: true,
		call: call, clone: Listing.clone,
	}.ask(ctx, c.core)
}

func (l Listing) clone() Listing {
	l.Locks = cloneSlice(l.Locks)
	for i, lock := range l.Locks {
		if lock.Holder != nil {
			holder := *lock.Holder
			l.Locks[i].Holder = &holder
		}
	}
	return l
}

// Evict takes a lock away from its holders, and returns how many it has evicted. Each holder is notified of a loss, has
// its grace period ([WithGrace]) to stop before another client gets the lock, and keeps its other locks. Evict reaps
// (disconnects) holders and waiters that are unresponsive.
//
// It fails with [ErrDenied] if the user may not list or kill connections, with [ErrUnsupported] if the holder uses
// Python's portalocker, and with [ErrUnclear] if a holder does not confirm the eviction. If ctx has no deadline,
// holders have about 4.4 s to confirm. To evict an unresponsive holder whose session timeout plus grace period exceeds
// a minute, give ctx a deadline so far away that this sum fits into nine tenths of the remaining time.
//
// For a semaphore, Evict fails with [ErrInvalid], and the message names the locks of the individual permits, which you
// can evict. Evict also fails as [Client.Holders] does, for example if the server cannot be used. An eviction that has
// begun continues after ctx is cancelled.
func (c *Client) Evict(ctx context.Context, name string) (int, error) {
	defer runtime.KeepAlive(c)
	call := func(handle *C.pl_client, text *C.char, limit C.int64_t) (int, error) {
		var evicted C.uint32_t
		var e *C.pl_error
		err := failure(C.pl_evict(handle, text, limit, &evicted, &e), e)
		return int(evicted), err
	}
	return query[int]{
		topic: topic{"evict", name}, pool: c.core.threads.evictions, patience: defaultPatience, probes: true, call: call,
	}.ask(ctx, c.core)
}
