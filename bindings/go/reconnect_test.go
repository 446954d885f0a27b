package portalock

import (
	"errors"
	"testing"
	"time"
)

func TestAHoldWithReconnectOutlivesItsConnection(t *testing.T) {
	s := start(t)
	client := s.client(t)
	mutex := named(t, client, "kept", WithReconnect(), WithSessionTimeout(2*time.Second), WithGrace(0),
		WithFencingClock(), WithFencingExpiry(time.Hour))
	must(t, mutex.Lock(background))
	token, err := mutex.FencingToken()
	must(t, err)
	s.sever(t, "kept")
	eventually(t, "the holder is back", func() bool {
		stats, _ := client.Stats()
		return stats.Returns == 1
	})
	if after, err := mutex.FencingToken(); err != nil || after != token || token < 1<<50 {
		t.Fatal(token, after, err)
	}
	must(t, mutex.Unlock())
	if _, err := client.NewMutex("kept", WithFencingExpiry(time.Hour)); !errors.Is(err, ErrInvalid) {
		t.Fatal(err)
	}
}
