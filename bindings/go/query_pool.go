//go:build cgo

package portalock

import (
	"context"
	"errors"
	"sync"
	"time"
)

// topic is what a query asks for, such as the holders of one lock. Queries with the same topic can share a result.
type topic struct{ verb, name string }

// queryPool limits how many queries block a thread in the C library at once. One topic gets only a few of the threads,
// so that queries about a lock with a frozen holder do not hold up queries about other locks.
type queryPool struct {
	threads  threadLimit
	perTopic int
	// A turn is the permission to compete for one of the threads. Each topic has perTopic turns of its own, and all
	// topics share these spare ones. Without spare turns, a query to a slow server could use up its time while it waits
	// for earlier queries with the same topic.
	spareTurns threadLimit

	mu     sync.Mutex
	topics map[topic]*topicQueue
	// The result of the library call that has ended last, whatever its topic.
	latest *queryResult
}

// topicQueue is the state of one topic. It exists while queries with that topic run or wait. queryPool.mu guards the
// fields callers and latest.
type topicQueue struct {
	turns   threadLimit
	callers int
	latest  *queryResult
}

// queryResult is the result of one call of the library. It never changes once it is stored, so queries can share it.
type queryResult struct {
	answer  any
	err     error
	begun   time.Time
	timeout time.Duration
	// True if the call failed because the server, a holder or a waiter was silent, so that more time might have helped.
	timedOut bool
}

func newQueryPool(threads, perTopic, spareTurns int) *queryPool {
	return &queryPool{
		threads: newLimit(threads), perTopic: perTopic, spareTurns: newLimit(spareTurns), topics: map[topic]*topicQueue{},
	}
}

// leastWaitToShare is how long a query without a deadline must have waited before it may return the timeout error of
// another query. This time is longer than the default timeout of Holders. So after a short stall of the server, the
// queries that have only waited still make their own calls, and can succeed.
const leastWaitToShare = 1500 * time.Millisecond

// run waits for a thread, and makes the call. It returns nil if ctx ends before that.
//
// A query that had to wait can return the result of another query, and skip its own call. With sharesAnswers it takes
// an answer if the other call began after this query arrived. It takes a timeout error if it has already waited as long
// as its own timeout (see also leastWaitToShare), and the other call's timeout was no shorter. If queries did not share
// such errors, they would wait for a silent server one after another, and their timeouts would add up.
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
	// No deadline limits how long this query waits behind other topics, so it also accepts their timeout errors. The
	// exception is ErrUnclear: a silent holder of another lock says nothing about the lock of this query.
	if !hasDeadline {
		if _, other := p.latestResults(queue); sharesTimeout(other) && !errors.Is(other.err, ErrUnclear) {
			return other
		}
	}
	result := &queryResult{begun: time.Now(), timeout: timeout()}
	result.answer, result.err = call(result.timeout)
	if errors.Is(result.err, ErrCancelled) {
		// Do not store the result of a cancelled call. It would replace a result that waiting queries can use.
		return result
	}
	// isSilence accepts ErrUnreachable, which can mean that connecting has timed out. But an unknown host gives the same
	// error at once. So the call counts as timed out only if it has used at least half of its time.
	result.timedOut = isSilence(result.err) && time.Since(result.begun) >= result.timeout/2
	p.mu.Lock()
	defer p.mu.Unlock()
	queue.latest, p.latest = result, result
	return result
}

// awaitTurn takes one of the topic's own turns if one is free, and otherwise waits for an own or a spare turn. It
// returns the threadLimit to which the caller has to give the turn back, or nil if ctx ends first.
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
