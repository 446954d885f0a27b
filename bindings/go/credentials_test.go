package portalock

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// startWithUsers starts a server. It skips the test if the server has no ACL rules for channels, as before Redis 6.2.
func startWithUsers(t *testing.T) *server {
	s := start(t)
	setting, err := s.command("CONFIG GET acl-pubsub-default")
	must(t, err)
	if setting == "" {
		t.Skip("the server has no rules for channels")
	}
	return s
}

func TestALockSurvivesAChangeOfUser(t *testing.T) {
	s := startWithUsers(t)
	run := func(words string) string {
		answer, err := s.command(words)
		must(t, err)
		return answer
	}
	isGone := func(user string) func() bool {
		return func() bool { return !strings.Contains(run("CLIENT LIST"), "user="+user) }
	}
	run("ACL SETUSER ann on >first ~* resetchannels &staging:* +@all")
	run("ACL SETUSER bob on >second ~* resetchannels &staging:* +@all")
	file := filepath.Join(t.TempDir(), "password")
	must(t, os.WriteFile(file, []byte("first\n"), 0o600))
	client, err := NewClient(s.url()+"?user=ann",
		WithPasswordFile(file), WithPrefix("staging:"), WithIdleTimeout(time.Millisecond))
	must(t, err)
	defer client.Close()
	mutex := named(t, client, "jobs")
	must(t, mutex.Lock(background))
	must(t, client.SetCredentials("bob", "second"))
	eventually(t, "the connection logs in again", isGone("ann"))
	run("ACL DELUSER ann")
	if count := s.members(t, "staging:jobs"); count != 1 {
		t.Fatal(count)
	}
	must(t, mutex.Unlock())
	eventually(t, "the idle connection closes", isGone("bob"))
}

func TestOnlyACampaignAfterALostTermWaitsForALatePassword(t *testing.T) {
	s := startWithUsers(t)
	run := func(words string) {
		_, err := s.command(words)
		must(t, err)
	}
	run("ACL SETUSER ann on >old ~* &* +@all")
	client, err := NewClient(s.url()+"?user=ann&pass=old", WithConnectTimeout(time.Minute))
	must(t, err)
	defer client.Close()
	office, terms := named(t, client, "office"), 0
	must(t, office.Campaign(background, func(term context.Context) error {
		if terms++; terms == 1 {
			run("ACL SETUSER ann resetpass >new")
			run("CLIENT KILL USER ann")
			closes(t, "the term", term.Done())
			time.AfterFunc(500*time.Millisecond, func() { client.SetCredentials("", "new") })
		}
		return nil
	}))
	run("ACL SETUSER ann resetpass >newer")
	run("CLIENT KILL USER ann")
	ctx, stop := context.WithTimeout(background, 10*time.Second)
	defer stop()
	if err := office.Lock(ctx); terms != 2 || !errors.Is(err, ErrAuth) || ctx.Err() != nil {
		t.Fatal(terms, err)
	}
}

// A program that renews its token on ErrAuth has to get that error, however many goroutines share the Mutex.
func TestAGoroutineThatHasWaitedForItsTurnGetsErrAuthAtOnce(t *testing.T) {
	client := startWithUsers(t).client(t, WithPoolSize(0), WithConnectTimeout(time.Hour))
	mutex := named(t, client, "ledger")
	must(t, mutex.Lock(background))
	ctx, stop := context.WithTimeout(background, 20*time.Second)
	defer stop()
	next := make(chan error)
	go func() { next <- mutex.Lock(ctx) }()
	eventually(t, "the next goroutine waits", func() bool { stats, _ := client.Stats(); return stats.Waiting == 1 })
	must(t, client.SetCredentials("ann", "expired"))
	must(t, mutex.Unlock())
	if err := <-next; !errors.Is(err, ErrAuth) || ctx.Err() != nil {
		t.Fatal(err)
	}
}
