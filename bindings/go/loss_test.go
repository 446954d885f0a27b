package portalock

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"
)

func TestALostLockIsReported(t *testing.T) {
	s := start(t)
	client := s.client(t)
	mutex, waiter := named(t, client, "lost"), named(t, client, "lost")
	must(t, mutex.Lock(background))
	lost := mutex.Lost()
	if n := s.sever(t, "lost"); n != 1 {
		t.Fatal(n)
	}
	closes(t, "the loss", lost)
	closes(t, "the loss, asked for late", mutex.Lost())
	if _, held := mutex.VerifiedAge(); held || mutex.Held() {
		t.Fatal("still held")
	}
	if err := mutex.Verify(background); !errors.Is(err, ErrLost) {
		t.Fatal(err)
	}
	// Another Mutex can get the lost lock, although the former holder has not called Unlock yet.
	must(t, waiter.Lock(background))
	must(t, waiter.Unlock())
	var e *Error
	if err := mutex.Unlock(); !errors.Is(err, ErrLost) || !errors.As(err, &e) || e.Message == "" {
		t.Fatal(err)
	}
	if err := mutex.Unlock(); !errors.Is(err, ErrNotHeld) {
		t.Fatal(err)
	}
	must(t, mutex.Lock(background))
	select {
	case <-mutex.Lost():
		t.Fatal("lost again")
	case <-time.After(50 * time.Millisecond):
	}
	must(t, mutex.Unlock())
}

func TestALossEndsTheContextOfWithLock(t *testing.T) {
	s := start(t)
	mutex := named(t, s.client(t), "with")
	mine := errors.New("mine")
	err := mutex.WithLock(background, func(ctx context.Context) error {
		child, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		if Cause(ctx) != nil || ctx.Err() != nil {
			t.Error("ended before the loss")
		}
		s.sever(t, "with")
		closes(t, "the context", child.Done())
		if !errors.Is(Cause(ctx), ErrLost) || !errors.Is(Cause(child), ErrLost) {
			t.Error(Cause(ctx), Cause(child))
		}
		if ctx.Err() != context.Canceled {
			t.Error(ctx.Err())
		}
		return mine
	})
	if !errors.Is(err, ErrLost) || !errors.Is(err, mine) {
		t.Fatal(err)
	}
	err = mutex.WithLock(background, func(context.Context) error {
		s.sever(t, "with")
		closes(t, "the loss", mutex.Lost())
		return nil
	})
	if !errors.Is(err, ErrLost) {
		t.Fatal(err)
	}
}

func TestAHoldIsCertainForItsSessionTimeout(t *testing.T) {
	client := start(t).client(t)
	mutex := named(t, client, "certain", WithSessionTimeout(time.Minute), WithGrace(2*time.Second))
	if left, held := mutex.CertainFor(); held || left != 0 {
		t.Error(left, held)
	}
	usual := named(t, client, "usual")
	for each, announced := range map[*Mutex]time.Duration{mutex: 62 * time.Second, usual: 4500 * time.Millisecond} {
		must(t, each.Lock(background))
		holders, err := each.Holders(background)
		if err != nil || holders[0].ReapAfter != announced {
			t.Error(holders, err)
		}
	}
	if left, held := mutex.CertainFor(); !held || left < 30*time.Second || left >= time.Minute {
		t.Error(left, held)
	}
}

// doubtful returns a held Mutex whose server has stopped answering. The last confirmation of the lock is so old that
// Unlock has to wait for the server.
func doubtful(t *testing.T, s *server, options ...MutexOption) *Mutex {
	client := s.client(t, WithConnectTimeout(time.Hour))
	mutex := named(t, client, "doubtful", append(options, WithUnavailableTimeout(100*time.Millisecond))...)
	must(t, mutex.Lock(background))
	time.Sleep(100 * time.Millisecond)
	s.pause()
	t.Cleanup(s.resume)
	return mutex
}

func TestUnlockReportsALossIfTheServerDoesNotConfirm(t *testing.T) {
	mutex := doubtful(t, start(t), WithSessionTimeout(4*time.Second))
	begun := time.Now()
	unlocked := make(chan error, 1)
	go func() { unlocked <- mutex.Unlock() }()
	time.Sleep(100 * time.Millisecond)
	// While that Unlock waits for the server, calls from other goroutines return at once.
	if mutex.Held() || mutex.Lost() != nil {
		t.Error("held while it is unlocked")
	}
	if err := mutex.Unlock(); !errors.Is(err, ErrNotHeld) {
		t.Error(err)
	}
	select {
	case err := <-unlocked:
		t.Fatal("the other calls have waited for the Unlock:", err)
	case <-time.After(100 * time.Millisecond):
	}
	if err := <-unlocked; !errors.Is(err, ErrLost) {
		t.Fatal(err)
	}
	if took := time.Since(begun); took < time.Second {
		t.Fatal(took)
	}
}

func TestWithLockReportsALossIfTheServerDoesNotConfirm(t *testing.T) {
	s := start(t)
	mutex := named(t, s.client(t), "doubtful", WithUnavailableTimeout(100*time.Millisecond))
	err := mutex.WithLock(background, func(context.Context) error {
		time.Sleep(100 * time.Millisecond)
		s.pause()
		return nil
	})
	s.resume()
	if !errors.Is(err, ErrLost) {
		t.Fatal(err)
	}
	must(t, mutex.WithLock(background, func(context.Context) error {
		time.Sleep(100 * time.Millisecond)
		return nil
	}))
}

func TestCloseDoesNotWaitForTheServer(t *testing.T) {
	mutex := doubtful(t, start(t), WithSessionTimeout(time.Hour))
	begun := time.Now()
	must(t, mutex.Close())
	if took := time.Since(begun); took > atMost(500*time.Millisecond) {
		t.Fatal(took)
	}
}

func TestWithLockReleasesTheLockHoweverTheFunctionEnds(t *testing.T) {
	s := start(t)
	mutex := named(t, s.client(t), "left")
	mine := errors.New("mine")
	var inner context.Context
	err := mutex.WithRLock(background, func(ctx context.Context) error {
		inner = ctx
		return mine
	})
	if err != mine || mutex.Held() {
		t.Fatal(err)
	}
	if Cause(inner) != context.Canceled {
		t.Fatal(Cause(inner))
	}
	ctx, cancel := context.WithCancel(background)
	must(t, mutex.WithLock(ctx, func(ctx context.Context) error {
		cancel()
		<-ctx.Done()
		if Cause(ctx) != context.Canceled {
			t.Error(Cause(ctx))
		}
		return nil
	}))
	func() {
		defer func() {
			if recover() != "panic" {
				t.Error("another panic")
			}
		}()
		mutex.WithLock(background, func(context.Context) error { panic("panic") })
	}()
	if mutex.Held() {
		t.Fatal("held after a panic")
	}
	if got, err := named(t, mutex.client, "left").TryLock(background); !got || err != nil {
		t.Fatal(got, err)
	}
}

func TestARestartOfTheServerEndsAllLocks(t *testing.T) {
	s := start(t)
	client := s.client(t)
	var mutexes []*Mutex
	for _, name := range []string{"a", "b", "c", "d"} {
		mutex := named(t, client, name)
		must(t, mutex.Lock(background))
		mutexes = append(mutexes, mutex)
	}
	s.kill()
	for _, mutex := range mutexes {
		closes(t, "the loss", mutex.Lost())
	}
	waited := make(chan error, 1)
	go func() {
		if err := mutexes[0].Unlock(); !errors.Is(err, ErrLost) {
			t.Error(err)
		}
		waited <- mutexes[0].Lock(background)
	}()
	time.Sleep(50 * time.Millisecond)
	must(t, s.run())
	must(t, <-waited)
}

// The test kills the connections of the locks every 2 ms. If that hits an acquire, Lock has to try again. If it hits a
// holder, Unlock has to report the loss.
func TestNoLossIsMissed(t *testing.T) {
	s := start(t)
	client := s.client(t)
	stop := make(chan struct{})
	killed := make(chan struct{})
	go func() {
		defer close(killed)
		for {
			select {
			case <-stop:
				return
			case <-time.After(2 * time.Millisecond):
				if _, err := s.command("CLIENT KILL TYPE pubsub"); err != nil {
					t.Error(err)
				}
			}
		}
	}()
	ended, losses := make(chan error, 4), make(chan int, 4)
	for i := 0; i < 4; i++ {
		mutex := named(t, client, fmt.Sprint("killed-", i%2))
		go func() {
			lost, err := lockAgainAndAgain(mutex)
			losses <- lost
			ended <- err
		}()
	}
	lost := 0
	for i := 0; i < 4; i++ {
		lost += <-losses
		must(t, <-ended)
	}
	close(stop)
	<-killed
	if lost == 0 {
		t.Error("no lock was lost")
	}
}

func lockAgainAndAgain(mutex *Mutex) (lost int, err error) {
	for end := time.Now().Add(time.Second); time.Now().Before(end); {
		ctx, cancel := context.WithTimeout(background, 10*time.Second)
		err := mutex.Lock(ctx)
		cancel()
		if err != nil {
			return lost, err
		}
		time.Sleep(500 * time.Microsecond)
		if err = mutex.Unlock(); errors.Is(err, ErrLost) {
			lost++
		} else if err != nil {
			return lost, err
		}
	}
	return lost, nil
}

func TestALossIsTheCauseEvenIfTheFunctionReturnsAtOnce(t *testing.T) {
	s := start(t)
	client := s.client(t)
	for round := 0; round < 20; round++ {
		var inner context.Context
		severed := make(chan struct{})
		err := client.WithLock(background, "quick", func(ctx context.Context) error {
			inner = ctx
			go func() {
				defer close(severed)
				s.sever(t, "quick")
			}()
			closes(t, "the loss", HoldOf(ctx).Lost())
			return nil
		})
		closes(t, "the kill", severed)
		if !errors.Is(err, ErrLost) || !errors.Is(Cause(inner), ErrLost) {
			t.Fatal(err, Cause(inner))
		}
	}
}

func TestWithLockLeavesTheHoldAfterItsLossAlone(t *testing.T) {
	s := start(t)
	mutex := named(t, s.client(t), "own")
	err := mutex.WithLock(background, func(ctx context.Context) error {
		s.sever(t, "own")
		closes(t, "the loss", ctx.Done())
		if err := mutex.Unlock(); !errors.Is(err, ErrLost) {
			t.Error(err)
		}
		next := make(chan error)
		go func() { next <- mutex.Lock(background) }()
		return <-next
	})
	if !errors.Is(err, ErrLost) {
		t.Fatal(err)
	}
	must(t, mutex.Verify(background))
	must(t, mutex.Unlock())
}

func TestWithLockKeepsOthersOutAfterARestart(t *testing.T) {
	t.Parallel()
	s := start(t)
	var rival *Mutex
	err := s.client(t).WithLock(background, "covered", func(ctx context.Context) error {
		s.kill()
		must(t, s.run())
		closes(t, "the context", ctx.Done())
		eventually(t, "the cover", func() bool { return s.members(t, "covered") == 1 })
		rival = named(t, s.client(t), "covered")
		if got, err := rival.TryLock(background); got || err != nil {
			t.Error(got, err)
		}
		return nil
	})
	if !errors.Is(err, ErrLost) {
		t.Fatal(err)
	}
	must(t, rival.Lock(background))
}
