package portalock

import (
	"context"
	"errors"
	"testing"
	"time"
)

var hourly = []MutexOption{WithHoldAtLeast(time.Hour), WithoutLinger(), WithTimeout(20 * time.Second)}

func TestObserversSeeAPeriodAndItsEnd(t *testing.T) {
	s := start(t)
	client := s.client(t)
	job := named(t, client, "job", hourly...)
	must(t, job.Lock(background))
	must(t, job.Verify(background))
	working, err := job.Holders(background)
	must(t, err)
	if len(working) != 1 || working[0].PeriodOnly || time.Until(working[0].PeriodEnds) < 30*time.Minute {
		t.Fatal(working)
	}
	must(t, job.Unlock())
	eventually(t, "it has left", func() bool { return s.members(t, "job") == 0 })
	locks, err := client.List(background, "*")
	must(t, err)
	if len(locks) != 1 || !locks[0].Holder.PeriodOnly || !locks[0].Holder.PeriodEnds.Equal(working[0].PeriodEnds) {
		t.Fatal(locks)
	}
}

func TestAnUnusedLockOrPermitGivesItsPeriodBack(t *testing.T) {
	client := start(t).client(t)
	job := named(t, client, "job", hourly...)
	semaphore, err := client.NewSemaphore("permit", 1, hourly...)
	must(t, err)
	for i := 0; i < 2; i++ {
		must(t, job.Lock(background))
		must(t, job.UnlockUnused())
		permit, err := semaphore.Acquire(background)
		must(t, err)
		must(t, permit.ReleaseUnused())
	}
	if err := job.UnlockUnused(); !errors.Is(err, ErrNotHeld) {
		t.Fatal(err)
	}
}

// unseenGrant makes a Mutex with WithHoldAtLeast wait for a held lock, and calls the function meanwhile on its core.
// Then it releases the lock, so that the library grants it to the waiting Mutex. The channel gets the result of Lock.
func unseenGrant(t *testing.T, s *server, meanwhile func(*mutexCore)) (*Mutex, <-chan error) {
	client := s.client(t)
	holder, job := named(t, client, "job"), named(t, client, "job", hourly...)
	must(t, holder.Lock(background))
	ended := make(chan error, 1)
	go func() { ended <- job.Lock(background) }()
	eventually(t, "it waits", func() bool { return s.members(t, "job") == 2 })
	job.core.mu.Lock()
	meanwhile(job.core)
	job.core.mu.Unlock()
	must(t, holder.Unlock())
	return job, ended
}

func TestAGrantThatCrossesACancellationGivesItsPeriodBack(t *testing.T) {
	s := start(t)
	// Mark the acquire as cancelled without telling the library. The same state arises if a context ends just after the
	// library has granted the lock.
	_, ended := unseenGrant(t, s, func(c *mutexCore) { c.attempt.abandoned = true })
	<-ended
	must(t, named(t, s.client(t), "job", hourly...).Lock(background))
}

func TestAGrantThatCrossesACloseGivesItsPeriodBack(t *testing.T) {
	s := start(t)
	// Unregister the Mutex from its client, so that the event of the grant never reaches the Mutex.
	job, ended := unseenGrant(t, s, func(c *mutexCore) { c.client.remove(c.tag) })
	eventually(t, "the period is stored", func() bool {
		holders, err := job.Holders(background)
		return err == nil && len(holders) == 1 && !holders[0].PeriodEnds.IsZero()
	})
	must(t, job.Close())
	if err := <-ended; !errors.Is(err, ErrClosed) {
		t.Fatal(err)
	}
	must(t, named(t, s.client(t), "job", hourly...).Lock(background))
}

// queueRelease uses up the thread limit and then begins a release, which therefore waits before it reaches the library.
// finish lets the release go on, and checks its result.
func queueRelease(t *testing.T, mutex *Mutex, limit threadLimit, release func() error) (finish func(want error)) {
	for i := 0; i < cap(limit); i++ {
		limit.enter()
	}
	expect := together(t, 1, func(int) error { return release() })
	eventually(t, "the release begins", func() bool {
		mutex.core.mu.Lock()
		defer mutex.core.mu.Unlock()
		return mutex.core.held == nil
	})
	return func(want error) {
		for i := 0; i < cap(limit); i++ {
			limit.leave()
		}
		expect(want)
	}
}

func TestAnUnusedReleaseThatCloseOvertakesGivesItsPeriodBack(t *testing.T) {
	s := start(t)
	client := s.client(t)
	job := lockMany(t, client, 1, hourly...)[0]
	finish := queueRelease(t, job, client.core.threads.brief, job.UnlockUnused)
	must(t, client.Close())
	finish(nil)
	closes(t, "the handle", job.core.freed)
	lockMany(t, s.client(t), 1, hourly...)
}

func TestAFunctionCanGiveItsPeriodBackAfterClose(t *testing.T) {
	s := start(t)
	job := named(t, s.client(t), "job", hourly...)
	err := job.WithLock(background, func(context.Context) error { job.Close(); return job.UnlockUnused() })
	if !errors.Is(err, ErrClosed) {
		t.Fatal(err)
	}
	must(t, named(t, s.client(t), "job", hourly...).Lock(background))
}
