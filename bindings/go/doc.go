// Package portalock provides distributed locks over a Redis server. A lock is held by a live subscription, not by a key
// that expires, so there is no lease to renew. If the process of the holder dies, the lock is free at once, unless
// [WithReconnect] or [WithHoldAtLeast] keeps it taken.
//
// A [Client] has the connections to a server, and a [Mutex] is a lock on it:
//
//	client, err := portalock.NewClient("redis://127.0.0.1:6379")
//	...
//	mutex, err := client.NewMutex("nightly-report")
//	...
//	err = mutex.WithLock(ctx, func(ctx context.Context) error {
//		return report(ctx) // ctx ends when the lock is lost
//	})
//
// Waiters get the lock in the order in which they came. This holds across processes and languages. A
// goroutine that waits uses no thread of the operating system.
//
// # Loss
//
// A held lock can be lost: the server restarts, the network fails, or a person ends the connection. Then the
// channel of [Mutex.Lost] is closed, [Mutex.WithLock] ends its context, and [Mutex.Unlock] returns [ErrLost].
//
// If the network falls silent, the lock counts as lost after the session timeout ([WithSessionTimeout]). The program
// then has a further time, the grace ([WithGrace]), to stop its work before another client can get the lock.
//
// A holder that stalls for a while may notice the loss too late, when another holder already works. A resource is safe
// from this if it refuses old values of [Hold.FencingToken]. A [Hold] stands for one grant, and comes from
// [Mutex.Acquire] or [HoldOf]. Do not ask the Mutex for the token: a goroutine that asks after its lock was lost can
// get the token of the next holder.
//
// # Errors
//
// The errors of this package have the type *[Error]. Compare them with errors.Is and the Err… values. If a call fails
// because its context has ended, errors.Is also finds context.Canceled or context.DeadlineExceeded.
//
// # Log
//
// Warnings go to standard error, once for each kind. SetLogger sends the log to log/slog instead, and
// [SetLogHandler] to any function.
//
// # Tests
//
// The URL memory:// needs no server. It does not work under testing/synctest, because the library has its own threads
// and uses the real clock.
//
// # Building
//
// The package needs cgo. A released version of the module contains the C library; with musl, build with the tag musl.
// To build from a clone of the repository, install the C library portalock where pkg-config finds it.
package portalock
