package portalock

// #include <portalock.h>
// #include <stdlib.h>
import "C"

import (
	"context"
	"errors"
	"time"
	"unsafe"
)

const (
	// How long most calls wait for the server if their context has no deadline.
	defaultPatience = 5 * time.Second
	// A call may take this much longer than its context, so that the context ends first.
	slack = 100 * time.Millisecond

	// Nothing can interrupt a query in the library. So one with a distant deadline runs in rounds, and a cancellation
	// frees its thread at the end of the round. The rounds double, because a slow server needs its time in one piece.
	firstRound = time.Second
	// They stop doubling here if the server answers, and only members are silent.
	longestUnclearRound = 4 * time.Second
	// A shorter rest of the time is added to the round before it. So usual deadlines are not split at all.
	shortestLastRound = 5 * time.Second
)

// patienceOf returns how long the library may wait for a caller with this context.
func patienceOf(ctx context.Context, withoutDeadline time.Duration) time.Duration {
	if deadline, some := ctx.Deadline(); some {
		return timeLeft(deadline) + slack
	}
	return withoutDeadline
}

func timeLeft(end time.Time) time.Duration {
	if left := time.Until(end); left > 0 {
		return left
	}
	return 0
}

// query is a call of a client that blocks a thread until the server has answered.
type query[T any] struct {
	topic topic
	pool  *queryPool
	// How long it waits if the context has no deadline, from its turn on.
	patience time.Duration
	// True if it waits for members. It then ends early, so that the error for silent ones comes before the context ends.
	probes bool
	// The first round, if firstRound is too short for a full answer.
	minRound time.Duration
	call     func(handle *C.pl_client, name *C.char, timeout C.int64_t) (T, error)
	// Copies an answer for another caller. A query without it is neither shared nor run in rounds.
	clone func(T) T
}

// ask runs the query, and returns at once when ctx ends.
func (q query[T]) ask(ctx context.Context, k *clientCore) (none T, _ error) {
	if ctx.Done() == nil {
		return q.run(ctx, k)
	}
	var answer T
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		answer, err = q.run(ctx, k)
	}()
	select {
	case <-done:
		return answer, err
	case <-ctx.Done():
		return none, contextError(ctx, q.topic.name, nil)
	}
}

func (q query[T]) timeout(ctx context.Context) time.Duration {
	patience := patienceOf(ctx, q.patience)
	if q.probes {
		return (patience - slack) * 9 / 10
	}
	return patience
}

func (q query[T]) run(ctx context.Context, k *clientCore) (none T, _ error) {
	_, hasDeadline := ctx.Deadline()
	end := time.Now().Add(q.timeout(ctx))
	round, isLast := firstRound, false
	if q.minRound > round {
		round = q.minRound
	}
	limitToRound := func(left time.Duration) time.Duration {
		if isLast = !hasDeadline || q.clone == nil || left < round+shortestLastRound; isLast {
			return left
		}
		return round
	}
	call := func(timeout time.Duration) (any, error) { return q.callOnce(k, timeout) }
	result := q.pool.run(ctx, q.topic, q.clone != nil, func() time.Duration { return limitToRound(q.timeout(ctx)) }, call)
	for result != nil && result.timedOut && !isLast {
		if round < longestUnclearRound || !errors.Is(result.err, ErrUnclear) {
			round *= 2
		}
		// A round with hardly any time would blame a healthy server.
		turn, stop := context.WithDeadline(ctx, end.Add(-firstRound))
		next := k.threads.repeats.run(turn, q.topic, true, func() time.Duration { return limitToRound(timeLeft(end)) }, call)
		stop()
		if next == nil {
			sleepUntil(ctx, end)
			break
		}
		result = next
	}
	switch {
	case ctx.Err() != nil:
		return none, contextError(ctx, q.topic.name, nil)
	case result.err != nil:
		if closed := k.shut(); closed != nil {
			return none, closed
		}
		return none, result.err
	case q.clone == nil:
		return result.answer.(T), nil
	default:
		return q.clone(result.answer.(T)), nil
	}
}

func (q query[T]) callOnce(k *clientCore, timeout time.Duration) (any, error) {
	handle, err := k.use()
	if err != nil {
		return nil, err
	}
	name, err := cString(q.topic.name)
	if err != nil {
		return nil, err
	}
	defer C.free(unsafe.Pointer(name))
	return q.call(handle, name, milliseconds(timeout))
}

func sleepUntil(ctx context.Context, end time.Time) {
	sleep, stop := context.WithDeadline(ctx, end)
	defer stop()
	<-sleep.Done()
}

// cloneSlice keeps the difference between nil and empty.
func cloneSlice[T any](items []T) []T { return append(items[:0:0], items...) }
