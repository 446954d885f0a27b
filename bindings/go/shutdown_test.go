package portalock

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"
)

// leadWithLastStep starts a Campaign, and waits until it leads. When the leader's context ends, the leader calls step,
// and then returns. expect waits for Campaign to return, and checks its error.
func leadWithLastStep(t *testing.T, office *Mutex, step func()) (expect func(error)) {
	leads := make(chan struct{})
	expect = together(t, 1, func(int) error {
		return office.Campaign(background, func(term context.Context) error {
			close(leads)
			<-term.Done()
			step()
			return nil
		})
	})
	closes(t, "the term", leads)
	return expect
}

func TestShutdownWaitsForTheWorkAndLeavesAllLocksFree(t *testing.T) {
	s := start(t)
	client := s.client(t)
	var steps atomic.Int32
	step := func() { time.Sleep(3 * closePatience); steps.Add(1) }
	campaign := leadWithLastStep(t, named(t, client, "office", WithReconnect()), step)
	standby := named(t, client, "office")
	waiter := together(t, 1, func(int) error { return standby.Lock(background) })
	must(t, named(t, client, "plain").Lock(background))
	closed := named(t, client, "closed")
	leadWithLastStep(t, closed, func() { step(); step() })
	closed.Close()
	must(t, client.Shutdown(background))
	if steps.Load() != 3 {
		t.Fatal("the work still runs")
	}
	for _, name := range []string{"office", "plain", "closed"} {
		if held, err := named(t, s.client(t), name).TryLock(background); !held {
			t.Fatal(name, err)
		}
	}
	campaign(ErrClosed)
	waiter(ErrClosed)
	if _, err := client.NewMutex("late"); !errors.Is(err, ErrClosed) {
		t.Fatal(err)
	}
	must(t, client.Shutdown(background))
}

func shutdownTimesOut(t *testing.T, client *Client) {
	ctx, stop := context.WithTimeout(background, 100*time.Millisecond)
	defer stop()
	err := client.Shutdown(ctx)
	if !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, ErrTimeout) {
		t.Fatal(err)
	}
}

func TestWorkThatOutlastsShutdownKeepsItsLock(t *testing.T) {
	s := start(t)
	client, end := s.client(t), make(chan struct{})
	campaign := leadWithLastStep(t, named(t, client, "office"), func() { <-end })
	shutdownTimesOut(t, client)
	next := named(t, s.client(t), "office", WithTimeout(10*time.Second))
	if held, err := next.TryLock(background); held || err != nil {
		t.Fatal(held, err)
	}
	close(end)
	campaign(ErrClosed)
	must(t, next.Lock(background))
}

func TestShutdownFailsWithoutAConfirmation(t *testing.T) {
	s := start(t)
	client := s.client(t)
	leadWithLastStep(t, named(t, client, "office"), func() {})
	s.pause()
	time.Sleep(100 * time.Millisecond)
	shutdownTimesOut(t, client)
}

func TestShutdownWaitsForTheServerAfterEarlierReleases(t *testing.T) {
	for _, release := range []func(*Mutex) error{(*Mutex).Unlock, (*Mutex).UnlockUnused, (*Mutex).Close} {
		s := start(t)
		options := []MutexOption{WithReconnect(), WithSessionTimeout(2 * time.Second), WithUnavailableTimeout(time.Minute)}
		hasty, patient := s.client(t), s.client(t)
		mutexes := []*Mutex{named(t, hasty, "other", options...), named(t, patient, "office", options...)}
		for _, mutex := range mutexes {
			must(t, mutex.Lock(background))
		}
		s.pause()
		time.Sleep(50 * time.Millisecond)
		for _, mutex := range mutexes {
			must(t, release(mutex))
			mutex.Close()
		}
		shutdown := together(t, 1, func(int) error { return patient.Shutdown(background) })
		shutdownTimesOut(t, hasty)
		s.resume()
		shutdown(nil)
		if held, err := named(t, s.client(t), "office").TryLock(background); !held {
			t.Fatal(err)
		}
	}
}

func TestShutdownReportsTheFailureOfAReleaseThatHasBegun(t *testing.T) {
	s := start(t)
	client := s.client(t)
	mutex := lockMany(t, client, 1)[0]
	s.sever(t, mutex.Name())
	closes(t, "the loss", mutex.Lost())
	finish := queueRelease(t, mutex, client.core.threads.brief, mutex.Unlock)
	shutdown := together(t, 1, func(int) error { return client.Shutdown(background) })
	closes(t, "the Mutex", mutex.core.shut)
	finish(ErrLost)
	shutdown(ErrLost)
}

func TestShutdownWaitsForABacklogOfReleases(t *testing.T) {
	s := start(t)
	client := s.client(t, WithSharedConnection(), WithConnectTimeout(time.Minute))
	mutexes := lockMany(t, client, 500, WithReconnect(), WithSessionTimeout(10*time.Second))
	ctx, stop := context.WithTimeout(background, time.Minute)
	defer stop()
	s.pause()
	together(t, len(mutexes), func(i int) error { return mutexes[i].Unlock() })(nil)
	time.AfterFunc(300*time.Millisecond, s.resume)
	must(t, client.Shutdown(ctx))
	if left, err := s.command("KEYS *-lock-hold"); left != "" || err != nil {
		t.Fatal(left, err)
	}
}
