package portalock

// #include <portalock.h>
import "C"

import (
	"context"
	"errors"
	"fmt"
)

// Status is the kind of an [Error]. It is an error itself, so errors.Is can search for it.
type Status int

// The kinds of errors. Later versions may add some.
const (
	StatusTimeout      Status = C.PL_TIMEOUT
	StatusLocked       Status = C.PL_LOCKED
	StatusActive       Status = C.PL_ACTIVE
	StatusNotHeld      Status = C.PL_NOT_HELD
	StatusLost         Status = C.PL_LOST
	StatusCancelled    Status = C.PL_CANCELLED
	StatusInvalid      Status = C.PL_INVALID
	StatusRefused      Status = C.PL_REFUSED
	StatusUnreachable  Status = C.PL_UNREACHABLE
	StatusUnresponsive Status = C.PL_UNRESPONSIVE
	StatusAuth         Status = C.PL_AUTH
	StatusDenied       Status = C.PL_DENIED
	StatusNotRedis     Status = C.PL_NOT_REDIS
	StatusServer       Status = C.PL_SERVER
	StatusDisconnected Status = C.PL_DISCONNECTED
	StatusForked       Status = C.PL_FORKED
	StatusUnsupported  Status = C.PL_UNSUPPORTED
	StatusInternal     Status = C.PL_INTERNAL
	StatusUnclear      Status = C.PL_UNCLEAR
	StatusFence        Status = C.PL_FENCE
	StatusTLS          Status = C.PL_TLS
	StatusTooManyFiles Status = C.PL_TOO_MANY_FILES
	// StatusClosed exists only in this package: the Client or the Mutex was closed.
	StatusClosed Status = -1
)

// Use these values with errors.Is.
var (
	// ErrTimeout: the time of [WithTimeout] was up, or an answer did not come in time.
	ErrTimeout error = StatusTimeout
	// ErrLocked: another holder or waiter comes first, and the caller did not want to wait.
	ErrLocked error = StatusLocked
	// ErrActive: the C library was asked to acquire a lock object that is already being acquired, or is held.
	ErrActive error = StatusActive
	// ErrNotHeld: the caller does not hold the lock, or has asked for a fencing token that its hold does not have.
	ErrNotHeld error = StatusNotHeld
	// ErrLost: the lock was held, and was lost before its release.
	ErrLost error = StatusLost
	// ErrCancelled: the context of a call was cancelled, or its deadline has passed. errors.Is also finds ctx.Err().
	ErrCancelled error = StatusCancelled
	// ErrInvalid: an argument or an option is not valid, or does not fit the lock or semaphore that has this name.
	ErrInvalid error = StatusInvalid
	// ErrRefused: nothing listens at the server's address.
	ErrRefused error = StatusRefused
	// ErrUnreachable: the server's address cannot be reached.
	ErrUnreachable error = StatusUnreachable
	// ErrUnresponsive: the server does not answer in time.
	ErrUnresponsive error = StatusUnresponsive
	// ErrAuth: the server does not accept the user or the password.
	ErrAuth error = StatusAuth
	// ErrDenied: the user has no permission for a command, a channel or a key.
	ErrDenied error = StatusDenied
	// ErrNotRedis: the program that answers at the server's address is not a Redis server.
	ErrNotRedis error = StatusNotRedis
	// ErrServer: the server answered with an error.
	ErrServer error = StatusServer
	// ErrDisconnected: the connection ended.
	ErrDisconnected error = StatusDisconnected
	// ErrForked: a parent of this process made the Client or the Mutex before a fork.
	ErrForked error = StatusForked
	// ErrUnsupported: the library, the server or another client of the lock lacks a feature that the call needs.
	ErrUnsupported error = StatusUnsupported
	// ErrInternal: a fault of the library. Please report it.
	ErrInternal error = StatusInternal
	// ErrUnclear: some holders or waiters of the lock do not answer, so the state of the lock is unknown.
	ErrUnclear error = StatusUnclear
	// ErrFence: the server cannot increase the counter from which fencing tokens come.
	ErrFence error = StatusFence
	// ErrTLS: the TLS handshake with the server failed.
	ErrTLS error = StatusTLS
	// ErrTooManyFiles: this process, or the system, can open no more files.
	ErrTooManyFiles error = StatusTooManyFiles
	// ErrClosed: the Client or the Mutex was closed, before the call or during it.
	ErrClosed error = StatusClosed
)

// Error returns the name of the status in the C library, such as "PL_TIMEOUT".
func (s Status) Error() string {
	if s == StatusClosed {
		return "PL_CLOSED"
	}
	return C.GoString(C.pl_status_name(C.pl_status(s)))
}

// retryable returns whether a call that failed with this status can succeed later. It repeats the rule of
// pl_error_retryable, which needs a pl_error, while an event has only a status.
func (s Status) retryable() bool {
	switch s {
	case StatusTimeout, StatusLocked, StatusActive, StatusLost, StatusRefused, StatusUnreachable,
		StatusUnresponsive, StatusServer, StatusDisconnected, StatusUnclear, StatusTooManyFiles:
		return true
	}
	return false
}

// Error is the error type of this package. It never contains a password. It does not change, so several
// goroutines can read it at the same time.
type Error struct {
	// Status is the kind of error. It is StatusCancelled if the call has failed because its context has ended.
	Status Status
	// Message is a text for people, in one line.
	Message string
	// Retryable is true if the same call can succeed later without any change by the caller.
	Retryable bool

	causes []error
}

// Error returns the message, with the name of the package in front.
func (e *Error) Error() string { return "portalock: " + e.Message }

// Is returns whether target is the status of this error, or one of its causes. A cause is the error of a context that
// has ended, an earlier failure to use the server, the error of a function that ran under the lock, or an error of the
// operating system.
func (e *Error) Is(target error) bool {
	if status, ok := target.(Status); ok && status == e.Status {
		return true
	}
	for _, cause := range e.causes {
		if errors.Is(cause, target) {
			return true
		}
	}
	return false
}

// Unwrap returns the first of the causes that [Error.Is] describes, or nil if there is none.
func (e *Error) Unwrap() error {
	if len(e.causes) == 0 {
		return nil
	}
	return e.causes[0]
}

// As searches the causes for one of target's type.
func (e *Error) As(target any) bool {
	for _, cause := range e.causes {
		if errors.As(cause, target) {
			return true
		}
	}
	return false
}

// isBusy returns whether an acquire has failed because of another holder or waiter.
func (e *Error) isBusy() bool { return e.Status == StatusTimeout || e.Status == StatusLocked }

func newError(status Status, message string, causes ...error) *Error {
	return &Error{status, message, status.retryable(), causes}
}

func closedError(what string) *Error {
	return newError(StatusClosed, what+" is closed")
}

// contextError returns the error for a context that has ended. If the server could not be used before that, trouble
// says why, and the error includes it. Otherwise "deadline exceeded" would not tell a busy lock from a missing server.
func contextError(ctx context.Context, name string, trouble *Error) *Error {
	cause := ctx.Err()
	if trouble == nil {
		return newError(StatusCancelled, fmt.Sprintf("%q: %v", name, cause), cause)
	}
	words := fmt.Sprintf("%q: %v, and before that: %s", name, cause, trouble.Message)
	return newError(StatusCancelled, words, cause, trouble)
}

// failure converts the result of a call of the C library to a Go error, and frees raw. It returns nil for PL_OK.
func failure(status C.pl_status, raw *C.pl_error) error {
	if status == C.PL_OK {
		return nil
	}
	defer C.pl_error_free(raw)
	message := C.GoString(C.pl_error_message(raw))
	if message == "" {
		message = Status(status).Error()
	}
	e := newError(Status(status), message)
	e.Retryable = bool(C.pl_error_retryable(raw))
	return e
}
