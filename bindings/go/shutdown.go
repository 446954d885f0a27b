package portalock

// #include <portalock.h>
import "C"

import (
	"context"
	"runtime"
	"sync"
)

// Shutdown is like [Client.Close], for a program that is about to exit. It ends all waits, and the contexts of the
// functions that run under a lock, with [ErrClosed]. It then waits until these functions have returned and the server
// has confirmed the release of their locks. The next holder can therefore start at once, even with [WithReconnect],
// unless a hold period ([WithHoldAtLeast]) has not ended yet. A lock that was taken without a function, for example by
// [Mutex.Lock] or [Semaphore.Acquire], is released at once.
//
// Shutdown also waits for earlier releases that the server has not confirmed yet, unless [Client.Close] came first.
//
// If ctx ends first, Shutdown returns the error of ctx, and a function that still runs keeps its lock until it returns.
// Other errors include [ErrLost] if a lock was lost, and [ErrTimeout] if ctx has no deadline and the server does not
// confirm within 5 s. In each case the client is closed. Do not call Shutdown from a function under a lock, because it
// would wait for that function.
func (c *Client) Shutdown(ctx context.Context) error {
	runtime.SetFinalizer(c, nil)
	k := c.core
	k.mu.Lock()
	k.shutdown = ctx
	mutexes := k.all()
	k.mu.Unlock()
	defer k.close(0)
	var releases sync.WaitGroup
	defer releases.Wait()
	for _, finish := range retireAll(mutexes) {
		releases.Add(1)
		go func(finish func()) {
			defer releases.Done()
			finish()
		}(finish)
	}
	var first error
	for _, mutex := range mutexes {
		select {
		case <-mutex.freed:
		case <-ctx.Done():
			return contextError(ctx, mutex.name, nil)
		}
		if first == nil {
			first = mutex.unconfirmed
		}
	}
	if first != nil {
		return first
	}
	return k.flush(ctx)
}

// flush waits until the server has confirmed the earlier releases, which may have returned without a confirmation.
func (k *clientCore) flush(ctx context.Context) error {
	if k.shut() != nil {
		return nil
	}
	call := func(handle *C.pl_client, _ *C.char, timeout C.int64_t) (struct{}, error) {
		var e *C.pl_error
		return struct{}{}, failure(C.pl_client_flush(handle, timeout, &e), e)
	}
	_, err := query[struct{}]{
		topic: topic{"flush", "shutdown"}, pool: k.threads.pings, patience: defaultPatience, call: call,
	}.ask(ctx, k)
	return err
}

// shuttingDown returns the context that was passed to Shutdown, or nil if Shutdown has not been called.
func (k *clientCore) shuttingDown() context.Context {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.shutdown
}
