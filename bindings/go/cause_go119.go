//go:build !go1.20

package portalock

import (
	"context"
	"sync"
)

// causeContext stores why it was cancelled, which the context package cannot do before Go 1.20. Cause finds a
// causeContext through Value, so it also works for contexts that are derived from one.
type causeContext struct {
	context.Context
	mu    sync.Mutex
	cause error
}

type causeKey struct{}

func (c *causeContext) Value(key any) any {
	if key == (causeKey{}) {
		return c
	}
	return c.Context.Value(key)
}

func withCause(parent context.Context) (context.Context, func(error)) {
	inner, cancel := context.WithCancel(parent)
	c := &causeContext{Context: inner}
	return c, func(cause error) {
		c.mu.Lock()
		// Only the first cancellation sets the cause, as in the context package.
		if inner.Err() == nil {
			c.cause = cause
		}
		c.mu.Unlock()
		cancel()
	}
}

// Cause returns why a context of [Mutex.WithLock], or one made from it, has ended. The result is an *[Error] in which
// errors.Is finds [ErrLost] if the lock was lost, and [ErrClosed] if the Mutex was closed. If the context was cancelled
// from outside, the result is ctx.Err(), or the cause that the program has given.
//
// With Go 1.20 or newer, Cause is the same as context.Cause.
func Cause(ctx context.Context) error {
	err := ctx.Err()
	c, some := ctx.Value(causeKey{}).(*causeContext)
	if err == nil || !some {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cause != nil {
		return c.cause
	}
	return err
}
