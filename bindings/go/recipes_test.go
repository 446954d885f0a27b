package portalock

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

func TestGoroutinesOfOneSemaphoreHaveASlotEach(t *testing.T) {
	client := start(t).client(t)
	gpus, err := client.NewSemaphore("gpu", 2, WithFencing())
	must(t, err)
	var users [2]atomic.Int32
	var group sync.WaitGroup
	for i := 0; i < 8; i++ {
		group.Add(1)
		go func() {
			defer group.Done()
			err := gpus.WithPermit(background, func(_ context.Context, slot int) error {
				defer users[slot].Add(-1)
				if users[slot].Add(1) != 1 {
					t.Error("two holders of slot", slot)
				}
				time.Sleep(10 * time.Millisecond)
				return nil
			})
			if err != nil {
				t.Error(err)
			}
		}()
	}
	group.Wait()

	first, err := gpus.Acquire(background)
	must(t, err)
	second, err := gpus.Acquire(background)
	must(t, err)
	if third, err := gpus.TryAcquire(background); third != nil || err != nil || first.Slot+second.Slot != 1 {
		t.Fatal(first, second, third, err)
	}
	soon, cancel := context.WithTimeout(background, 20*time.Millisecond)
	defer cancel()
	if _, err := gpus.Acquire(soon); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatal(err)
	}
	other, err := client.NewSemaphore("gpu", 3)
	must(t, err)
	if _, err := other.Acquire(background); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), "2 permits") {
		t.Fatal(err)
	}
	if token, err := first.FencingToken(); token == 0 || !first.Held() {
		t.Fatal(err)
	}
	must(t, first.Release())
	must(t, second.Release())
	for _, permits := range []int{-1, 0, 257, 1<<16 + 1} {
		if _, err := client.NewSemaphore("gpu", permits); !errors.Is(err, ErrInvalid) {
			t.Fatal(permits, err)
		}
	}
}

func TestOneAcquireTakesSeveralPermitsBesideASmallerNumber(t *testing.T) {
	client := start(t).client(t)
	small, err := client.NewSemaphore("gpu", 1)
	must(t, err)
	large, err := client.NewSemaphore("gpu", 3, WithResizable(), WithTake(2))
	must(t, err)
	one, err := small.Acquire(background)
	must(t, err)
	two, err := large.Acquire(background)
	must(t, err)
	if none, err := large.TryAcquire(background); none != nil || err != nil || *one == *two {
		t.Fatal(none, err)
	}
	if got := fmt.Sprint(one.Slots(), two.Slots(), two.Slot); got != "[0] [1 2] 1" {
		t.Fatal(got)
	}
	must(t, two.Release())
	must(t, large.WithPermits(background, func(_ context.Context, slots []int) error {
		if fmt.Sprint(slots) != "[1 2]" {
			t.Error(slots)
		}
		return nil
	}))
	must(t, one.Release())
	for _, take := range []int{-1, 0, 4} {
		if _, err := client.NewSemaphore("gpu", 3, WithTake(take)); !errors.Is(err, ErrInvalid) {
			t.Fatal(take, err)
		}
	}
}

func TestALockSetIsListedAndLostAsAWhole(t *testing.T) {
	client := start(t).client(t)
	if _, err := client.NewLockSet(nil); !errors.Is(err, ErrInvalid) {
		t.Fatal(err)
	}
	if _, err := client.NewLockSet([]SetEntry{{Name: string(make([]byte, 1025))}}); err == nil || !strings.Contains(err.Error(), "1024") {
		t.Fatal(err)
	}
	set, err := client.NewLockSet([]SetEntry{{"b", ModeShared}, {Name: "a"}}, WithFencing(), WithLabel("set"))
	must(t, err)
	must(t, set.Lock(background))
	if token, err := set.FencingTokenOf("a"); token == 0 {
		t.Fatal(token, err)
	}
	locks, err := client.List(background, "*")
	if len(locks) != 2 || locks[0].Holder.Mode != ModeExclusive || locks[1].Name != "b" || locks[1].Holder.Label != "set" {
		t.Fatal(locks, err)
	}
	if evicted, err := client.Evict(background, "b"); evicted != 1 {
		t.Fatal(evicted, err)
	}
	closes(t, "the loss", set.Lost())
	if err := set.Unlock(); !errors.Is(err, ErrLost) {
		t.Fatal(err)
	}
}

func TestALockStaysTakenForItsLeastHold(t *testing.T) {
	client := start(t).client(t)
	first := named(t, client, "cron", WithHoldAtLeast(time.Minute))
	must(t, first.WithLock(background, func(context.Context) error { return nil }))
	if got, err := named(t, client, "cron").TryLock(background); got || err != nil {
		t.Fatal(got, err)
	}
}

func TestACandidateCampaignsAgainAfterALoss(t *testing.T) {
	client := start(t).client(t)
	terms, seen := 0, make(chan struct{}, 8)
	watching, cancel := context.WithCancel(background)
	ended := make(chan error)
	go func() {
		ended <- client.WatchLeader(watching, "boss", func(leader *Holder, _ error) {
			if leader != nil && leader.Label == "me" {
				seen <- struct{}{}
			}
		})
	}()
	must(t, named(t, client, "boss", WithLabel("me"), WithGrace(0)).Campaign(background, func(term context.Context) error {
		closes(t, "the watcher", seen)
		if terms++; terms == 1 {
			_, err := client.Evict(background, "boss")
			must(t, err)
			closes(t, "the term", term.Done())
		}
		return nil
	}))
	cancel()
	if err := <-ended; terms != 2 || !errors.Is(err, context.Canceled) {
		t.Fatal(terms, err)
	}
}

func TestACampaignGoesOnHoweverTheLeaderLearnsOfTheLoss(t *testing.T) {
	s := start(t)
	m := named(t, s.client(t), "boss")
	until := func(lost func() error) (err error) {
		eventually(t, "the loss", func() bool { err = lost(); return err != nil })
		return err
	}
	unless := func(held bool) error {
		if held {
			return nil
		}
		return errors.New("not the leader")
	}
	for how, learn := range map[string]func() error{
		"Lost":       func() error { <-m.Lost(); return nil },
		"Held":       func() error { return until(func() error { return unless(m.Held()) }) },
		"CertainFor": func() error { return until(func() error { _, held := m.CertainFor(); return unless(held) }) },
		"Verify":     func() error { return until(func() error { return m.Verify(background) }) },
		"Unlock":     m.Unlock,
		"a resource": func() error { return errors.New("the token is too old") },
	} {
		terms := 0
		err := m.Campaign(background, func(context.Context) error {
			if terms++; terms > 10 {
				return nil
			}
			s.sever(t, "boss")
			return learn()
		})
		if terms != 11 || err != nil {
			t.Error(how, terms, err)
		}
	}
}

func TestTheLossOfAnotherLockEndsACampaignLikeAnyError(t *testing.T) {
	s := start(t)
	client, terms := s.client(t), 0
	err := named(t, client, "boss").Campaign(background, func(term context.Context) error {
		terms++
		return client.WithLock(term, "other", func(inner context.Context) error {
			s.sever(t, "other")
			closes(t, "the loss", inner.Done())
			return nil
		})
	})
	if terms != 1 || !errors.Is(err, ErrLost) || len(client.core.mutexes) != 1 {
		t.Fatal(terms, err, client.core.mutexes)
	}
}

func TestASemaphoreIsOneThingToItsUser(t *testing.T) {
	client := start(t).client(t)
	patient, cancel := context.WithTimeout(background, 20*time.Second)
	defer cancel()
	gpus, err := client.NewSemaphore("gpu", 1, WithLabel("trainer"))
	must(t, err)
	permit, err := gpus.Acquire(background)
	must(t, err)
	defer permit.Release()
	go gpus.WithPermit(patient, func(context.Context, int) error { return nil })
	var use Permits
	eventually(t, "a waiter", func() bool { use, _ = client.Permits(patient, "gpu"); return len(use.Waiters) == 1 })
	if use.Total != 1 || len(use.Holders) != 1 || use.Holders[0].Slot != 0 || use.Holders[0].Label != "trainer" {
		t.Fatal(use)
	}
	locks, err := client.List(patient, "gpu*")
	if len(locks) < 2 || locks[0].Permits != 1 || locks[0].Holders != 1 || locks[1].PartOf != "gpu" {
		t.Fatal(locks, err)
	}
	if _, err := client.Evict(patient, "gpu"); !errors.Is(err, ErrInvalid) || !permit.Held() {
		t.Fatal(err)
	}
}

func TestAWatchDoesNotTakeSilenceForNobody(t *testing.T) {
	s := start(t)
	silent, err := net.Dial("unix", s.socket())
	must(t, err)
	defer silent.Close()
	fmt.Fprint(silent, "SUBSCRIBE boss\r\n")
	eventually(t, "the member", func() bool { return s.members(t, "boss") == 1 })
	watching, cancel := context.WithTimeout(background, 30*time.Second)
	defer cancel()
	var reports []error
	s.client(t).WatchLeader(watching, "boss", func(leader *Holder, err error) {
		if reports = append(reports, err); err == nil {
			cancel()
		}
		silent.Close()
	})
	if len(reports) != 2 || !errors.Is(reports[0], ErrUnclear) || reports[1] != nil {
		t.Fatal(reports)
	}
}

// After the process was stopped for longer than the session timeout, Held is false for one round trip, and then the
// hold goes on. A leader that returns because of that answer has not resigned, so Campaign has to start a new term. The
// test runs its own binary as the process that is stopped.
func TestALeaderThatHasStoppedAtADoubtCampaignsAgain(t *testing.T) {
	if os.Getenv("IS_THE_LEADER") == "" {
		leader := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		leader.Env = append(os.Environ(), "IS_THE_LEADER=yes", "GORACE=atexit_sleep_ms=0")
		if said, err := leader.CombinedOutput(); err != nil {
			t.Fatal(err, string(said))
		}
		return
	}
	s, terms := start(t), 0
	m := named(t, s.client(t), "boss", WithSessionTimeout(time.Second))
	must(t, m.Campaign(background, func(term context.Context) error {
		if terms++; terms == 1 {
			s.pause()
			must(t, exec.Command("sh", "-c", "kill -STOP $PPID; sleep 1.2; kill -CONT $PPID").Run())
			if m.Held() {
				t.Error("no doubt")
			}
			s.resume()
			eventually(t, "an answer", func() bool { return m.Held() || term.Err() != nil })
		}
		return nil
	}))
	if terms != 2 {
		t.Fatal(terms)
	}
}
