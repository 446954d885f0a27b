// Package portalock provides distributed locks on Redis. A lock is held by a live subscription, not by a key that
// expires, so there is no lease to renew. If the holder's process dies, the lock is free at once, unless a reservation
// ([WithReconnect]) or a hold period ([WithHoldAtLeast]) keeps it taken.
//
// A [Client] manages the connections to a server, and a [Mutex] is a lock object, your handle for one named lock:
//
//	client, err := portalock.NewClient("redis://127.0.0.1:6379")
//	...
//	mutex, err := client.NewMutex("nightly-report")
//	...
//	err = mutex.WithLock(ctx, func(ctx context.Context) error {
//		return report(ctx) // ctx ends when the lock is lost
//	})
//
// Waiters get the lock in the order in which they arrived, across processes and languages. A waiting goroutine does not
// tie up an operating system thread.
//
// docs/concepts.md explains how the locks work, and docs/glossary.md defines the terms that this reference uses.
//
// # Loss
//
// A held lock can be lost: the server restarts, the network fails, or a person ends the connection. Then the
// channel of [Mutex.Lost] is closed, [Mutex.WithLock] ends its context, and [Mutex.Unlock] returns [ErrLost].
//
// The library's keep-alive thread sends heartbeats through Redis for every held lock. If none comes back within the
// session timeout ([WithSessionTimeout]), the lock counts as lost. Your program then has the grace period ([WithGrace])
// to stop its work. Only after that does a waiter reap the unresponsive holder, which means that it disconnects the
// holder and can take the lock.
//
// A holder that stalls may notice the loss too late, when another holder is already working. A resource can protect
// itself by rejecting writes that carry an old fencing token ([Hold.FencingToken]). A [Hold] represents one use of a
// lock, from its acquisition to its release or loss, and comes from [Mutex.Acquire] or [HoldOf]. Do not ask the Mutex
// for the token, because a goroutine that asks after its lock was lost can get the next holder's token.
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
