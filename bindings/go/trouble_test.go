package portalock

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"regexp"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"
)

// WithLock releases the lock however its function ends, and whatever the function has done to the Mutex.
func TestTheFunctionOfWithLockMayDoAnything(t *testing.T) {
	s := start(t)
	client := s.client(t)
	mutex, other := named(t, client, "odd"), named(t, client, "odd")
	free := func(what string) {
		t.Helper()
		if mutex.Held() {
			t.Fatal("held after", what)
		}
		must(t, other.Lock(background))
		must(t, other.Unlock())
	}

	left := make(chan struct{})
	go func() {
		defer close(left)
		mutex.WithLock(background, func(context.Context) error {
			runtime.Goexit()
			return nil
		})
	}()
	closes(t, "the goroutine", left)
	free("Goexit")

	func() {
		defer func() { recover() }()
		mutex.WithLock(background, nil)
		t.Error("nothing was called")
	}()
	free("a call of nil")

	err := mutex.WithLock(background, func(context.Context) error { return mutex.Unlock() })
	if !errors.Is(err, ErrNotHeld) {
		t.Fatal(err)
	}
	free("Unlock within")

	ctx, cancel := context.WithTimeout(background, 50*time.Millisecond)
	defer cancel()
	err = mutex.WithLock(background, func(context.Context) error { return mutex.Lock(ctx) })
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Fatal("it is not reentrant:", err)
	}
	free("Lock within")

	err = mutex.WithLock(background, func(context.Context) error { return mutex.Close() })
	if !errors.Is(err, ErrClosed) {
		t.Fatal(err)
	}
	err = other.WithLock(background, func(context.Context) error { return client.Close() })
	if !errors.Is(err, ErrClosed) {
		t.Fatal(err)
	}
	eventually(t, "all have left", func() bool { return s.members(t, "odd") == 0 })
}

// With a context that has already ended, the client does not subscribe to the lock's channel, even if the lock is free.
func TestAnEndedContextPreventsTheAcquire(t *testing.T) {
	s := start(t)
	mutex := named(t, s.client(t), "before")
	ctx, cancel := context.WithCancel(background)
	cancel()
	for i := 0; i < 100; i++ {
		if err := mutex.Lock(ctx); !errors.Is(err, context.Canceled) {
			t.Fatal(err)
		}
		if got, err := mutex.TryRLock(ctx); got || !errors.Is(err, context.Canceled) {
			t.Fatal(got, err)
		}
	}
	if n := s.members(t, "before"); n != 0 {
		t.Fatal(n)
	}
}

// Several goroutines acquire the same Mutex again and again, and cancel at any moment.
func TestGoroutinesCanCancelOnASharedMutex(t *testing.T) {
	s := start(t)
	client := s.client(t)
	mutex := named(t, client, "shared")
	var group sync.WaitGroup
	counter := 0
	for i := 0; i < 6; i++ {
		i := i
		group.Add(1)
		go func() {
			defer group.Done()
			for round := 0; round < 50; round++ {
				ctx, cancel := context.WithCancel(background)
				timer := time.AfterFunc(time.Duration(i*round)*7*time.Microsecond, cancel)
				if err := mutex.Lock(ctx); err == nil {
					counter++
					if err = mutex.Unlock(); err != nil {
						t.Error(err)
					}
				} else if !errors.Is(err, context.Canceled) {
					t.Error(err)
				}
				timer.Stop()
				cancel()
			}
		}()
	}
	group.Wait()
	must(t, mutex.Lock(background))
	must(t, mutex.Unlock())
	eventually(t, "all have left", func() bool { return s.members(t, "shared") == 0 })
}

// The Go runtime and profilers send signals to threads. The signals interrupt system calls of the C library, and that
// must not make a lock fail.
func TestSignalsDoNotDisturbLocks(t *testing.T) {
	client := start(t).client(t)
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGUSR1)
	defer signal.Stop(signals)
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			select {
			case <-stop:
				return
			default:
				syscall.Kill(os.Getpid(), syscall.SIGUSR1)
				time.Sleep(20 * time.Microsecond)
			}
		}
	}()
	first, second := named(t, client, "signals"), named(t, client, "signals")
	var group sync.WaitGroup
	for _, mutex := range []*Mutex{first, second} {
		mutex := mutex
		group.Add(1)
		go func() {
			defer group.Done()
			for i := 0; i < 100; i++ {
				if err := mutex.WithLock(background, func(context.Context) error {
					return mutex.Verify(background)
				}); err != nil {
					t.Error(err)
				}
			}
		}()
	}
	group.Wait()
	close(stop)
	<-stopped
}

// A child process must not inherit a connection. Otherwise the lock would stay held after its holder's death.
func TestChildProcessesInheritNoConnection(t *testing.T) {
	mutex := named(t, start(t).client(t), "inherited")
	must(t, mutex.WithLock(background, func(context.Context) error {
		// On macOS, ls shows a socket as a line that begins with s. Ignore the exit status, because ls can fail on the
		// descriptors that it has opened itself.
		list, err := exec.Command("ls", "-l", "/dev/fd/").Output()
		if len(list) == 0 || regexp.MustCompile(`(?m)^s|socket:|eventfd`).Match(list) {
			t.Error(string(list), err)
		}
		return nil
	}))
}

// A client needs three descriptors: two for a pipe, and a duplicate of one of them.
func TestTheLimitOfOpenFilesIsNamedInTheError(t *testing.T) {
	s := start(t)
	var before syscall.Rlimit
	must(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &before))
	next, err := os.Open(os.DevNull)
	must(t, err)
	first := next.Fd()
	next.Close()
	refused := []error{}
	for more := uintptr(0); more < 100; more++ {
		limit := before
		limit.Cur = uint64(first + more)
		must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit))
		client, err := NewClient(s.url())
		must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &before))
		if err == nil {
			client.Close()
			break
		}
		refused = append(refused, err)
		var e *Error
		words := fmt.Sprintf("this process may open no more files (limit %d)", limit.Cur)
		if !errors.As(err, &e) || e.Status != StatusTooManyFiles || e.Message != words || !e.Retryable {
			t.Errorf("with %d more: %#v", more, err)
		}
	}
	if len(refused) < 3 {
		t.Fatal(refused)
	}
}
