package portalock

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"
)

// lateContext reports a deadline, but does not end at that deadline. It ends only when the embedded context does.
type lateContext struct {
	context.Context
	deadline time.Time
}

func (c lateContext) Deadline() (time.Time, bool) { return c.deadline, true }

func awaitTimeout(t *testing.T, client *Client) {
	eventually(t, "the library's limit ends an attempt", func() bool {
		stats, err := client.Stats()
		return err == nil && stats.Timeouts > 0
	})
}

func TestTheLibraryLeavesAtADeadlineAndTheErrorIsThatOfTheContext(t *testing.T) {
	s := start(t)
	must(t, named(t, s.client(t), "busy", enduring...).Lock(background))
	client := s.client(t)
	waiter := named(t, client, "busy")
	inner, cancel := context.WithCancel(background)
	defer cancel()
	result := make(chan error)
	go func() { result <- waiter.Lock(lateContext{inner, time.Now().Add(time.Second)}) }()
	awaitTimeout(t, client)
	cancel()
	if err := <-result; !errors.Is(err, context.Canceled) || errors.Is(err, ErrTimeout) {
		t.Error(err)
	}
}

func TestOnlyAWaiterThatLeavesEarlyGivesTheLibraryItsExactDeadline(t *testing.T) {
	client := start(t).client(t)
	patient, early := named(t, client, "hot"), named(t, client, "hot", WithLeaveEarly())
	deadline := time.Now().Add(time.Minute)
	if limit := early.core.waitLimit(deadline, time.Now()); int64(limit) > time.Minute.Milliseconds() {
		t.Error(limit)
	}
	limit := patient.core.waitLimit(deadline, time.Now())
	if int64(limit) < (time.Until(deadline) + afterDeadline).Milliseconds() {
		t.Error(limit)
	}
}

func TestAContextThatEndsLateStillNamesTheTrouble(t *testing.T) {
	s := start(t)
	s.stop()
	ctx := lateContext{within(t, 2*time.Second), time.Now().Add(500 * time.Millisecond)}
	err := named(t, s.client(t), "absent").Lock(ctx)
	expectError(t, err, context.DeadlineExceeded)
	expectError(t, err, ErrUnreachable)
}

func TestADeadlineInAnOutageCountsAsATimeout(t *testing.T) {
	s := start(t)
	client := s.client(t)
	s.stop()
	ctx := lateContext{within(t, time.Second), time.Now().Add(200 * time.Millisecond)}
	expectError(t, named(t, client, "absent").Lock(ctx), context.DeadlineExceeded)
	awaitTimeout(t, client)
	if stats, err := client.Stats(); err != nil || stats.Failed != 0 {
		t.Error(stats, err)
	}
}

func TestTheDeadlineOfADetachedContextLimitsNoAcquire(t *testing.T) {
	s := start(t)
	holder, waiter := named(t, s.client(t), "busy", enduring...), named(t, s.client(t), "busy")
	must(t, holder.Lock(background))
	waited := begin(t, func() error { return waiter.Lock(lateContext{background, time.Now()}) })
	eventually(t, "it waits", func() bool { return s.members(t, "busy") == 2 })
	time.Sleep(5 * afterDeadline)
	must(t, holder.Unlock())
	waited(nil)
}

func TestAnAcquireGoesOnIfItsContextOutlivesItsDeadline(t *testing.T) {
	s := start(t)
	client := s.client(t)
	holder, waiter := named(t, s.client(t), "busy", enduring...), named(t, client, "busy")
	must(t, holder.Lock(background))
	inner, cancel := context.WithCancel(background)
	defer cancel()
	waited := begin(t, func() error { return waiter.Lock(lateContext{inner, time.Now().Add(time.Second)}) })
	awaitTimeout(t, client)
	must(t, holder.Unlock())
	waited(nil)

	hasty := named(t, client, "busy", WithFailWhenLocked())
	begin(t, func() error { return hasty.Lock(lateContext{inner, time.Unix(0, 0)}) })(ErrLocked)
}

func TestADistantDeadlineMeansNoLimit(t *testing.T) {
	s := start(t)
	for _, distance := range []time.Duration{longestWait - slack/2, longestWait, 10 * longestWait, math.MaxInt64} {
		client, ctx := s.client(t), within(t, distance)
		mutex := named(t, client, "far", enduring...)
		must(t, mutex.Lock(ctx))
		must(t, mutex.Verify(ctx))
		_, ping := client.Ping(ctx)
		_, holders := mutex.Holders(ctx)
		_, permits := client.Permits(ctx, "none")
		_, list := client.List(ctx, "*")
		_, evict := client.Evict(ctx, "none")
		for _, err := range []error{ping, holders, permits, list, evict, client.Shutdown(ctx)} {
			must(t, err)
		}
	}
}

func TestATimeoutOfZeroIsRefusedAndPointsToTryLock(t *testing.T) {
	client := start(t).client(t)
	for _, timeout := range []time.Duration{0, -time.Minute} {
		_, err := client.NewMutex("hasty", WithTimeout(timeout))
		if !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), "not "+timeout.String()+"; use TryLock") {
			t.Error(err)
		}
	}
}

func TestAShortStallFailsOnlyTheQueriesThatWereAtTheServer(t *testing.T) {
	const count = 200
	s := start(t)
	client := s.client(t)
	threads, results := cap(client.core.threads.queries.threads), make(chan error, count)
	s.pause()
	begun := time.Now()
	for i := 0; i < count; i++ {
		go func(name string) { _, err := client.Holders(background, name); results <- err }(fmt.Sprint(i))
	}
	expectError(t, <-results, ErrUnresponsive)
	s.resume()
	failed := 1
	for i := 1; i < count; i++ {
		if <-results != nil {
			failed++
		}
	}
	// Judge the count only if the stall was short. On a slow machine it can last so long that the waiting queries
	// rightly fail too.
	if failed > threads && time.Since(begun) < leastWaitToShare {
		t.Fatal(failed, "queries have failed")
	}
}
