package portalock

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"
)

func awaitStalled(t *testing.T, client *Client, count uint64) {
	t.Helper()
	eventually(t, "the number of stalled acquires", func() bool {
		stats, err := client.Stats()
		return err == nil && stats.Stalled == count
	})
}

func TestAllCallersOfAMutexGetTheErrorOfAnOutage(t *testing.T) {
	for want, disturb := range map[error]func(*server){ErrRefused: (*server).kill, ErrUnresponsive: (*server).pause} {
		s := start(t)
		mutex := named(t, s.client(t), "job", WithTimeout(time.Second))
		disturb(s)
		together(t, 20, func(int) error { return mutex.Lock(background) })(want)
	}
}

func TestAStandbyShowsAnOutageUntilItIsOver(t *testing.T) {
	s := start(t)
	must(t, named(t, s.client(t), "office", WithSessionTimeout(time.Minute)).Lock(background))
	client := s.client(t)
	standby := named(t, client, "office")
	// Renaming the socket keeps new connections out, while the server runs on and the holder stays connected.
	hidden := s.socket() + "-hidden"
	must(t, os.Rename(s.socket(), hidden))
	exports, err := client.NewSemaphore("export", 4)
	must(t, err)
	go standby.Lock(background)
	go exports.WithPermit(background, func(context.Context, int) error { return nil })
	awaitStalled(t, client, 2)
	if _, err := standby.TryLock(background); err == nil {
		t.Fatal("an outage counts as busy")
	}
	must(t, os.Rename(hidden, s.socket()))
	awaitStalled(t, client, 0)
	if held, err := standby.TryLock(background); held || err != nil {
		t.Fatal(held, err)
	}
	eventually(t, "the permit", func() bool { stats, _ := client.Stats(); return stats.Waiting == 1 })
	s.kill()
	awaitStalled(t, client, 1)
}

// hookedContext calls hook whenever a call checks whether it was cancelled.
type hookedContext struct {
	context.Context
	hook func()
}

func (c hookedContext) Err() error {
	c.hook()
	return c.Context.Err()
}

func TestAReaderThatGivesUpIsToldOfAnOutageThatHasJustEnded(t *testing.T) {
	s := start(t)
	mutex := named(t, s.client(t), "report", WithFailWhenLocked(), WithSessionTimeout(time.Minute))
	s.pause()
	firstReader := together(t, 1, func(int) error { return mutex.RLock(background) })
	eventually(t, "the outage", func() bool { return mutex.core.outage() != nil })
	// The second reader first checks its context after it has seen the outage, and before it chooses its error.
	endOutage := func() {
		s.resume()
		eventually(t, "the end of the outage", func() bool { return mutex.core.outage() == nil })
	}
	if err := mutex.RLock(hookedContext{background, endOutage}); !errors.Is(err, ErrUnresponsive) {
		t.Fatal(err)
	}
	firstReader(nil)
}
