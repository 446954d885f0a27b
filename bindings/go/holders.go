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
	// ModeNone is for a member that waits, or that does not say.
	ModeNone Mode = C.PL_MODE_NONE
	// ModeShared is shared with other readers.
	ModeShared Mode = C.PL_MODE_SHARED
	// ModeExclusive is exclusive.
	ModeExclusive Mode = C.PL_MODE_EXCLUSIVE
)

// State is the state of a holder or waiter.
type State int

const (
	// StateWaiting is for a member that waits for the lock.
	StateWaiting State = C.PL_STATE_WAITING
	// StateHeld is for a member that holds the lock.
	StateHeld State = C.PL_STATE_HELD
	// StateLeaving is for a member that has left, but still answers a ping that counted it.
	StateLeaving State = C.PL_STATE_LEAVING
)

// Holder is a holder or a waiter of a lock, with what it says of itself. Later versions may add fields.
type Holder struct {
	// ID is the holder id: 32 hex digits, or "legacy-N" for a member that sends no id.
	ID string
	// Mode is the mode in which it holds the lock. Wants is the mode that it wants or holds.
	Mode, Wants Mode
	// State is its state.
	State State
	// Legacy is true for portalocker 3.2.0 or older, and Foreign for any version of portalocker.
	Legacy, Foreign bool
	// Host is the name of its host, and Label its label. They are empty if it does not say.
	Host, Label string
	// PID is its process id, or -1 if it does not say.
	PID int64
	// Since is when this state began, by its own clock; zero if it does not say.
	Since time.Time
	// ReapAfter is how long it may be silent before a waiter reaps it: its session timeout plus its grace. It is
	// zero if the member announces no time.
	ReapAfter time.Duration
	// Away is true for a holder with [WithReconnect] that does not answer. Its reservation keeps the lock until it
	// returns, or until the reservation expires. Holders and Permits also set it with PeriodOnly.
	Away bool
	// Slot is the slot of a holder in [Permits], and -1 everywhere else.
	Slot int
	// PeriodEnds is the end of the period of [WithHoldAtLeast] that it has begun, by the server's clock; zero if it
	// has none.
	PeriodEnds time.Time
	// PeriodOnly is true if only its period keeps the lock: it does not answer, and has no reservation to return by.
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
