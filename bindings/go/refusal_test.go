package portalock

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"
)

func hastyOptions() []MutexOption {
	return append([]MutexOption{WithFailWhenLocked()}, enduring...)
}

func awaitWaitingReaders(t *testing.T, m *Mutex, count int) {
	t.Helper()
	eventually(t, "the readers wait", func() bool {
		m.core.mu.Lock()
		defer m.core.mu.Unlock()
		return m.core.waitingReaders == count
	})
}

func TestGoroutinesAreRefusedOnlyIfOneOfThemWrites(t *testing.T) {
	m := named(t, start(t).client(t), "schema", hastyOptions()...)
	for _, write := range []func(context.Context) (*Hold, error){m.Acquire, m.TryAcquire} {
		writer := acquired(t, write)
		expectError(t, m.RLock(background), ErrLocked)
		expectError(t, m.Lock(background), ErrLocked)
		must(t, writer.Release())

		reader := acquired(t, m.RAcquire)
		expectError(t, m.Lock(background), ErrLocked)
		if held, err := m.TryRLock(background); held || err != nil {
			t.Fatal(held, err)
		}
		next := make(chan error)
		go func() { next <- m.RLock(background) }()
		awaitWaitingReaders(t, m, 1)
		must(t, reader.Release())
		expectError(t, m.Lock(background), ErrLocked)
		must(t, <-next)
		must(t, m.Unlock())
	}
}

// This decides between two programs. In one, goroutines read through one Mutex, and must not refuse each other. In
// the other, a goroutine reads again inside its own read, and so waits for itself unless it uses a second Mutex.
func TestAHastyReaderWaitsOnlyForAReaderOfItsOwnMutex(t *testing.T) {
	client := start(t).client(t)
	outer := named(t, client, "schema", hastyOptions()...)
	reader := acquired(t, outer.RAcquire)
	next := make(chan error)
	go func() { next <- outer.RLock(background) }()
	awaitWaitingReaders(t, outer, 1)
	must(t, named(t, client, "schema", hastyOptions()...).RLock(background))
	must(t, reader.Release())
	must(t, <-next)
}

func TestSetsThatOnlyReadDoNotRefuseEachOther(t *testing.T) {
	set, err := start(t).client(t).NewLockSet([]SetEntry{{"a", ModeShared}, {"b", ModeShared}}, hastyOptions()...)
	must(t, err)
	defer set.Close()
	first := acquired(t, set.Acquire)
	next := make(chan error)
	go func() { next <- set.Lock(background) }()
	awaitWaitingReaders(t, set, 1)
	must(t, first.Release())
	must(t, <-next)
}

func TestAReaderThatHasGivenUpRefusesNoWriter(t *testing.T) {
	m := named(t, start(t).client(t), "schema", hastyOptions()...)
	reader := acquired(t, m.RAcquire)
	ctx, cancel := context.WithCancel(background)
	next := make(chan error)
	go func() { next <- m.RLock(ctx) }()
	awaitWaitingReaders(t, m, 1)
	cancel()
	expectError(t, <-next, context.Canceled)
	must(t, reader.Release())
	must(t, m.Lock(background))
	must(t, m.Close())
	expectError(t, m.RLock(background), ErrClosed)
}

// The writer releases the lock only after all readers have returned. So a reader that wrongly waits for the writer runs
// into its deadline, and fails the test.
func TestAReaderNeverWaitsForAWriterThatComesAtTheSameMoment(t *testing.T) {
	m := named(t, start(t).client(t), "schema", hastyOptions()...)
	for round := 0; round < 300; round++ {
		ctx, cancel := context.WithTimeout(background, time.Minute)
		var readers sync.WaitGroup
		for i := 0; i < 3; i++ {
			readers.Add(1)
			go func() {
				defer readers.Done()
				err := m.WithRLock(ctx, func(context.Context) error { return nil })
				if err != nil && !errors.Is(err, ErrLocked) {
					t.Error(err)
				}
			}()
		}
		time.Sleep(time.Duration(round%10) * 20 * time.Microsecond) // Vary whether a reader or the writer is first.
		writer, err := m.Acquire(ctx)
		readers.Wait()
		cancel()
		if !errors.Is(err, ErrLocked) {
			must(t, err)
			must(t, writer.Release())
		}
	}
}

func TestANestedReaderIsRefusedAndDoesNotWaitForItself(t *testing.T) {
	m := named(t, start(t).client(t), "schema", hastyOptions()...)
	must(t, m.WithRLock(background, func(ctx context.Context) error {
		expectError(t, m.RLock(ctx), ErrLocked)
		return nil
	}))
}
