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
	// A call may take this much longer than its context, so that the context ends first.
	slack = 100 * time.Millisecond
	// A call is cancelled this long after its context has ended. Until then it usually ends by itself, or shows that the
	// server is silent. Cancelled at once, each caller at a stalled server would open another connection.
	overtime = time.Second
	// The library refuses a longer timeout.
	longestWait = 365 * 24 * time.Hour
)

// patienceOf returns how long the library may wait for a caller with this context.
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

// query is a call of a client that blocks a thread until the server has answered.
type query[T any] struct {
	topic topic
	pool  *queryPool
	// How long it waits if the context has no deadline, from its turn on.
	patience time.Duration
	// True if it waits for members. It then ends early, so that the error for silent ones comes before the context ends.
	probes bool
	call   func(handle *C.pl_client, name *C.char, timeout C.int64_t) (T, error)
	// Copies an answer for another caller. A query without it is not shared.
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

// cancelWith cancels the queries of the handle after ctx ends. The library lets an eviction go on. After stop, the handle
// can be freed.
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

// cloneSlice keeps the difference between nil and empty.
func cloneSlice[T any](items []T) []T { return append(items[:0:0], items...) }
