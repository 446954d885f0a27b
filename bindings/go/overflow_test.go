package portalock

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"
)

// tooMany is more than the 4096 events that fit into the library's event queue.
const tooMany = 5000

// isHeld asks the C library whether the lock is held. Mutex.Held would not do, because the event of the grant may not
// have reached the Mutex yet.
func isHeld(mutex *Mutex) bool {
	_, held := mutex.VerifiedAge()
	return held
}

// flood overfills the library's event queue with the events of grants. It starts the acquires directly in the library,
// because Mutex.Lock would wait for the events to be delivered.
func flood(t *testing.T, mutexes []*Mutex) {
	for begun := 0; begun < tooMany; begun += len(mutexes) {
		for _, mutex := range mutexes {
			must(t, mutex.core.start(2, -1))
		}
		for _, mutex := range mutexes {
			eventually(t, "it is granted", func() bool { return isHeld(mutex) })
		}
		// The library queues the event shortly after the grant, and queues none if the lock is released before that. So
		// wait before the release.
		time.Sleep(3 * time.Millisecond)
		for _, mutex := range mutexes {
			release(mutex)
		}
	}
}

func release(mutex *Mutex) {
	mutex.core.gate <- struct{}{}
	mutex.core.hold(false)
	mutex.Unlock()
}

func TestNoResultIsLostWhenTheEventQueueIsFull(t *testing.T) {
	s := start(t)
	client := s.client(t)
	busy := named(t, s.client(t), "busy")
	must(t, busy.Lock(background))
	var mutexes []*Mutex
	for i := 0; i < 64; i++ {
		// The long unavailable timeout lets a release return without the server's confirmation. The confirmation would
		// come as an event, and this test blocks the delivery of events.
		mutexes = append(mutexes, named(t, client, fmt.Sprint("flood-", i), WithUnavailableTimeout(time.Minute)))
	}
	lost, won := named(t, client, "lost"), named(t, client, "won")
	failed, gone := named(t, client, "busy", WithFailWhenLocked()), named(t, client, "busy")
	late := named(t, client, "late")
	must(t, lost.Lock(background))
	ctx, cancel := context.WithCancel(background)
	defer cancel()
	lock := func(ctx context.Context, mutex *Mutex) chan error {
		outcome := make(chan error, 1)
		go func() { outcome <- mutex.Lock(ctx) }()
		return outcome
	}

	client.core.mu.Lock()  // No event can be delivered while this mutex is locked.
	asking.Add(mostAsking) // This turns off the fast path, so every grant has to come as an event.
	flood(t, mutexes)
	s.sever(t, "lost")
	wonOutcome, failedOutcome := lock(background, won), lock(background, failed)
	goneOutcome, lateOutcome := lock(ctx, gone), lock(ctx, late)
	eventually(t, "they are granted", func() bool { return isHeld(won) && isHeld(late) })
	eventually(t, "one waits", func() bool { return s.members(t, "busy") == 2 })
	cancel()
	for _, outcome := range []chan error{goneOutcome, lateOutcome} {
		if err := <-outcome; !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
	}
	eventually(t, "it has left", func() bool { return s.members(t, "busy") == 1 })
	client.core.mu.Unlock()
	asking.Add(-mostAsking)

	must(t, <-wonOutcome)
	if err := <-failedOutcome; !errors.Is(err, ErrLocked) {
		t.Error(err)
	}
	closes(t, "the loss", lost.Lost())
	if err := lost.Unlock(); !errors.Is(err, ErrLost) {
		t.Error(err)
	}
	eventually(t, "the unwanted grant is released", func() bool { return s.members(t, "late") == 0 })
	must(t, won.Unlock())
	must(t, busy.Unlock())
	for _, mutex := range []*Mutex{lost, won, failed, gone, late} {
		must(t, mutex.Lock(background))
		must(t, mutex.Unlock())
	}
}
