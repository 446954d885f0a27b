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

// goroutine is the runtime's number of a goroutine.
type goroutine int64

const unknownGoroutine, anyGoroutine goroutine = 0, -1

// currentGoroutine is slow, because Go shows the number only in a stack trace.
func currentGoroutine() goroutine {
	var trace [40]byte
	var id goroutine
	if _, err := fmt.Sscanf(string(trace[:runtime.Stack(trace[:], false)]), "goroutine %d", &id); err != nil {
		return unknownGoroutine
	}
	return id
}

// caller returns the calling goroutine if a release can come after the end of its holding: with a limit, and at the end
// of a function that has unlocked. Nothing else can tell such a release from that of the next holder. The caller
// holds mu.
func (c *mutexCore) caller() goroutine {
	if c.limit.span == 0 && !c.releasedEarly {
		return unknownGoroutine
	}
	return currentGoroutine()
}

func (h *holding) belongsTo(caller goroutine) bool {
	return h != nil && caller != unknownGoroutine && h.owner == caller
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
			c.openGate()
		}
	})
}

// overtake sets the holding aside, because another goroutine has passed the gate. The caller holds mu.
func (c *mutexCore) overtake() {
	C.pl_hold_release_nowait(c.handle, c.held.id, nil)
	if !c.held.needsHandle {
		c.late.holdings = append(c.late.holdings, c.held)
	}
	c.setHeld(nil)
}

// overtakenCaller returns the caller's holding if that was overtaken, and else nil. Such a goroutine must not take the
// next hold, or its token, for its own. The caller holds mu.
func (c *mutexCore) overtakenCaller() *holding {
	if len(c.late.holdings) == 0 {
		return nil
	}
	if caller := c.caller(); !c.held.belongsTo(caller) {
		return c.late.of(caller, c.held)
	}
	return nil
}

// admitRelease returns an error unless the call is to end the present holding. The caller holds mu.
func (c *mutexCore) admitRelease(call releaseCall) error {
	own := call.own
	switch {
	case own != nil && own == c.held:
		return nil
	case call.byHandle:
		return c.endError(own)
	case own != nil && own.err != nil:
		c.late.remove(own)
		return own.err
	}
	if err := c.admitCaller(own != nil); err != nil {
		return err
	}
	if c.held == nil {
		return c.notHeldError()
	}
	if c.held.needsHandle {
		return newError(StatusNotHeld, c.name+" is held by a Hold, and only its Release ends that")
	}
	return nil
}

// endError returns the error for a call about a holding that has ended.
func (c *mutexCore) endError(ended *holding) error {
	if ended.err != nil {
		return ended.err
	}
	return c.notHeldError()
}

// regainGate closes the gate again if the grace has opened it. If another goroutine has passed already, it drops the
// present holding, and returns false. The caller holds mu.
//
// writerPassed stays false even for a writer. Its hold is over, so a reader waits for the release and is not refused.
func (c *mutexCore) regainGate() bool {
	if !c.held.openedGate {
		return true
	}
	select {
	case c.gate <- struct{}{}:
		c.held.openedGate = false
		return true
	default:
		C.pl_hold_release_nowait(c.handle, c.held.id, nil)
		c.setHeld(nil)
		return false
	}
}

// admitCaller judges a release that names no holding: an Unlock, or the end of a function that has itself unlocked.
func (c *mutexCore) admitCaller(endsFunction bool) error {
	if len(c.late.holdings) == 0 && !endsFunction {
		return nil
	}
	caller := c.caller()
	if late := c.late.of(caller, c.held); late != nil && !(endsFunction && late.scoped) {
		if c.held.belongsTo(caller) {
			c.held.mayBeUnlocked = true
		}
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

// of returns the oldest holding for which this goroutine owes a release. If the goroutine has also locked the present
// holding, one that it may have unlocked does not count. Otherwise one missing Unlock would spoil all later holdings.
func (l *lateReleases) of(caller goroutine, present *holding) *holding {
	for _, held := range l.holdings {
		if held.belongsTo(caller) && !(held.mayBeUnlocked && present.belongsTo(caller)) {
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
