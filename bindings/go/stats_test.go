package portalock

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"
)

func TestStatsCountAcquiresAndWaits(t *testing.T) {
	s := start(t)
	holding, waiting := s.client(t), s.client(t)
	first, second := named(t, holding, "counted"), named(t, waiting, "counted")
	must(t, first.Lock(background))
	if got, err := second.TryLock(background); got || err != nil {
		t.Fatal(got, err)
	}
	done := make(chan error, 1)
	go func() { done <- second.Lock(background) }()
	eventually(t, "the second waits", func() bool { return s.members(t, "counted") == 2 })
	time.Sleep(50 * time.Millisecond)
	if stats, err := waiting.Stats(); err != nil || stats.Waiting != 1 || stats.Held != 0 {
		t.Fatalf("%+v %v", stats, err)
	}
	must(t, first.Unlock())
	must(t, <-done)

	stats, err := waiting.Stats()
	must(t, err)
	waits := stats.Waits
	if stats.Acquires != 1 || stats.Locked != 1 || stats.HandOvers != 1 || stats.Held != 1 || stats.Waiting != 0 {
		t.Fatalf("%+v", stats)
	}
	if waits.Count != 1 || waits.P50 <= 0 || waits.P99 > waits.Max || waits.Sum < waits.Max {
		t.Fatalf("%+v", waits)
	}
	last := waits.Buckets[len(waits.Buckets)-1]
	if last.Bound != 5*time.Minute || last.Count != 1 || waits.Buckets[0].Bound != time.Millisecond {
		t.Fatalf("%+v", waits.Buckets)
	}
	stats, err = holding.Stats()
	must(t, err)
	if stats.Acquires != 1 || stats.Waits.Count != 0 || stats.Held != 0 || stats.Connections != 1 {
		t.Fatalf("%+v", stats)
	}
	must(t, holding.Close())
	if _, err := holding.Stats(); !errors.Is(err, ErrClosed) {
		t.Fatal(err)
	}
}

func TestEachCallHasOneOutcomeWhereverItWaits(t *testing.T) {
	client := start(t).client(t)
	mutex, other := named(t, client, "once"), named(t, client, "once")
	limited := named(t, client, "limited", WithTimeout(100*time.Millisecond))
	must(t, mutex.Lock(background))
	eventually(t, "it is locked", func() bool { got, _ := limited.TryLock(background); return got })
	counts := func(wanted [6]uint64) {
		t.Helper()
		eventually(t, fmt.Sprint(wanted), func() bool {
			s, _ := client.Stats()
			return wanted == [6]uint64{s.Acquires, s.Locked, s.Timeouts, s.Cancelled, s.Failed, s.Waiting}
		})
	}
	late, stop := context.WithTimeout(background, 200*time.Millisecond)
	defer stop()
	go mutex.Lock(late)
	go other.Lock(late)
	limited.Lock(background)
	mutex.TryLock(background)
	counts([6]uint64{2, 1, 3, 0, 0, 0})
	mutex.Lock(late)

	ctx, cancel := context.WithCancel(background)
	defer cancel()
	for i := 0; i < 3; i++ {
		go mutex.Lock(ctx)
	}
	counts([6]uint64{2, 1, 4, 0, 0, 3})
	must(t, mutex.Unlock())
	counts([6]uint64{3, 1, 4, 0, 0, 2})
	cancel()
	counts([6]uint64{3, 1, 4, 2, 0, 0})
	go mutex.Lock(background)
	counts([6]uint64{3, 1, 4, 2, 0, 1})
	must(t, mutex.Close())
	if s, _ := client.Stats(); s.Cancelled != 3 || s.Waiting != 0 || s.Waits.Count < 4 {
		t.Fatalf("%+v", s)
	}
}
