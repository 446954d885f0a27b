package portalock

// #include <portalock.h>
// #include <stdlib.h>
import "C"

import (
	"context"
	"time"
	"unsafe"
)

const (
	// How long most calls wait for the server if their context has no deadline.
	defaultPatience = 5 * time.Second
	// The timeout of a library call is this much longer than the time left in its context, so that the context ends
	// first, and the caller gets the context's error. The field query.probes describes the exception.
	slack = 100 * time.Millisecond
	// A library call is cancelled this long after its context has ended. In this time the call usually ends by itself,
	// or finds out that the server is silent. Until then the call keeps its place in the queryPool, which holds back
	// new callers. If calls were cancelled at once, each new caller would get a place, and open another connection to a
	// stalled server.
	overtime = time.Second
	// The longest timeout that the C library accepts.
	longestWait = 365 * 24 * time.Hour
)

// patienceOf returns the timeout for a library call under ctx: a little more than the time until the deadline, or
// withoutDeadline if ctx has none.
func patienceOf(ctx context.Context, withoutDeadline time.Duration) time.Duration {
	deadline, some := ctx.Deadline()
	if !some {
		return withoutDeadline
	}
	if left := timeLeft(deadline); left < longestWait-slack {
		return left + slack
	}
	return longestWait
}

func timeLeft(end time.Time) time.Duration {
	if left := time.Until(end); left > 0 {
		return left
	}
	return 0
}

// query is a call of the C library, such as the one behind Ping or Holders, that blocks a thread until the server has
// answered.
type query[T any] struct {
	topic topic
	pool  *queryPool
	// The timeout of the call if the context has no deadline. The wait for a free thread does not count towards it.
	patience time.Duration
	// True if the call waits for answers from the holders and waiters of a lock. Its timeout then ends before the
	// context does, so that the caller gets ErrUnclear for silent ones, and not only the error of the context.
	probes bool
	call   func(handle *C.pl_client, name *C.char, timeout C.int64_t) (T, error)
	// clone copies an answer, so that several callers can share the answer of one call. If clone is nil, answers are
	// not shared.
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
	result := q.pool.run(ctx, q.topic, q.clone != nil,
		func() time.Duration { return q.timeout(ctx) },
		func(timeout time.Duration) (any, error) { return q.callLibrary(ctx, k, timeout) })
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

func (q query[T]) callLibrary(ctx context.Context, k *clientCore, timeout time.Duration) (any, error) {
	handle, err := k.use()
	if err != nil {
		return nil, err
	}
	name, err := cString(q.topic.name)
	if err != nil {
		return nil, err
	}
	defer C.free(unsafe.Pointer(name))
	if ctx.Done() == nil {
		return q.call(handle, name, milliseconds(timeout))
	}
	var cancellable *C.pl_client
	var e *C.pl_error
	status := C.pl_client_new_cancellable(handle, &cancellable, &e)
	if err := failure(status, e); err != nil {
		return nil, err
	}
	defer C.pl_client_free(cancellable)
	stop := cancelWith(ctx, cancellable)
	defer stop()
	return q.call(cancellable, name, milliseconds(timeout))
}

// cancelWith waits in a goroutine for ctx to end and for the constant overtime to pass, and then cancels the queries on
// the handle. The library does not cancel an eviction. Call stop before you free the handle.
func cancelWith(ctx context.Context, handle *C.pl_client) (stop func()) {
	stopping, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		select {
		case <-stopping:
			return
		case <-ctx.Done():
		}
		select {
		case <-stopping:
		case <-time.After(overtime):
			C.pl_client_cancel(handle, nil)
		}
	}()
	return func() {
		close(stopping)
		<-stopped
	}
}

// cloneSlice copies a slice. A nil slice stays nil, and an empty one stays empty.
func cloneSlice[T any](items []T) []T { return append(items[:0:0], items...) }
