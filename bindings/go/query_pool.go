//go:build cgo

package portalock

import (
	"context"
	"errors"
	"sync"
	"time"
)

// topic is what a query asks for. Queries with the same topic can share a result.
type topic struct{ verb, name string }

// queryPool limits the threads of queries. One topic gets only a few, so that a frozen holder does not hold up the
// queries about other names.
type queryPool struct {
	threads  threadLimit
	perTopic int
	// Further turns, which all topics share. At a slow server, a caller has no time to wait for the call before it.
	spareTurns threadLimit

	mu     sync.Mutex
	topics map[topic]*topicQueue
	// The result of the call that has ended last.
	latest *queryResult
}

// topicQueue exists while queries with its topic run or wait. The mu of the pool guards callers and latest.
type topicQueue struct {
	turns   threadLimit
	callers int
	latest  *queryResult
}

// queryResult is the result of one call of the library. It does not change.
type queryResult struct {
	answer  any
	err     error
	begun   time.Time
	timeout time.Duration
	// True if the server or a member was silent, and more time might have helped.
	timedOut bool
}

func newQueryPool(threads, perTopic, spareTurns int) *queryPool {
	return &queryPool{
		threads: newLimit(threads), perTopic: perTopic, spareTurns: newLimit(spareTurns), topics: map[topic]*topicQueue{},
	}
}

// A caller without a deadline takes the timeout of another one only after this wait. It is longer than one probe, so
// that a short stall fails only the queries that were at the server.
const leastWaitToShare = 1500 * time.Millisecond

// run waits for a thread, and makes the call. It returns nil if ctx ends before that.
//
// A caller that has waited can get the result of another one instead: an answer that was asked for after it came, or a
// timeout if it has waited for its own time already. Otherwise a silent server would cost that time once for each turn.
func (p *queryPool) run(
	ctx context.Context, about topic, sharesAnswers bool, timeout func() time.Duration,
	call func(timeout time.Duration) (any, error),
) *queryResult {
	came := time.Now()
	_, hasDeadline := ctx.Deadline()
	sharesTimeout := func(other *queryResult) bool {
		own, waited := timeout(), time.Since(came)
		hasWaited := waited >= own && (hasDeadline || waited >= leastWaitToShare)
		return hasWaited && other != nil && other.timedOut && other.timeout >= own
	}
	queue := p.join(about)
	defer p.leave(about, queue)
	turns := p.awaitTurn(ctx, queue)
	if turns == nil {
		return nil
	}
	defer turns.leave()
	other, _ := p.latestResults(queue)
	if sharesTimeout(other) || sharesAnswers && other != nil && other.err == nil && other.begun.After(came) {
		return other
	}
	if ctx.Err() != nil || !p.threads.enterUnless(ctx.Done()) {
		return nil
	}
	defer p.threads.leave()
	// Without a deadline, nothing else ends the wait behind other topics. Their silent members say nothing about this one.
	if !hasDeadline {
		if _, other := p.latestResults(queue); sharesTimeout(other) && !errors.Is(other.err, ErrUnclear) {
			return other
		}
	}
	result := &queryResult{begun: time.Now(), timeout: timeout()}
	result.answer, result.err = call(result.timeout)
	if errors.Is(result.err, ErrCancelled) {
		// It must not replace a result that others can use.
		return result
	}
	// An unknown host is unreachable too, but fails at once.
	result.timedOut = isSilence(result.err) && time.Since(result.begun) >= result.timeout/2
	p.mu.Lock()
	defer p.mu.Unlock()
	queue.latest, p.latest = result, result
	return result
}

// awaitTurn returns the limit that it has entered, or nil if ctx ends first. It prefers the topic's own turns.
func (p *queryPool) awaitTurn(ctx context.Context, queue *topicQueue) threadLimit {
	select {
	case <-queue.turns:
		return queue.turns
	default:
	}
	select {
	case <-queue.turns:
		return queue.turns
	case <-p.spareTurns:
		return p.spareTurns
	case <-ctx.Done():
		return nil
	}
}

func isSilence(err error) bool {
	return errors.Is(err, ErrTimeout) || errors.Is(err, ErrUnresponsive) || errors.Is(err, ErrUnreachable) ||
		errors.Is(err, ErrUnclear)
}

func (p *queryPool) latestResults(queue *topicQueue) (ofTopic, ofPool *queryResult) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return queue.latest, p.latest
}

func (p *queryPool) join(about topic) *topicQueue {
	p.mu.Lock()
	defer p.mu.Unlock()
	queue := p.topics[about]
	if queue == nil {
		queue = &topicQueue{turns: newLimit(p.perTopic)}
		p.topics[about] = queue
	}
	queue.callers++
	return queue
}

func (p *queryPool) leave(about topic, queue *topicQueue) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if queue.callers--; queue.callers == 0 {
		delete(p.topics, about)
	}
	if len(p.topics) == 0 {
		p.latest = nil
	}
}
