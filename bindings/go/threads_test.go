package portalock

import (
	"context"
	"errors"
	"fmt"
	"runtime/pprof"
	"testing"
	"time"
)

// together runs call in count goroutines. expect waits for all of them, and checks that each has returned the error
// want.
func together(t *testing.T, count int, call func(int) error) (expect func(want error)) {
	ends := make(chan error, count)
	for i := 0; i < count; i++ {
		go func(i int) { ends <- call(i) }(i)
	}
	return func(want error) {
		t.Helper()
		late := time.After(time.Minute)
		for i := 0; i < count; i++ {
			select {
			case err := <-ends:
				if !errors.Is(err, want) {
					t.Fatalf("%v, not %v", err, want)
				}
			case <-late:
				t.Fatalf("only %d calls have ended", i)
			}
		}
	}
}

func lockMany(t *testing.T, client *Client, count int, options ...MutexOption) []*Mutex {
	mutexes := make([]*Mutex, count)
	for i := range mutexes {
		mutexes[i] = named(t, client, fmt.Sprint("order:", i), options...)
		must(t, mutexes[i].Lock(background))
	}
	return mutexes
}

func TestCallsDuringAStallTakeFewThreadsAndSucceed(t *testing.T) {
	const each = 200
	s := start(t)
	client := s.client(t, WithSharedConnection(), WithConnectTimeout(time.Minute))
	mutexes := lockMany(t, client, 4*each, WithSessionTimeout(time.Minute))
	ctx, stop := context.WithTimeout(background, time.Minute)
	defer stop()
	calls := []func(int) error{
		func(i int) error { return mutexes[i].Unlock() },
		func(i int) error { return mutexes[each+i].Verify(ctx) },
		func(i int) error { return mutexes[2*each+i].Close() },
		func(i int) error { return mutexes[3*each+i].UnlockUnused() },
		func(int) error { _, err := client.Ping(ctx); return err },
		func(int) error { _, err := client.Holders(ctx, "free"); return err },
		func(int) error { _, err := client.List(ctx, "free*"); return err },
	}
	before := pprof.Lookup("threadcreate").Count()
	s.pause()
	time.Sleep(600 * time.Millisecond)
	expect := together(t, len(calls)*each, func(i int) error { return calls[i/each](i % each) })
	time.Sleep(time.Second)
	s.resume()
	expect(nil)
	if more := pprof.Lookup("threadcreate").Count() - before; more >= 100 {
		t.Fatal(more, "more threads")
	}
}

func TestTheTimeoutsOfCallsThatTakeTurnsDoNotAddUp(t *testing.T) {
	s := start(t)
	client := s.client(t, WithSharedConnection())
	mutexes := lockMany(t, client, 300, WithHealthCheckInterval(0))
	s.pause()
	time.Sleep(600 * time.Millisecond)
	releases := together(t, len(mutexes), func(i int) error { return mutexes[i].Unlock() })
	queries := together(t, 2000, func(int) error { _, err := client.Holders(background, "free"); return err })
	releases(ErrLost)
	queries(ErrUnresponsive)
}

// stuck returns a constructor of lock objects that calls wait and then fails. It is generic, because a test file cannot
// use cgo, and so cannot name the C types of the parameters.
func stuck[K, O, L, E any, S ~int32](_ func(K, O, L, E) S, wait func()) func(K, O, L, E) S {
	return func(K, O, L, E) S { wait(); return S(StatusInvalid) }
}

func TestBuildingLockObjectsDelaysNoLossAndNoDeadline(t *testing.T) {
	s := start(t)
	client := s.client(t)
	leader := lockMany(t, client, 1)[0]
	exports, err := client.NewSemaphore("export", 100)
	must(t, err)
	building, end := make(chan struct{}), make(chan struct{})
	defer close(end)
	for len(client.core.threads.composites) > 0 {
		client.core.threads.composites.enter()
	}
	go client.newMutex("", nil, stuck(constructor(nil), func() { close(building); <-end }))
	<-building
	s.sever(t, leader.Name())
	closes(t, "the loss", leader.Lost())
	must(t, named(t, client, "free").Lock(background))
	ctx, stop := context.WithTimeout(background, 10*time.Millisecond)
	defer stop()
	together(t, 1, func(int) error { _, err := exports.Acquire(ctx); return err })(context.DeadlineExceeded)
}
