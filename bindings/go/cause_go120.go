//go:build go1.20

package portalock

import "context"

func withCause(parent context.Context) (context.Context, func(error)) {
	inner, cancel := context.WithCancelCause(parent)
	return inner, func(cause error) { cancel(cause) }
}

// Cause returns why a context of [Mutex.WithLock], or one made from it, has ended. The result is an *[Error] in which
// errors.Is finds [ErrLost] if the lock was lost, and [ErrClosed] if the Mutex was closed. If the context was cancelled
// from outside, the result is ctx.Err(), or the cause that the program has given.
//
// With Go 1.20 or newer, Cause is the same as context.Cause.
func Cause(ctx context.Context) error { return context.Cause(ctx) }
