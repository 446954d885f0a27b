package portalock

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// standardErrorOf runs program in a process of its own, because each warning comes only once per process. It returns
// what that process wrote to standard error. setting is its PORTALOCK_LOG.
func standardErrorOf(t *testing.T, setting string, program func()) string {
	if os.Getenv("IS_CHILD") != "" {
		program()
		eventually(t, "the warnings", func() bool { return logging.ownWarnings.Load() == 0 })
		t.SkipNow()
	}
	child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), "IS_CHILD=1", "PORTALOCK_LOG="+setting, "GORACE=atexit_sleep_ms=0")
	var said strings.Builder
	child.Stderr = &said
	if report, err := child.Output(); err != nil {
		t.Fatalf("%v: %s%s", err, report, &said)
	}
	return said.String()
}

var clientDurations = map[string]func(time.Duration) ClientOption{
	"WithConnectTimeout": WithConnectTimeout, "WithIdleTimeout": WithIdleTimeout, "WithKeepalive": WithKeepalive,
}

var mutexDurations = map[string]func(time.Duration) MutexOption{
	"WithTimeout": WithTimeout, "WithCheckInterval": WithCheckInterval, "WithSessionTimeout": WithSessionTimeout,
	"WithGrace": WithGrace, "WithUnavailableTimeout": WithUnavailableTimeout,
	"WithHealthCheckInterval": WithHealthCheckInterval, "WithHoldAtLeast": WithHoldAtLeast,
	"WithHoldAtMost": WithHoldAtMost, "WithFencingExpiry": WithFencingExpiry,
}

// useEachOption passes the duration to each option that takes one. Some options refuse it, which does not matter here.
func useEachOption(t *testing.T, d time.Duration) {
	client, err := NewClient("memory://durations")
	must(t, err)
	defer client.Close()
	for _, option := range clientDurations {
		if other, err := NewClient("memory://durations", option(d)); err == nil {
			other.Close()
		}
	}
	for _, option := range mutexDurations {
		if mutex, err := client.NewMutex("a", option(d)); err == nil {
			mutex.Close()
		}
	}
}

func TestEachOptionWarnsOnceOfANumberWithoutAUnit(t *testing.T) {
	// With a level in PORTALOCK_LOG, the log itself does not drop repeated lines.
	for _, setting := range []string{"", "warn"} {
		said := standardErrorOf(t, setting, func() {
			useEachOption(t, 3600)
			useEachOption(t, 3600)
		})
		expect := func(option string) {
			if count := strings.Count(said, "warn: "+option+" was given 3.6µs"); count != 1 {
				t.Errorf("%d warnings for %s with %q:\n%s", count, option, setting, said)
			}
		}
		for option := range clientDurations {
			expect(option)
		}
		for option := range mutexDurations {
			expect(option)
		}
	}
}

func TestADurationThatMayBeIntendedGetsNoWarning(t *testing.T) {
	said := standardErrorOf(t, "warn", func() {
		for _, d := range []time.Duration{-1, 0, time.Millisecond, time.Hour} {
			useEachOption(t, d)
		}
	})
	if strings.Contains(said, "was given") {
		t.Fatal(said)
	}
}

func TestOnlyATimeoutMayBeSlightlyBelowAMillisecond(t *testing.T) {
	said := standardErrorOf(t, "", func() {
		useEachOption(t, 100*time.Microsecond)
		useEachOption(t, time.Millisecond-1)
	})
	others := len(clientDurations) + len(mutexDurations) - 1
	if strings.Contains(said, "WithTimeout") || strings.Count(said, "was given 100µs") != others {
		t.Fatal(said)
	}
}

// A program that runs one job exits right after Close.
func TestAJobWithATinyDurationRunsAndCloseWaitsForTheWarning(t *testing.T) {
	standardErrorOf(t, "", func() {
		var handled atomic.Bool
		SetLogHandler(LogWarn, func(LogLine) {
			time.Sleep(logPatience / 5)
			handled.Store(true)
		})
		client, err := NewClient("memory://durations")
		must(t, err)
		job := func(context.Context) error { return nil }
		must(t, client.WithLock(background, "invoices", job, WithHoldAtLeast(3600)))
		begun := time.Now()
		must(t, client.Close())
		if !handled.Load() && time.Since(begun) < logPatience {
			t.Fatal("Close has returned before the handler")
		}
	})
}
