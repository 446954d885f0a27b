package portalock

import (
	"context"
	"errors"
	"reflect"
	"testing"
	"time"
)

func expectError(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("%v, not %v", err, want)
	}
}

func acquired(t *testing.T, acquire func(context.Context) (*Hold, error)) *Hold {
	t.Helper()
	hold, err := acquire(background)
	if hold == nil {
		t.Fatal("no hold:", err)
	}
	return hold
}

func TestALateChildNeverGetsANewerToken(t *testing.T) {
	client := start(t).client(t)
	type job func(*Mutex, func(*Hold)) error
	withLock := func(m *Mutex, work func(*Hold)) error {
		return m.WithLock(background, func(ctx context.Context) error { work(HoldOf(ctx)); return nil })
	}
	for name, job := range map[string]job{
		"function": withLock,
		"set":      withLock,
		"handle": func(m *Mutex, work func(*Hold)) error {
			hold, err := m.Acquire(background)
			if err != nil {
				return err
			}
			work(hold)
			return hold.Release()
		},
		"term": func(m *Mutex, work func(*Hold)) error {
			ctx, resign := context.WithCancel(background)
			defer resign()
			var loss error
			_ = m.Campaign(ctx, func(term context.Context) error {
				work(HoldOf(term))
				loss = Cause(term)
				resign()
				return nil
			})
			return loss
		},
	} {
		name, job := name, job
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m, token := named(t, client, name, limitOptions...), (*Hold).FencingToken
			if name == "set" {
				set, err := client.NewLockSet([]SetEntry{{Name: "a"}, {Name: "b"}}, limitOptions...)
				must(t, err)
				defer set.Close()
				m, token = set, func(h *Hold) (uint64, error) { return h.FencingTokenOf("b") }
			}
			begun, passed, woken, result := time.Now(), make(chan *Hold), make(chan struct{}), make(chan error)
			go func() { result <- job(m, func(hold *Hold) { passed <- hold; <-woken }) }()
			late := <-passed
			next := acquired(t, m.Acquire)
			_, err := token(late)
			expectError(t, err, ErrNotHeld)
			if late.Held() {
				t.Error("the late hold takes the next one for its own")
			}
			closes(t, "the loss", late.Lost())
			for _, err := range []error{late.Verify(background), late.Release(), late.ReleaseUnused()} {
				reachedLimit(t, err)
			}
			close(woken)
			reachedLimit(t, <-result)
			if _, err := token(next); err != nil && next.Held() {
				t.Error("the next holder has no token:", err)
			}
			secondHoldGoesOn(t, m, begun)
		})
	}
}

func TestAReleasedHoldNeitherSeesNorEndsTheNextOne(t *testing.T) {
	m := named(t, start(t).client(t), "twice", append(enduring, WithFencing())...)
	first := acquired(t, m.Acquire)
	old, err := first.FencingToken()
	must(t, err)
	must(t, inOtherGoroutine(first.Release))
	next := acquired(t, m.TryAcquire)
	_, err = first.FencingToken()
	for _, err := range []error{err, first.Verify(background), first.Release(), first.ReleaseUnused(), m.Unlock()} {
		expectError(t, err, ErrNotHeld)
	}
	if token, err := next.FencingToken(); token <= old || first.Held() || !next.Held() || next.Slots() != nil {
		t.Error(old, token, err)
	}
	must(t, next.Verify(background))
	must(t, m.Close())
	closes(t, "the end of the hold", next.Lost())
	expectError(t, next.Release(), ErrClosed)
}

func TestHoldsOfReadersShareTheLockAndKeepAWriterOut(t *testing.T) {
	client := start(t).client(t)
	fresh := func() *Mutex { return named(t, client, "read", enduring...) }
	readers := []*Hold{acquired(t, fresh().RAcquire), acquired(t, fresh().TryRAcquire)}
	for _, reader := range readers {
		if hold, err := fresh().TryAcquire(background); hold != nil || err != nil {
			t.Fatal(hold, err)
		}
		must(t, reader.Release())
	}
	must(t, acquired(t, fresh().Acquire).Release())
}

func TestTheHoldOfASemaphoreHasItsSlotsAndFreesItsMutex(t *testing.T) {
	client := start(t).client(t)
	semaphore, err := client.NewSemaphore("pair", 2, append(enduring, WithTake(2), WithFencing())...)
	must(t, err)
	check := func(hold *Hold) {
		t.Helper()
		if _, err := hold.FencingToken(); err != nil || !reflect.DeepEqual(hold.Slots(), []int{0, 1}) {
			t.Error(hold.Slots(), err)
		}
		if other, err := semaphore.TryAcquireHold(background); other != nil || err != nil {
			t.Error(other, err)
		}
	}
	must(t, semaphore.WithPermit(background, func(ctx context.Context, _ int) error { check(HoldOf(ctx)); return nil }))
	hold := acquired(t, semaphore.AcquireHold)
	check(hold)
	must(t, hold.Release())
	closes(t, "the Mutex", hold.mutex.core.freed)
}

func TestAHoldGivesItsPeriodBackAlsoAfterClose(t *testing.T) {
	client := start(t).client(t)
	fresh := func() *Mutex {
		return named(t, client, "daily", append(enduring, WithHoldAtLeast(time.Hour), WithTimeout(time.Minute))...)
	}
	must(t, acquired(t, fresh().Acquire).ReleaseUnused())
	m := fresh()
	expectError(t, m.WithLock(background, func(ctx context.Context) error {
		must(t, m.Close())
		expectError(t, inOtherGoroutine(HoldOf(ctx).ReleaseUnused), ErrClosed)
		if got, err := fresh().TryLock(background); got || err != nil {
			t.Error("the function has not kept its lock:", err)
		}
		return nil
	}), ErrClosed)
	acquired(t, fresh().Acquire)
}

func TestHoldOfFindsTheInnermostHold(t *testing.T) {
	client := start(t).client(t)
	if HoldOf(background) != nil {
		t.Error("a hold without a lock")
	}
	inner := named(t, client, "inner", enduring...)
	must(t, client.WithLock(background, "outer", func(outer context.Context) error {
		return inner.WithRLock(outer, func(ctx context.Context) error {
			if HoldOf(ctx).mutex != inner || HoldOf(outer).mutex.Name() != "outer" {
				t.Error("another hold")
			}
			return nil
		})
	}, enduring...))
}

func TestAMissedReleaseOfAHoldSpoilsNoUnlock(t *testing.T) {
	m := named(t, start(t).client(t), "missed", limitOptions...)
	acquired(t, m.Acquire)
	must(t, m.Lock(background))
	if err := inOtherGoroutine(m.Unlock); m.Held() {
		t.Fatal(err)
	}
}

func TestOneMissedUnlockSpoilsOneRoundOfItsGoroutine(t *testing.T) {
	m, begun := named(t, start(t).client(t), "missed", limitOptions...), time.Now()
	must(t, m.Lock(background))
	must(t, m.Lock(background))
	reachedLimit(t, m.Unlock())
	secondHoldGoesOn(t, m, begun)
	for round := 0; round < 5; round++ {
		must(t, m.Lock(background))
		if err := m.Unlock(); isLocked(m) {
			t.Fatal(round, err)
		}
	}
	// The Unlock of the first hold is still missing. So the Mutex has to assume that an Unlock from another goroutine
	// is meant for that hold, and must keep the present one.
	must(t, m.Lock(background))
	reachedLimit(t, inOtherGoroutine(m.Unlock))
	if !isLocked(m) {
		t.Fatal("another goroutine has ended the hold")
	}
}

// isLocked returns whether the Mutex has a grant that the program has not released. Unlike Held, it gives the same
// answer to every goroutine, and stays true after a loss.
func isLocked(m *Mutex) bool {
	m.core.mu.Lock()
	defer m.core.mu.Unlock()
	return m.core.held != nil
}

func TestTheEndOfAFunctionThatHasUnlockedEndsOnlyAHoldOfItsOwnGoroutine(t *testing.T) {
	client := start(t).client(t)
	for _, byHandle := range []bool{false, true} {
		m := named(t, client, "early", enduring...)
		lock := func() error { return m.Lock(background) }
		unlockAnd := func(then func() error) error {
			return m.WithLock(background, func(ctx context.Context) error {
				if byHandle {
					must(t, HoldOf(ctx).Release())
				} else {
					must(t, m.Unlock())
				}
				return then()
			})
		}
		expectError(t, unlockAnd(func() error { return inOtherGoroutine(lock) }), ErrNotHeld)
		must(t, m.Verify(background))
		must(t, m.Unlock())
		must(t, unlockAnd(lock))
		expectError(t, m.Unlock(), ErrNotHeld)
	}
}

func TestGoroutinesOnOneMutexFailWhenItIsLocked(t *testing.T) {
	m := named(t, start(t).client(t), "tick", append(enduring, WithFailWhenLocked())...)
	must(t, m.Lock(background))
	together(t, 5, func(int) error { return m.WithLock(background, nil) })(ErrLocked)
	must(t, m.Unlock())
	eventually(t, "it is free again", func() bool { return m.Lock(background) == nil })
}
