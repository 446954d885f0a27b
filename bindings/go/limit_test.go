package portalock

import (
	"context"
	"errors"
	"math"
	"strings"
	"testing"
	"time"
)

const testLimit, testGrace = 500 * time.Millisecond, 600 * time.Millisecond

var limitOptions = []MutexOption{
	WithHoldAtMost(testLimit), WithGrace(testGrace), WithSessionTimeout(time.Minute), WithTimeout(time.Minute),
	WithFencing(),
}

func reachedLimit(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, ErrLost) || !strings.Contains(err.Error(), "hold_at_most") {
		t.Fatalf("not the loss at the limit: %v", err)
	}
}

// secondHoldGoesOn checks that the late release of the first hold has not ended the second. It skips the check if the
// machine was so slow that the second hold may have reached its own time limit.
func secondHoldGoesOn(t *testing.T, m *Mutex, begun time.Time) {
	t.Helper()
	if !m.Held() && time.Since(begun) < 2*testLimit+testGrace {
		t.Fatal("the late release has ended the next hold")
	}
}

func inOtherGoroutine(f func() error) error {
	result := make(chan error)
	go func() { result <- f() }()
	return <-result
}

func TestTheNextGoroutineStartsAfterTheGraceAndOutlastsALateRelease(t *testing.T) {
	client, ctx := start(t).client(t), context.Background()
	plain := func(lock func(*Mutex, context.Context) error) func(*Mutex, func()) error {
		return func(m *Mutex, hang func()) error {
			if err := lock(m, ctx); err != nil {
				return err
			}
			hang()
			return m.Unlock()
		}
	}
	for name, job := range map[string]func(*Mutex, func()) error{
		"writer": plain((*Mutex).Lock),
		"reader": plain((*Mutex).RLock),
		"set":    plain((*Mutex).Lock),
		"function": func(m *Mutex, hang func()) error {
			return m.WithLock(ctx, func(context.Context) error { hang(); return nil })
		},
		"function-that-unlocks": func(m *Mutex, hang func()) error {
			return m.WithLock(ctx, func(context.Context) error { hang(); return m.UnlockUnused() })
		},
		"function-that-locks-again": func(m *Mutex, hang func()) error {
			return m.WithLock(ctx, func(context.Context) error {
				_ = m.Unlock()
				return plain((*Mutex).Lock)(m, hang)
			})
		},
	} {
		name, job := name, job
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := named(t, client, name, limitOptions...)
			if name == "set" {
				set, err := client.NewLockSet([]SetEntry{{Name: "a"}, {Name: "b"}}, limitOptions...)
				must(t, err)
				defer set.Close()
				m = set
			}
			lock := m.Lock
			if name == "reader" {
				lock = m.RLock
			}
			begun, locked, woken, result := time.Now(), make(chan struct{}), make(chan struct{}), make(chan error)
			go func() {
				result <- job(m, func() {
					close(locked)
					<-woken
					if _, err := m.FencingToken(); err == nil || m.Held() || !errors.Is(m.Verify(ctx), ErrLost) {
						t.Error("the hung goroutine takes the next hold for its own")
					}
					<-m.Lost()
				})
			}()
			closes(t, "the first grant", locked)
			must(t, lock(ctx))
			if waited := time.Since(begun); waited < testLimit+testGrace {
				t.Errorf("the next goroutine started after %v", waited)
			}
			if err := m.Unlock(); m.Held() {
				t.Errorf("the next goroutine cannot unlock: %v", err)
			}
			must(t, lock(ctx))
			close(woken)
			reachedLimit(t, <-result)
			secondHoldGoesOn(t, m, begun)
		})
	}
}

func TestOnlyTheLastUnlockByOtherGoroutinesEndsTheHold(t *testing.T) {
	m, begun := named(t, start(t).client(t), "passed", limitOptions...), time.Now()
	must(t, m.Lock(context.Background()))
	must(t, m.Lock(context.Background()))
	reachedLimit(t, inOtherGoroutine(m.Unlock))
	secondHoldGoesOn(t, m, begun)
	if err := inOtherGoroutine(m.Unlock); m.Held() {
		t.Fatalf("held after both releases: %v", err)
	}
	must(t, m.Lock(context.Background()))
	if err := m.Unlock(); m.Held() {
		t.Fatalf("the next release counts as late too: %v", err)
	}
}

func TestAPermitEndsAtTheLimit(t *testing.T) {
	semaphore, err := start(t).client(t).NewSemaphore("one", 1, limitOptions...)
	must(t, err)
	begun := time.Now()
	hung, err := semaphore.Acquire(context.Background())
	must(t, err)
	next, err := semaphore.Acquire(context.Background())
	must(t, err)
	defer next.Release()
	closes(t, "the loss", hung.Lost())
	reachedLimit(t, hung.Release())
	secondHoldGoesOn(t, next.mutex, begun)
}

func TestACampaignGoesOnAfterTheLimit(t *testing.T) {
	m := named(t, start(t).client(t), "office", WithHoldAtMost(time.Millisecond), WithGrace(0))
	ctx, resign := context.WithCancel(context.Background())
	defer resign()
	terms := 0
	err := m.Campaign(ctx, func(term context.Context) error {
		closes(t, "the end of the term", term.Done())
		reachedLimit(t, Cause(term))
		if terms++; terms == 20 {
			resign()
		}
		return nil
	})
	if terms != 20 {
		t.Fatalf("%d terms: %v", terms, err)
	}
}

func TestReleasesAroundTheLimitLeaveTheMutexUsable(t *testing.T) {
	client, options := start(t).client(t), []MutexOption{WithHoldAtMost(2 * time.Millisecond), WithGrace(0)}
	set, err := client.NewLockSet([]SetEntry{{Name: "a"}, {Name: "b"}}, options...)
	must(t, err)
	defer set.Close()
	for _, m := range []*Mutex{named(t, client, "single", options...), set} {
		results := make(chan error, 4)
		for i := 0; i < cap(results); i++ {
			go func(m *Mutex) {
				var err error
				for round := 0; round < 30 && (err == nil || errors.Is(err, ErrLost)); round++ {
					if err = m.Lock(context.Background()); err == nil {
						time.Sleep(time.Duration(round%5) * time.Millisecond)
						err = m.Unlock()
					}
				}
				results <- err
			}(m)
		}
		for i := 0; i < cap(results); i++ {
			if err := <-results; err != nil {
				reachedLimit(t, err)
			}
		}
		if err := m.Unlock(); !errors.Is(err, ErrNotHeld) {
			t.Fatalf("a release is still owed: %v", err)
		}
	}
}

func TestABadLimitIsRefusedByName(t *testing.T) {
	client := start(t).client(t)
	for _, limit := range []time.Duration{-1, 400 * 24 * time.Hour, math.MaxInt64} {
		_, err := client.NewMutex("bad", WithHoldAtMost(limit))
		if !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), "hold_at_most") {
			t.Errorf("%v: %v", limit, err)
		}
	}
}

func TestAListThatIsCutShortSaysSo(t *testing.T) {
	s := start(t)
	client := s.client(t)
	must(t, named(t, client, "job", WithSessionTimeout(time.Minute)).Lock(context.Background()))
	for batch := 0; batch < 15; batch++ {
		_, err := s.command(`EVAL "for i = 1, 10000 do redis.call('SET', redis.call('INCR', 'n'), '') end" 0`)
		must(t, err)
	}
	for pattern, truncated := range map[string]bool{"*": true, "job": false} {
		listing, err := client.Listing(context.Background(), pattern)
		if err != nil || len(listing.Locks) != 1 || listing.Truncated != truncated {
			t.Errorf("%s: %+v, %v", pattern, listing, err)
		}
	}
}
