package portalock

// #include <portalock.h>
import "C"

import (
	"errors"
	"fmt"
	"runtime"
	"time"
)

// holdLimit says when a holding that nobody releases opens the gate. A span of 0 means never.
type holdLimit struct{ span, grace time.Duration }

const defaultGrace = 500 * time.Millisecond

// goroutine is the runtime's number of a goroutine; 0 if it is not known.
type goroutine uint64

// caller returns the calling goroutine if the Mutex has a limit. Unlock has no argument, so nothing else can tell a
// late call from that of the next holder. Go shows the number only in a stack trace.
func (c *mutexCore) caller() goroutine {
	if c.limit.span == 0 {
		return 0
	}
	var trace [40]byte
	var id goroutine
	if _, err := fmt.Sscanf(string(trace[:runtime.Stack(trace[:], false)]), "goroutine %d", &id); err != nil {
		return 0
	}
	return id
}

func (h *holding) belongsTo(caller goroutine) bool {
	return h != nil && caller != 0 && h.owner == caller
}

func (h *holding) stopTimer() {
	if h.timer != nil {
		h.timer.Stop()
	}
}

// onLimit begins the grace as soon as the holder has been told of its loss.
func (c *mutexCore) onLimit(held *holding) {
	c.client.threads.brief.enter()
	defer c.client.threads.brief.leave()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.held != held {
		return
	}
	if held.err == nil {
		var e *C.pl_error
		err := failure(C.pl_hold_verify(c.handle, held.id, 0, &e), e)
		if !errors.Is(err, ErrLost) {
			held.timer.Reset(10 * time.Millisecond)
			return
		}
		held.end(err)
	}
	// The library's grace is not enough: it would let a reader in at once.
	held.timer = time.AfterFunc(c.limit.grace, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.held == held {
			held.openedGate = true
			<-c.gate
		}
	})
}

// overtake sets the holding aside, because another goroutine has passed the gate. The caller holds mu.
func (c *mutexCore) overtake() {
	C.pl_hold_release_nowait(c.handle, c.held.id, nil)
	c.late.holdings = append(c.late.holdings, c.held)
	c.setHeld(nil)
}

// overtakenCaller returns the caller's holding if that was overtaken, and else nil. Such a goroutine must not take the
// next hold, or its token, for its own. The caller holds mu.
func (c *mutexCore) overtakenCaller() *holding {
	if len(c.late.holdings) == 0 {
		return nil
	}
	if caller := c.caller(); !c.held.belongsTo(caller) {
		return c.late.of(caller)
	}
	return nil
}

// lossOfCaller returns the loss of the holding of overtakenCaller, or nil. It locks mu.
func (c *mutexCore) lossOfCaller() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if late := c.overtakenCaller(); late != nil {
		return late.err
	}
	return nil
}

// admitRelease returns an error if a release may belong to an overtaken holding, and so must not end the present one.
// own is as in unlock. The caller holds mu.
func (c *mutexCore) admitRelease(own *holding) error {
	if own != nil && own != c.held && own.err != nil {
		c.late.remove(own)
		return own.err
	}
	if own == nil || own != c.held {
		if err := c.admitCaller(own != nil); err != nil {
			return err
		}
	}
	held := c.held
	if held == nil || !held.openedGate {
		return nil
	}
	select {
	case c.gate <- struct{}{}:
		held.openedGate = false
		return nil
	default:
		C.pl_hold_release_nowait(c.handle, held.id, nil)
		c.setHeld(nil)
		return held.err
	}
}

// admitCaller judges a release that names no holding: an Unlock, or the end of a function that has itself unlocked.
func (c *mutexCore) admitCaller(endsFunction bool) error {
	if len(c.late.holdings) == 0 && !endsFunction {
		return nil
	}
	caller := c.caller()
	if late := c.late.of(caller); late != nil && !(endsFunction && late.scoped) {
		c.late.remove(late)
		return late.err
	}
	switch {
	case endsFunction && (!c.held.belongsTo(caller) || c.held.scoped):
		return c.notHeldError()
	case c.held.belongsTo(caller):
		return nil
	default:
		return c.late.countUnmatched(c.held)
	}
}

// lateReleases are the releases that overtaken holdings still owe.
type lateReleases struct {
	holdings []*holding
	// Calls of Unlock by goroutines that have not locked. Each was for one of holdings, or for the present holding.
	unmatched int
}

func (l *lateReleases) of(caller goroutine) *holding {
	for _, held := range l.holdings {
		if held.belongsTo(caller) {
			return held
		}
	}
	return nil
}

func (l *lateReleases) remove(released *holding) {
	for i, held := range l.holdings {
		if held == released {
			l.holdings = append(l.holdings[:i], l.holdings[i+1:]...)
			return
		}
	}
}

// countUnmatched returns nil if this Unlock is the last one that is owed. The present holder has then finished too.
func (l *lateReleases) countUnmatched(present *holding) error {
	// The end of WithLock releases a second time. If both counted, a holder that is still at work would look finished.
	scoped := present != nil && present.scoped
	for _, held := range l.holdings {
		scoped = scoped || held.scoped
	}
	if !scoped {
		l.unmatched++
	}
	if present != nil && l.unmatched > len(l.holdings) {
		return nil
	}
	return l.holdings[0].err
}

// settle forgets the holdings if all have been released. Call it only while there is no present holding.
func (l *lateReleases) settle() {
	if l.unmatched >= len(l.holdings) {
		*l = lateReleases{}
	}
}
