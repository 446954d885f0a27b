package portalock

import (
	"context"
	"errors"
	"testing"
	"time"
)

func TestOneOfTwoReleasesOfAPermitSucceeds(t *testing.T) {
	semaphore, err := start(t).client(t).NewSemaphore("gpu", 1, enduring...)
	must(t, err)
	for round := 0; round < 200; round++ {
		permit, err := semaphore.Acquire(background)
		must(t, err)
		other := make(chan error)
		go func() { other <- permit.Release() }()
		first, second := permit.Release(), <-other
		if first != nil {
			first, second = second, first
		}
		if first != nil || !errors.Is(second, ErrClosed) {
			t.Fatal(first, second)
		}
	}
}

// stallRelease begins the release of a Hold, and blocks it for 100 ms just before it reaches the library. The test
// fails if the Mutex is closed in that time. The channel gets the result of the release.
func stallRelease(t *testing.T, hold *Hold) <-chan error {
	core := hold.mutex.core
	core.releaseMu.Lock()
	result := make(chan error, 1)
	go func() { result <- hold.Release() }()
	eventually(t, "the release begins", func() bool { return !hold.Held() })
	go func() {
		defer core.releaseMu.Unlock()
		select {
		case <-core.shut:
			t.Error("the Mutex was closed under a release")
		case <-time.After(100 * time.Millisecond):
		}
	}()
	return result
}

func TestASecondReleaseDoesNotCloseTheMutexUnderTheFirst(t *testing.T) {
	semaphore, err := start(t).client(t).NewSemaphore("gpu", 1, enduring...)
	must(t, err)
	hold := acquired(t, semaphore.AcquireHold)
	first := stallRelease(t, hold)
	expectError(t, hold.Release(), ErrClosed)
	must(t, <-first)

	err = semaphore.WithPermit(background, func(ctx context.Context, _ int) error {
		first = stallRelease(t, HoldOf(ctx))
		return nil
	})
	expectError(t, err, ErrNotHeld)
	must(t, <-first)
}
