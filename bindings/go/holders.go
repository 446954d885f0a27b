package portalock

// #include <portalock.h>
import "C"

import (
	"context"
	"time"
)

// Mode is the mode in which a lock is wanted or held.
type Mode int

const (
	// ModeNone is the [Holder.Mode] of a client that waits, and the [Holder.Wants] of one that does not report a mode.
	ModeNone Mode = C.PL_MODE_NONE
	// ModeShared is the mode of a reader, which holds the lock together with other readers.
	ModeShared Mode = C.PL_MODE_SHARED
	// ModeExclusive is the mode of a writer, which holds the lock alone.
	ModeExclusive Mode = C.PL_MODE_EXCLUSIVE
)

// State is the state of a holder or waiter.
type State int

const (
	// StateWaiting means that the client waits for the lock.
	StateWaiting State = C.PL_STATE_WAITING
	// StateHeld means that the client holds the lock.
	StateHeld State = C.PL_STATE_HELD
	// StateLeaving means that the client has released the lock or stopped waiting. It is still listed because the query
	// reached it before it had left.
	StateLeaving State = C.PL_STATE_LEAVING
)

// Holder describes a client that holds a lock or waits for it. The fields contain what that client reports about
// itself. Later versions may add fields.
type Holder struct {
	// ID is the holder ID: 32 hex digits, or "legacy-N" for a client that sends no ID.
	ID string
	// Mode is the mode in which the client holds the lock. Wants is the mode that it has asked for, whether it holds
	// the lock or is still waiting.
	Mode, Wants Mode
	// State says whether the client is waiting, holds the lock, or is leaving.
	State State
	// Foreign is true if the client uses Python's portalocker. Legacy is true if it uses portalocker 3.2.0 or older.
	Legacy, Foreign bool
	// Host is the client's host name, and Label is its label ([WithLabel]). Each is empty if the client does not report
	// it.
	Host, Label string
	// PID is the client's process ID, or -1 if the client does not report it.
	PID int64
	// Since is when the client entered its State, by its own clock. It is zero if the client does not report it.
	Since time.Time
	// ReapAfter is how long the client may be unresponsive before a waiter reaps (disconnects) it, which is its session
	// timeout plus its grace period. It is zero if the client reports no such time.
	ReapAfter time.Duration
	// Away is true for a holder with [WithReconnect] that does not answer. A reservation on the server keeps the lock
	// for that holder until it reconnects, or until the reservation time runs out. [Client.Holders] and
	// [Client.Permits] also set Away whenever PeriodOnly is true.
	Away bool
	// Slot is the number of the permit that the client holds, if the client is one of the Holders in a result of
	// [Client.Permits]. Otherwise Slot is -1.
	Slot int
	// PeriodEnds is when the client's hold period ([WithHoldAtLeast]) ends, by the server's clock. It is zero if the
	// client has no hold period.
	PeriodEnds time.Time
	// PeriodOnly is true if the lock stays taken only because of the client's hold period ([WithHoldAtLeast]). The
	// client does not answer, and has no reservation ([WithReconnect]) with which it could reconnect.
	PeriodOnly bool
}

func (k *clientCore) holders(ctx context.Context, name string) ([]Holder, error) {
	call := func(handle *C.pl_client, text *C.char, limit C.int64_t) ([]Holder, error) {
		var list *C.pl_holders
		var e *C.pl_error
		status := C.pl_probe_holders(handle, text, limit, &list, &e)
		if err := failure(status, e); err != nil {
			return nil, err
		}
		defer C.pl_holders_free(list)
		return holderList(list), nil
	}
	return query[[]Holder]{
		topic: topic{"holders", name}, pool: k.threads.queriesFor(ctx), patience: time.Second, probes: true,
		call: call, clone: cloneSlice[Holder],
	}.ask(ctx, k)
}

func holderList(list *C.pl_holders) []Holder {
	count := C.pl_holders_count(list)
	holders := make([]Holder, 0, count)
	for i := C.size_t(0); i < count; i++ {
		holders = append(holders, holderOf(C.pl_holders_at(list, i)))
	}
	return holders
}

func holderOf(raw *C.pl_holder) Holder {
	holder := Holder{
		ID: C.GoString(raw.id), Mode: Mode(raw.mode), Wants: Mode(raw.wants),
		State: State(raw.state), Legacy: bool(raw.legacy), Foreign: bool(raw.foreign),
		Host: C.GoString(raw.host), Label: C.GoString(raw.label), PID: int64(raw.pid),
	}
	if raw.since_ms >= 0 {
		holder.Since = time.UnixMilli(int64(raw.since_ms))
	}
	holder.ReapAfter, _ = duration(raw.reap_after_ms)
	holder.Away, holder.Slot = bool(raw.away), int(raw.slot)
	if raw.period_ends_ms >= 0 {
		holder.PeriodEnds, holder.PeriodOnly = time.UnixMilli(int64(raw.period_ends_ms)), bool(raw.period_only)
	}
	return holder
}
