package portalock

import (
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
