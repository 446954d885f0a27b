//go:build cgo

package portalock

import (
	"context"
	"sync"
)

const notReentrant = "locks are not reentrant"

// lockedNames counts the holdings of a client by name, so that a timeout can say that the caller may have waited for
// itself. It does not know their goroutines: that would cost a stack trace for each Lock.
type lockedNames struct {
	mu     sync.Mutex
	counts map[string]int
}

func (l *lockedNames) add(names []string, change int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, name := range names {
		if l.counts[name] += change; l.counts[name] == 0 {
			delete(l.counts, name)
		}
	}
}

func (l *lockedNames) hasAny(names []string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, name := range names {
		if l.counts[name] > 0 {
			return true
		}
	}
	return false
}

// setHeld replaces the holding, which can be nil. The caller holds mu.
func (c *mutexCore) setHeld(held *holding) {
	if c.held != nil {
		c.client.locked.add(c.names, -1)
	}
	if c.held = held; held != nil {
		c.client.locked.add(c.names, 1)
	}
}

// waitError returns the error of an acquire whose context has ended during its wait.
func (c *mutexCore) waitError(ctx context.Context, trouble *Error) *Error {
	err := contextError(ctx, c.name, trouble)
	if outcomeOf(ctx) == StatusTimeout && c.client.locked.hasAny(c.names) {
		err.Message += "; this process has locked it, and " + notReentrant
	}
	return err
}

// gateTimeout returns the error of an acquire whose timeout has passed at the gate.
func (c *mutexCore) gateTimeout() *Error {
	err := newError(StatusTimeout, c.name+" is locked by another goroutine")
	if c.client.locked.hasAny(c.names) {
		err.Message += ", or by this one: " + notReentrant
	}
	return err
}
