package portalock

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

// logged collects the log lines about one lock. It returns a function that waits for a line with the given words, and
// returns the first such line.
func logged(t *testing.T, level LogLevel, name string) func(words string) LogLine {
	var mu sync.Mutex
	var lines []LogLine
	SetLogHandler(level, func(line LogLine) {
		mu.Lock()
		defer mu.Unlock()
		if len(line.Fields) > 0 && line.Fields[0] == (LogField{"channel", name}) {
			lines = append(lines, line)
		}
	})
	t.Cleanup(func() { SetLogHandler(LogOff, nil) })
	return func(words string) (found LogLine) {
		eventually(t, words, func() bool {
			mu.Lock()
			defer mu.Unlock()
			for _, found = range lines {
				if strings.Contains(found.String(), words) {
					return true
				}
			}
			return false
		})
		return found
	}
}

func TestACandidateWithoutAServerSaysSo(t *testing.T) {
	s, find := start(t), logged(t, LogInfo, "the boss")
	s.kill()
	mutex, ended := named(t, s.client(t), "the boss"), make(chan error)
	go func() { ended <- mutex.Campaign(background, func(context.Context) error { return nil }) }()
	if line := find("keeps trying"); line.Level != LogWarn || !strings.Contains(line.String(), `channel="the boss"`) {
		t.Fatal(line.Level, line)
	}
	must(t, s.run())
	must(t, <-ended)
	line := find("waited_ms=")
	if _, isNumber := line.Fields[len(line.Fields)-1].Value.(int64); line.Message != "acquired" || !isNumber {
		t.Fatal(line.Message, line.Fields)
	}
}

func TestAHandlerThatBlocksDelaysNoLock(t *testing.T) {
	s, free := start(t), make(chan struct{})
	SetLogHandler(LogDebug, func(LogLine) { <-free })
	defer SetLogHandler(LogOff, nil)
	defer close(free)
	client := s.client(t)
	mutex := named(t, client, "blocked")
	must(t, mutex.Lock(background))
	s.sever(t, "blocked")
	closes(t, "the loss", mutex.Lost())
	must(t, client.Close())
}

// The test starts its own binary again as a child process, which sets no log handler, and reads the child's standard
// error.
func TestWithoutAHandlerWarningsGoToStandardErrorOnce(t *testing.T) {
	if socket := os.Getenv("MISSING_SOCKET"); socket != "" {
		client, err := NewClient("unix://" + socket)
		must(t, err)
		defer client.Close()
		for _, name := range []string{"a", "b"} {
			if client.WithLock(background, name, nil, WithTimeout(100*time.Millisecond)) == nil {
				t.Fatal("no error")
			}
		}
		return
	}
	for setting, wanted := range map[string][2]int{"": {1, 0}, "off": {0, 0}, "warn": {2, 0}, "debug": {2, 2}} {
		program := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		program.Env = append(os.Environ(), "PORTALOCK_LOG="+setting, "MISSING_SOCKET="+filepath.Join(t.TempDir(), "s"),
			"GORACE=atexit_sleep_ms=0")
		var said strings.Builder
		program.Stderr = &said
		must(t, program.Run())
		count := func(words string) int { return strings.Count(said.String(), words) }
		if got := [2]int{count("portalock: warn: "), count("state=failed")}; got != wanted {
			t.Errorf("with %q: %v\n%s", setting, got, &said)
		}
	}
}
