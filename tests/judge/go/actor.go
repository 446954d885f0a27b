// This runs the judge's programs with the Go package. The arguments are the server's URL and the file with the programs.
// tests/programs/judge describes that file, and the history that this prints.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	portalock "github.com/portalock/portalock/bindings/go"
)

var start = time.Now()

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func ms(count int) time.Duration { return time.Duration(count) * time.Millisecond }

func statusOf(err error) string {
	switch {
	case err == nil:
		return "ok"
	case errors.Is(err, context.DeadlineExceeded):
		return "timeout"
	case errors.Is(err, context.Canceled):
		return "cancelled"
	case errors.Is(err, portalock.ErrLocked):
		return "locked"
	case errors.Is(err, portalock.ErrUnresponsive):
		return "unresponsive"
	case errors.Is(err, portalock.ErrLost):
		return "lost"
	case errors.Is(err, portalock.ErrClosed):
		return "closed"
	default:
		return err.Error()
	}
}

// step is one acquire, and then its hold.
type step struct {
	id, object, mode, wait, style, connection, end string
	pause, time, work                              int

	mutex      *portalock.Mutex
	hold       *portalock.Hold
	isReleased atomic.Bool
}

func (s *step) record(event string, value any) {
	fmt.Println(s.id, time.Since(start).Microseconds(), event, value)
}

func (s *step) acquire() bool {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	switch s.wait {
	case "cancel":
		defer time.AfterFunc(ms(s.time), cancel).Stop()
	case "wait":
		ctx, cancel = context.WithTimeout(ctx, ms(s.time))
		defer cancel()
	}
	s.record("asks", "")
	isHeld, err := s.call(ctx)
	if err == nil && !isHeld {
		err = portalock.ErrLocked
	}
	s.record("answer", statusOf(err))
	if err == nil {
		s.inspect()
	}
	return err == nil
}

func (s *step) call(ctx context.Context) (isHeld bool, err error) {
	lock, tryLock, acquire, tryAcquire := s.mutex.Lock, s.mutex.TryLock, s.mutex.Acquire, s.mutex.TryAcquire
	if s.mode == "read" {
		lock, tryLock, acquire, tryAcquire = s.mutex.RLock, s.mutex.TryRLock, s.mutex.RAcquire, s.mutex.TryRAcquire
	}
	switch {
	case s.style == "plain" && s.wait == "try":
		return tryLock(ctx)
	case s.style == "plain":
		return true, lock(ctx)
	case s.wait == "try":
		s.hold, err = tryAcquire(ctx)
	default:
		s.hold, err = acquire(ctx)
	}
	return s.hold != nil, err
}

func (s *step) recordToken() {
	token, _ := s.hold.FencingToken()
	s.record("token", token)
}

func (s *step) inspect() {
	if s.hold == nil {
		s.record("held", s.mutex.Held())
		return
	}
	s.recordToken()
	s.record("held", s.hold.Held())
}

func (s *step) lost() <-chan struct{} {
	if s.hold != nil {
		return s.hold.Lost()
	}
	return s.mutex.Lost()
}

func (s *step) cutConnection() {
	s.record("cuts", "")
	for s.mutex.Held() {
		time.Sleep(ms(2))
	}
	s.record("cut", "")
}

func (s *step) workAndRelease() {
	time.Sleep(ms(s.work))
	s.inspect()
	release := s.mutex.Unlock
	if s.hold != nil {
		release = s.hold.Release
	}
	if s.end == "close" {
		release = s.mutex.Close
	}
	s.record("releases", "")
	s.record("released", statusOf(release()))
	s.isReleased.Store(true)
}

func (s *step) useStaleHandle() {
	if s.hold != nil && s.isReleased.Load() {
		s.recordToken()
		s.record("again", statusOf(s.hold.Release()))
	}
}

type group struct{ sync.WaitGroup }

func (g *group) run(work func()) {
	g.Add(1)
	go func() {
		defer g.Done()
		work()
	}()
}

// watch stands in for a loss callback, which the Go package does not have. Close also closes the channel.
func (p *program) watch(lost <-chan struct{}) {
	<-lost
	if p.isClosing.Load() {
		return
	}
	p.threads[0][0].record("lost", "")
	if p.losses.Add(1) == 1 {
		close(p.callbackBegan)
	}
}

func (p *program) play(steps []*step) {
	var workers group
	var previous, outer *step
	for _, next := range steps {
		time.Sleep(ms(next.pause))
		if !next.acquire() {
			continue
		}
		if previous != nil {
			previous.useStaleHandle()
		}
		previous = next
		if next.object == "own" {
			go p.watch(next.lost())
		}
		if next.connection == "cut" {
			next.cutConnection()
		}
		switch next.end {
		case "hand":
			workers.run(next.workAndRelease)
		case "release":
			next.workAndRelease()
		case "nest":
			outer = next
		case "close":
			if next.connection == "cut" {
				<-p.callbackBegan
			}
			p.isClosing.Store(true)
			next.workAndRelease()
		}
	}
	if outer != nil {
		outer.workAndRelease()
	}
	workers.Wait()
}

type program struct {
	clients []*portalock.Client
	mutexes map[string]*portalock.Mutex
	threads [][]*step
	// kinds has the word that began each of the threads.
	kinds []string

	losses        atomic.Int32
	callbackBegan chan struct{}
	isClosing     atomic.Bool
}

func newProgram(url, line string) *program {
	var ownURL, name string
	var limit, grace int
	var failsWhenLocked, sharesConnection bool
	must(fmt.Sscan(line, &ownURL, &name, &limit, &grace, &failsWhenLocked, &sharesConnection))
	var clientOptions []portalock.ClientOption
	if sharesConnection {
		clientOptions = append(clientOptions, portalock.WithSharedConnection())
	}
	client, rivalClient := must(portalock.NewClient(ownURL, clientOptions...)), must(portalock.NewClient(url))
	options := []portalock.MutexOption{
		portalock.WithSessionTimeout(time.Minute), portalock.WithGrace(ms(grace)), portalock.WithFencing(),
	}
	rival := must(rivalClient.NewMutex(name, options...))
	options = append(options, portalock.WithHoldAtMost(ms(limit)))
	if failsWhenLocked {
		options = append(options, portalock.WithFailWhenLocked())
	}
	mutexes := map[string]*portalock.Mutex{"own": must(client.NewMutex(name, options...)), "rival": rival}
	return &program{clients: []*portalock.Client{client, rivalClient}, mutexes: mutexes, callbackBegan: make(chan struct{})}
}

func (p *program) addStep(line string) {
	s := &step{}
	must(fmt.Sscan(line, &s.id, &s.pause, &s.object, &s.mode, &s.wait, &s.time, &s.style, &s.connection, &s.work, &s.end))
	s.mutex = p.mutexes[s.object]
	last := len(p.threads) - 1
	p.threads[last] = append(p.threads[last], s)
}

func (p *program) run() {
	var running group
	last := len(p.threads) - 1
	for i := range p.threads[:last] {
		i := i
		running.run(func() {
			if p.kinds[i] == "callback" {
				<-p.callbackBegan
			}
			p.play(p.threads[i])
		})
	}
	running.Wait()
	p.play(p.threads[last])
}

func main() {
	var programs []*program
	var latest *program
	for _, line := range strings.Split(strings.TrimSpace(string(must(os.ReadFile(os.Args[2])))), "\n") {
		switch word, rest, _ := strings.Cut(line, " "); word {
		case "program":
			latest = newProgram(os.Args[1], rest)
			programs = append(programs, latest)
		case "step":
			latest.addStep(rest)
		default:
			latest.threads = append(latest.threads, nil)
			latest.kinds = append(latest.kinds, word)
		}
	}
	var running group
	for _, one := range programs {
		running.run(one.run)
	}
	running.Wait()
	fmt.Println("done")
	must(io.ReadAll(os.Stdin))
	for _, one := range programs {
		for _, client := range one.clients {
			client.Close()
		}
	}
}
