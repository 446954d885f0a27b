package portalock

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime/pprof"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// relay is a proxy in front of a server. It can stall some of a client's connections while others work, as happens when
// one node of a cluster hangs.
type relay struct {
	server
	mu sync.Mutex
	// Each new connection gets the present valve. While a valve is locked, its connections get no replies.
	valve *sync.RWMutex
	// delay is how long the relay holds back the replies on a new connection, in nanoseconds.
	delay    atomic.Int64
	accepted atomic.Int64
}

type valveWriter struct {
	io.Writer
	valve *sync.RWMutex
}

func (w valveWriter) Write(data []byte) (int, error) {
	w.valve.RLock()
	defer w.valve.RUnlock()
	return w.Writer.Write(data)
}

func (s *server) relay(t *testing.T) *relay {
	r := &relay{server: server{dir: filepath.Join(s.dir, "r")}, valve: new(sync.RWMutex)}
	must(t, os.Mkdir(r.dir, 0o700))
	listener, err := net.Listen("unix", r.socket())
	must(t, err)
	t.Cleanup(func() { listener.Close() })
	go func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			r.accepted.Add(1)
			far, err := net.Dial("unix", s.socket())
			if err != nil {
				near.Close()
				continue
			}
			r.mu.Lock()
			replies := valveWriter{near, r.valve}
			r.mu.Unlock()
			go func() { io.Copy(far, near); far.Close() }()
			go func() { time.Sleep(time.Duration(r.delay.Load())); io.Copy(replies, far); near.Close() }()
		}
	}()
	return r
}

// stall holds back the replies on the present connections. Later connections work.
func (r *relay) stall(t *testing.T) (resume func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	valve := r.valve
	valve.Lock()
	r.valve = new(sync.RWMutex)
	var once sync.Once
	resume = func() { once.Do(valve.Unlock) }
	t.Cleanup(resume)
	return resume
}

// A lock with these options survives any stall in a test. If the server has not confirmed such a lock for the time
// untilDoubt, its release waits for the server's confirmation.
var enduring = []MutexOption{WithSessionTimeout(time.Hour), WithHealthCheckInterval(time.Hour)}

const untilDoubt = 600 * time.Millisecond

func within(t *testing.T, limit time.Duration) context.Context {
	ctx, stop := context.WithTimeout(background, limit)
	t.Cleanup(stop)
	return ctx
}

// begin starts call in a goroutine. expect waits for the call to return, and checks that its error is want.
func begin(t *testing.T, call func() error) (expect func(want error)) {
	return together(t, 1, func(int) error { return call() })
}

func awaitVerifying(t *testing.T, mutex *Mutex) {
	eventually(t, "the verify begins", func() bool {
		mutex.core.mu.Lock()
		defer mutex.core.mu.Unlock()
		return mutex.core.verification != nil && !mutex.core.verification.ended
	})
}

func (p *queryPool) callers() (count int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, queue := range p.topics {
		count += queue.callers
	}
	return count
}

func TestVerifyAndUnlockDoNotWaitForTheStalledConnectionsOfOtherLocks(t *testing.T) {
	const each = 30
	s := start(t)
	r := s.relay(t)
	// With this pool size, each lock has its own connection.
	client, ctx := r.client(t, WithConnectTimeout(time.Hour), WithPoolSize(2*each+1)), within(t, time.Hour)
	stalled := lockMany(t, client, 2*each, enduring...)
	resume := r.stall(t)
	healthy := named(t, client, "healthy", enduring...)
	must(t, healthy.Lock(background))
	time.Sleep(untilDoubt)
	verifies := together(t, 10*each, func(i int) error { return stalled[i%each].Verify(ctx) })
	releases := together(t, each, func(i int) error { return stalled[each+i].Unlock() })
	for i := 0; i < each; i++ {
		awaitVerifying(t, stalled[i])
		eventually(t, "the release begins", func() bool { return s.members(t, stalled[each+i].Name()) == 0 })
	}
	together(t, 100, func(int) error { return healthy.Verify(ctx) })(nil)
	time.Sleep(untilDoubt)
	begin(t, healthy.Unlock)(nil)
	resume()
	verifies(nil)
	releases(nil)
}

func TestVerifyDoesNotTrustAnAnswerFromBeforeItsCall(t *testing.T) {
	s := start(t)
	client := s.client(t)
	mutex := lockMany(t, client, 1, enduring...)[0]
	time.Sleep(untilDoubt)
	client.core.mu.Lock() // No event can be delivered while this mutex is locked.
	asked := time.Now()
	early := begin(t, func() error { return mutex.Verify(within(t, time.Hour)) })
	eventually(t, "the server answers", func() bool {
		age, _ := mutex.VerifiedAge()
		return age < time.Since(asked)+untilDoubt/2
	})
	s.pause()
	time.Sleep(100 * time.Millisecond)
	late := together(t, 10, func(int) error { return mutex.Verify(within(t, time.Second)) })
	time.Sleep(100 * time.Millisecond)
	client.core.mu.Unlock()
	early(nil)
	late(context.DeadlineExceeded)
}

func TestEachCallerOfVerifyKeepsItsOwnTime(t *testing.T) {
	s := start(t)
	mutex := lockMany(t, s.client(t, WithConnectTimeout(time.Hour)), 1, enduring...)[0]
	s.pause()
	time.Sleep(100 * time.Millisecond)
	hasty := together(t, 20, func(i int) error { return mutex.Verify(within(t, time.Duration(i)*50*time.Millisecond)) })
	time.Sleep(20 * time.Millisecond)
	patient := begin(t, func() error { return mutex.Verify(within(t, time.Hour)) })
	hasty(context.DeadlineExceeded)
	together(t, 20, func(int) error { return mutex.Verify(background) })(ErrTimeout)
	s.resume()
	patient(nil)
}

func TestAStalledVerifyEndsWithItsHoldOrItsMutex(t *testing.T) {
	r := start(t).relay(t)
	mutexes := lockMany(t, r.client(t), 2, WithSessionTimeout(time.Hour), WithUnavailableTimeout(time.Hour))
	r.stall(t)
	for i, end := range []struct {
		call func(*Mutex) error
		want error
	}{{(*Mutex).Unlock, ErrNotHeld}, {(*Mutex).Close, ErrClosed}} {
		mutex := mutexes[i]
		verifies := together(t, 5, func(int) error { return mutex.Verify(within(t, time.Hour)) })
		awaitVerifying(t, mutex)
		must(t, end.call(mutex))
		verifies(end.want)
	}
}

func TestReleasesWithinAPeriodWaitForAFrozenServerTogether(t *testing.T) {
	s := start(t)
	mutexes := lockMany(t, s.client(t, WithSharedConnection()), 200, WithHoldAtLeast(time.Hour))
	s.pause()
	time.Sleep(untilDoubt)
	begun := time.Now()
	together(t, len(mutexes), func(i int) error { return mutexes[i].Unlock() })(ErrLost)
	// That is a little more than one session timeout.
	if took := time.Since(begun); took > atMost(4500*time.Millisecond) {
		t.Fatal(took)
	}
}

func TestAReleaseThatOutlastsCloseGetsItsResult(t *testing.T) {
	s := start(t)
	r := s.relay(t)
	client := r.client(t, WithConnectTimeout(time.Hour))
	mutex := lockMany(t, client, 1, enduring...)[0]
	resume := r.stall(t)
	time.Sleep(untilDoubt)
	release := begin(t, mutex.Unlock)
	eventually(t, "the release begins", func() bool { return s.members(t, mutex.Name()) == 0 })
	begin(t, client.Close)(nil)
	resume()
	release(nil)
	closes(t, "the goroutine of the client", client.core.ended)
}

func TestShutdownBeginsAllReleasesBeforeOneIsConfirmed(t *testing.T) {
	s := start(t)
	r := s.relay(t)
	client := r.client(t, WithConnectTimeout(time.Hour))
	mutexes := lockMany(t, client, 40, enduring...)
	resume := r.stall(t)
	shutdown := begin(t, func() error { return client.Shutdown(within(t, time.Hour)) })
	for _, mutex := range mutexes {
		eventually(t, "the release begins", func() bool { return s.members(t, mutex.Name()) == 0 })
	}
	resume()
	shutdown(nil)
}

// frozenHolder makes a client that holds the lock "frozen", and answers no query until thaw is called.
func frozenHolder(t *testing.T, s *server) (thaw func()) {
	r := s.relay(t)
	must(t, named(t, r.client(t), "frozen", enduring...).Lock(background))
	return r.stall(t)
}

func TestSlowQueriesHoldUpNoOtherNameAndEndSoonAfterTheirCancellation(t *testing.T) {
	const count = 300
	s := start(t)
	frozenHolder(t, s)
	client := s.client(t)
	asking := client.core.threads.patientQueries.callers
	requests, hangUp := context.WithTimeout(background, time.Hour)
	defer hangUp()
	slow := together(t, count, func(int) error { _, err := client.Holders(requests, "frozen"); return err })
	eventually(t, "all ask", func() bool { return asking() == count })
	_, err := client.Holders(within(t, atMost(500*time.Millisecond)), "other")
	must(t, err)
	begin(t, func() error { _, err := client.Holders(requests, "other"); return err })(nil)
	hangUp()
	slow(context.Canceled)
	expectFreeThreads(t, asking)
}

func expectFreeThreads(t *testing.T, asking func() int) {
	t.Helper()
	begun := time.Now()
	eventually(t, "the threads are free", func() bool { return asking() == 0 })
	if took := time.Since(begun); took > atMost(overtime+200*time.Millisecond) {
		t.Fatal(took)
	}
}

func TestACancellationAtAStoppedServerEndsOnlyItsOwnQueries(t *testing.T) {
	const count = 80
	s := start(t)
	client, ctx := s.client(t), within(t, time.Hour)
	ask := func(ctx context.Context, kind int) (err error) {
		switch kind % 4 {
		case 0:
			_, err = client.Holders(ctx, "free")
		case 1:
			_, err = client.Permits(ctx, "free")
		case 2:
			_, err = client.List(ctx, "*")
		case 3:
			_, err = client.Ping(ctx)
		}
		return err
	}
	asking := func() int { return client.core.threads.patientQueries.callers() + client.core.threads.pings.callers() }
	must(t, ask(ctx, 0))
	s.pause()
	time.Sleep(100 * time.Millisecond)
	requests, hangUp := context.WithCancel(ctx)
	defer hangUp()
	cancelled := together(t, count, func(i int) error { return ask(requests, i) })
	eventually(t, "all ask", func() bool { return asking() == count })
	others := together(t, count, func(i int) error { return ask(ctx, i) })
	eventually(t, "the others wait", func() bool { return asking() == 2*count })
	hangUp()
	cancelled(context.Canceled)
	expectFreeThreads(t, func() int { return asking() - count })
	s.resume()
	others(nil)
}

func TestCancelledQueriesOpenFewConnectionsToASilentServer(t *testing.T) {
	r := start(t).relay(t)
	r.delay.Store(int64(time.Minute))
	client, begun := r.client(t), time.Now()
	for i := 0; i < 200; i++ {
		request, hangUp := context.WithCancel(background)
		time.AfterFunc(2*time.Millisecond, hangUp)
		client.Ping(request)
	}
	accepted := int(r.accepted.Load())
	if most := client.core.threads.pings.perTopic * int(1+time.Since(begun)/overtime); accepted > most {
		t.Fatal(accepted, "connections")
	}
}

func TestSlowAnswersGetTheirTimeInOnePiece(t *testing.T) {
	const count = 16
	s := start(t)
	r := s.relay(t)
	r.delay.Store(int64(7 * time.Second))
	client, ctx := r.client(t), within(t, atMost(10*time.Second))
	together(t, count, func(int) error { _, err := client.Holders(ctx, "free"); return err })(nil)
	if accepted := r.accepted.Load(); accepted > count {
		t.Fatal(accepted, "connections")
	}
}

func TestAnEvictionWaitsForNoQuery(t *testing.T) {
	client := start(t).client(t)
	mutex := lockMany(t, client, 1)[0]
	for _, pool := range []*queryPool{client.core.threads.queries, client.core.threads.patientQueries} {
		for len(pool.threads) > 0 {
			pool.threads.enter()
		}
	}
	if count, err := client.Evict(within(t, time.Minute), mutex.Name()); count != 1 || err != nil {
		t.Fatal(count, err)
	}
}

func TestQueriesAboutAFrozenHolderAreUnclearOrWaitForItsAnswer(t *testing.T) {
	s := start(t)
	thaw, client := frozenHolder(t, s), s.client(t)
	patient := together(t, 100, func(int) error {
		holders, err := client.Holders(within(t, time.Hour), "frozen")
		if err != nil || len(holders) != 1 || holders[0].Label != "" {
			return fmt.Errorf("%v, %v", holders, err)
		}
		holders[0].Label = "no other caller sees this"
		return nil
	})
	together(t, 1000, func(i int) error {
		ctx := background
		if i%2 == 0 {
			ctx = within(t, 8*time.Second)
		}
		_, err := client.Holders(ctx, "frozen")
		// On a busy machine the context can end before the error arrives.
		if errors.Is(err, context.DeadlineExceeded) && atMost(0) > 0 {
			return ErrUnclear
		}
		return err
	})(ErrUnclear)
	thaw()
	patient(nil)
}

func TestASharedAnswerIsNotOlderThanItsQuery(t *testing.T) {
	pool := newQueryPool(2, 2, 0)
	var clock atomic.Int64
	together(t, 500, func(i int) error {
		time.Sleep(time.Duration(i) * 100 * time.Microsecond)
		came := clock.Add(1)
		result := pool.run(background, topic{}, true, func() time.Duration { return time.Hour }, func(time.Duration) (any, error) {
			defer time.Sleep(5 * time.Millisecond)
			return clock.Load(), nil
		})
		if result.answer.(int64) < came {
			return errors.New("an old answer")
		}
		return nil
	})(nil)
}

func TestQueriesAboutManyNamesTakeFewThreadsDuringAStall(t *testing.T) {
	s := start(t)
	client, ctx := s.client(t), within(t, time.Hour)
	before := pprof.Lookup("threadcreate").Count()
	s.pause()
	time.Sleep(100 * time.Millisecond)
	patient := together(t, 50, func(i int) error { _, err := client.Permits(ctx, fmt.Sprint(i)); return err })
	evictions := together(t, 200, func(i int) error { _, err := client.Evict(ctx, fmt.Sprint(i)); return err })
	together(t, 1000, func(i int) error { _, err := client.Holders(background, fmt.Sprint(i)); return err })(ErrUnresponsive)
	s.resume()
	patient(nil)
	evictions(nil)
	if more := pprof.Lookup("threadcreate").Count() - before; more >= 100 {
		t.Fatal(more, "more threads")
	}
}
