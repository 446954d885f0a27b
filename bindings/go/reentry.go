package portalock

// #include <portalock.h>
import "C"

import (
	"context"
	"errors"
	"regexp"
	"sync"
)

// The clauses that an error gets if its caller waits for itself, or may do so.
const (
	nestedClause   = "; its context comes from the function that holds the lock, and locks are not reentrant"
	ownClause      = "; this goroutine has locked it, and locks are not reentrant"
	possibleClause = "; the holder may be the caller itself, and locks are not reentrant"
)

// The library adds such a clause if this process holds the lock. It cannot tell which goroutine does.
var libraryClause = regexp.MustCompile(`; [^;]*locks are not reentrant`)

// lockedNames counts the holdings of a client by name, and by goroutine where that is known. Usually it is not: that
// would cost a stack trace for each Lock.
type lockedNames struct {
	mu     sync.Mutex
	counts map[lockedName]int
}

type lockedName struct {
	name  string
	owner goroutine
}

func (l *lockedNames) add(names []string, owner goroutine, change int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, name := range names {
		for _, key := range [...]lockedName{{name, owner}, {name, anyGoroutine}} {
			if l.counts[key] += change; l.counts[key] == 0 {
				delete(l.counts, key)
			}
		}
	}
}

func (l *lockedNames) hasAny(names []string, owner goroutine) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, name := range names {
		if l.counts[lockedName{name, owner}] > 0 {
			return true
		}
	}
	return false
}

// setHeld replaces the holding, which can be nil. The caller holds mu.
func (c *mutexCore) setHeld(held *holding) {
	if c.held != nil {
		c.client.locked.add(c.names, c.held.owner, -1)
	}
	if c.held = held; held != nil {
		c.client.locked.add(c.names, held.owner, 1)
	}
}

// isNested returns whether ctx carries a Hold that keeps this acquire out.
func (c *mutexCore) isNested(ctx context.Context, mode C.pl_mode) bool {
	for outer := HoldOf(ctx); outer != nil; outer = outer.outer {
		other := outer.mutex.core
		if other != c && !c.conflicts(mode, other, outer.mode) {
			continue
		}
		other.mu.Lock()
		goesOn := other.held == outer.held
		other.mu.Unlock()
		if goesOn {
			return true
		}
	}
	return false
}

// conflicts returns whether two Mutexes exclude each other in these modes. A semaphore may have another permit.
func (c *mutexCore) conflicts(mode C.pl_mode, other *mutexCore, otherMode C.pl_mode) bool {
	if c.client != other.client || c.isSemaphore || other.isSemaphore {
		return false
	}
	for _, name := range c.names {
		for _, otherName := range other.names {
			if name == otherName && (c.writes(name, mode) || other.writes(name, otherMode)) {
				return true
			}
		}
	}
	return false
}

func (c *mutexCore) writes(name string, mode C.pl_mode) bool {
	return mode == C.PL_MODE_EXCLUSIVE && (c.written == nil || c.written[name])
}

// isWriter is false for a reader, and for a lock set that reads all its names.
func (c *mutexCore) isWriter(mode C.pl_mode) bool {
	return mode == C.PL_MODE_EXCLUSIVE && (c.written == nil || len(c.written) > 0)
}

// warnIfNested only warns, because a goroutine that the function has started can rightly wait for the function's end.
func (c *mutexCore) warnIfNested(ctx context.Context, mode C.pl_mode) {
	if !c.failsWhenLocked && c.isNested(ctx, mode) {
		logging.warn("an acquire waits for a lock that the function of its context holds; locks are not reentrant", c.name)
	}
}

// explainBusy says in the error of an acquire whether its caller may have waited for itself.
func (c *mutexCore) explainBusy(ctx context.Context, mode C.pl_mode, failed *Error) *Error {
	if !failed.isBusy() && !errors.Is(failed, context.DeadlineExceeded) {
		return failed
	}
	var clause string
	switch locked := &c.client.locked; {
	case c.isNested(ctx, mode):
		clause = nestedClause
	case !locked.hasAny(c.names, anyGoroutine):
		// The library also knows the holds of other clients.
		return failed
	case locked.hasAny(c.names, unknownGoroutine):
		clause = possibleClause
	case locked.hasAny(c.names, currentGoroutine()):
		clause = ownClause
	}
	explained := *failed
	if libraryClause.MatchString(failed.Message) {
		explained.Message = libraryClause.ReplaceAllLiteralString(failed.Message, clause)
	} else {
		explained.Message += clause
	}
	return &explained
}
