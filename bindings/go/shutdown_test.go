package portalock

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"
)

// leadWithLastStep begins a term, which ends with this step.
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
	if err := client.Shutdown(ctx); !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, ErrTimeout) {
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
