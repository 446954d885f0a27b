package portalock

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"
)

func TestATimeoutOnAnOwnNameSaysThatLocksAreNotReentrant(t *testing.T) {
	s := start(t)
	client := s.client(t)
	own, other := named(t, client, "own", WithTimeout(200*time.Millisecond)), named(t, client, "own")
	set, err := client.NewLockSet([]SetEntry{{Name: "free"}, {Name: "own"}})
	must(t, err)
	defer set.Close()
	expectHint := func(want bool, err error) {
		t.Helper()
		if err == nil || strings.Contains(err.Error(), "locks are not reentrant") != want {
			t.Error(err)
		}
	}
	eventually(t, "it is held", func() bool { return own.Lock(background) == nil })
	expectHint(true, own.Lock(background))
	for _, mutex := range []*Mutex{own, other, set} {
		expectHint(true, mutex.Lock(within(t, 150*time.Millisecond)))
	}
	must(t, own.Unlock())
	must(t, named(t, s.client(t), "own").Lock(background))
	expectHint(false, other.Lock(within(t, 150*time.Millisecond)))
}

func TestABusyLockNamesReentrancyAsFarAsItsHolderIsKnown(t *testing.T) {
	client := start(t).client(t)
	hasty := append(enduring, WithTimeout(time.Second))
	// With WithHoldAtMost, a Mutex records which goroutine has locked it.
	known := named(t, client, "order", append(enduring, WithHoldAtMost(time.Hour))...)
	unknown, waiter := named(t, client, "order", enduring...), named(t, client, "order", hasty...)
	expectClause := func(want string, err error) {
		t.Helper()
		if err == nil || libraryClause.FindString(err.Error()) != want || strings.Count(err.Error(), "reentrant") > 1 {
			t.Errorf("%v, not %q", err, want)
		}
	}
	timeOut := func(ctx context.Context) (err error) {
		eventually(t, "the server answers", func() bool { err = waiter.Lock(ctx); return errors.Is(err, ErrTimeout) })
		return err
	}
	must(t, known.Lock(background))
	expectClause(ownClause, timeOut(background))
	expectClause("", inOtherGoroutine(func() error { return waiter.Lock(background) }))
	expectClause("", inOtherGoroutine(func() error { return known.Lock(within(t, time.Millisecond)) }))
	must(t, known.Unlock())
	must(t, unknown.WithLock(background, func(ctx context.Context) error {
		expectClause(possibleClause, timeOut(background))
		expectClause(nestedClause, timeOut(ctx))
		return nil
	}))
}

func TestANestedWithLockWarnsAndWaits(t *testing.T) {
	client, find := start(t).client(t), logged(t, LogWarn, "order")
	var detached func(want error)
	must(t, client.WithLock(background, "order", func(ctx context.Context) error {
		return client.WithLock(ctx, "between", func(ctx context.Context) error {
			detached = begin(t, func() error {
				return client.WithLock(valuesOnly{background, ctx}, "order", func(context.Context) error { return nil })
			})
			find("locks are not reentrant")
			return nil
		}, enduring...)
	}, enduring...))
	detached(nil)
}

// valuesOnly is a context that has the values of the context in the field values, but does not end when that context
// ends.
type valuesOnly struct {
	context.Context
	values context.Context
}

func (c valuesOnly) Value(key any) any { return c.values.Value(key) }

func TestOnlyAHoldThatKeepsTheAcquireOutCountsAsNested(t *testing.T) {
	client := start(t).client(t)
	reader := named(t, client, "order", enduring...)
	set := func(mode Mode) *Mutex {
		set, err := client.NewLockSet([]SetEntry{{Name: "free"}, {"order", mode}})
		must(t, err)
		return set
	}
	// These are PL_MODE_SHARED and PL_MODE_EXCLUSIVE. A test file cannot use cgo, and so cannot name them.
	const shared, exclusive = 1, 2
	var ended context.Context
	must(t, reader.WithRLock(background, func(ctx context.Context) error {
		ended = ctx
		for name, right := range map[string]bool{
			"the same Mutex":    reader.core.isNested(ctx, shared),
			"a writer":          named(t, client, "order").core.isNested(ctx, exclusive),
			"a set that writes": set(ModeNone).core.isNested(ctx, exclusive),
			"a set that reads":  !set(ModeShared).core.isNested(ctx, exclusive),
			"another reader":    !named(t, client, "order").core.isNested(ctx, shared),
			"another name":      !named(t, client, "other").core.isNested(ctx, exclusive),
		} {
			if !right {
				t.Error(name)
			}
		}
		return nil
	}))
	if reader.core.isNested(ended, exclusive) {
		t.Error("a hold that has ended")
	}
}
