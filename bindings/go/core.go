package portalock

// #include <portalock.h>
//
// /* Without a callback, the result goes to the event queue. */
// static pl_status start(pl_lock *lock, pl_mode mode, int64_t timeout_ms, pl_error **error)
// {
//     pl_acquired_callback none = {NULL, NULL, NULL};
//     return pl_lock_acquire_start(lock, mode, timeout_ms, none, error);
// }
//
// /* The results of the function of each acquire. Go would have to allocate variables for them. */
// typedef struct { pl_status status; bool held; pl_error *error; } outcome;
//
// static outcome begin_acquire(pl_lock *lock, pl_mode mode, int64_t timeout_ms)
// {
//     outcome result = {PL_OK, false, NULL};
//     result.status = pl_lock_acquire_begin(lock, mode, timeout_ms, &result.held, &result.error);
//     return result;
// }
import "C"

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// mutexCore is a lock and its present acquire. The acquire goes through the gate and starts. It ends in
// onAcquired, when its event comes. After a grant there is a holding, until unlock opens the gate for the
// next goroutine.
type mutexCore struct {
	client    *clientCore
	tag       uintptr
	name      string
	timeout   time.Duration
	tally     tally
	hasPeriod bool
	limit     holdLimit

	failsWhenLocked, isSemaphore bool
	// All names of a lock set, and else only name.
	names []string
	// The names that a lock set holds exclusively; nil if this is no set.
	written map[string]bool
	// Full from the start of an attempt until the attempt has failed, its lock is released, or limit and grace are over.
	gate chan struct{}
	// shut is closed by Close, and freed when Close has nothing more to wait for.
	shut, freed chan struct{}
	// Why Shutdown has no confirmation of the release. Written before freed is closed.
	unconfirmed error

	// Held from the start of a release to its result, so that released never has more than one. It guards disposed.
	releaseMu sync.Mutex
	released  chan error
	disposed  bool

	// Held for short calls only. Never lock it while the mu of the client is held.
	mu      sync.Mutex
	handle  *C.pl_lock
	attempt *attempt
	held    *holding
	late    lateReleases
	// For WithFailWhenLocked: whether a writer has passed the gate, and how many readers wait there. No writer passes
	// while a reader waits, so a reader that was admitted never waits for a writer.
	writerPassed   bool
	waitingReaders int
	// Who has begun the latest attempt.
	taker taker
	// True once the holding of a function was released before that function's end. See caller.
	releasedEarly bool
	// The latest one, which may have ended.
	verification *verification
	// The holding that unlock releases at present. It opens the gate next.
	releasing *holding
	// The handle of a Mutex that was closed during the function of WithLock, or during a release. The end of that
	// function, or else of the release, frees it. keptFor is the holding of the function.
	kept    *C.pl_lock
	keptFor *holding
}

type attempt struct {
	// Closed at the end. err and holding are written before that.
	done    chan struct{}
	err     error
	holding *holding
	// True if the attempt was cancelled.
	abandoned bool
	trouble   *Error
	scoped    bool
}

// taker says who can release a holding.
type taker struct {
	// The goroutine that has locked, if it is known. A Hold needs none.
	owner goroutine
	// True if only a Hold can release it.
	needsHandle bool
}

// holding lasts from a grant to its release.
type holding struct {
	// Closed when the lock is lost, or the Mutex is closed. err is written before that. ended makes it, because most
	// programs do not need it.
	over chan struct{}
	err  error
	id   C.pl_hold
	// True if the end of WithLock releases it.
	scoped bool
	// True if the program was told that the lock is not held. After a pause of the process the hold may still go on.
	denied bool
	// True if UnlockUnused came after Close. The end of WithLock then gives the period back.
	unused atomic.Bool
	taker
	// True if an Unlock of its owner counted for an earlier holding, but may have been meant for this one.
	mayBeUnlocked bool
	// With a limit: the timer of the limit or the grace, and whether both are over.
	timer      *time.Timer
	openedGate bool
}

func newMutexCore(
	client *clientCore, handle *C.pl_lock, tag uintptr, name string, s *mutexSettings,
) *mutexCore {
	return &mutexCore{
		client: client, handle: handle, tag: tag, name: name, timeout: s.timeout, tally: tally{handle},
		hasPeriod: s.hasPeriod, names: []string{name}, released: make(chan error, 1), failsWhenLocked: s.failsWhenLocked,
		gate: make(chan struct{}, 1), shut: make(chan struct{}), freed: make(chan struct{}), limit: s.limit,
	}
}

func (c *mutexCore) use() (*C.pl_lock, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.handle == nil {
		return nil, c.closedError()
	}
	return c.handle, nil
}

// begin starts an attempt, and waits up to 3 ms for its end. It returns the holding if the lock is held by then,
// and otherwise the attempt. The caller has passed the gate. If begin fails, it opens the gate.
func (c *mutexCore) begin(mode C.pl_mode, limit C.int64_t, why purpose) (*holding, *attempt, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.handle == nil {
		c.openGate()
		return nil, nil, c.closedError()
	}
	if c.held != nil {
		c.overtake()
	}
	if why == forNextTerm {
		C.pl_lock_note_lost_term(c.handle)
	}
	scoped := why == forFunction || why == forNextTerm
	if why == forHandle {
		c.taker = taker{needsHandle: true}
	} else {
		c.taker = taker{owner: c.caller()}
	}
	held, err := c.beginOrStart(mode, limit)
	if err != nil {
		c.openGate()
		return nil, nil, err
	}
	if held {
		return c.hold(scoped), nil, nil
	}
	c.attempt = &attempt{done: make(chan struct{}), scoped: scoped}
	return nil, c.attempt, nil
}

// Each goroutine that itself asks the server uses a thread meanwhile. So only a few do that at the same time.
const mostAsking = 2

var asking atomic.Int32

// beginOrStart returns whether the lock is held. If it is not, an event comes at the end of the attempt.
func (c *mutexCore) beginOrStart(mode C.pl_mode, limit C.int64_t) (bool, error) {
	if asking.Add(1) > mostAsking {
		asking.Add(-1)
		return false, c.start(mode, limit)
	}
	defer asking.Add(-1)
	result := C.begin_acquire(c.handle, mode, limit)
	return bool(result.held), failure(result.status, result.error)
}

func (c *mutexCore) start(mode C.pl_mode, limit C.int64_t) error {
	var e *C.pl_error
	return failure(C.start(c.handle, mode, limit, &e), e)
}

// abandon cancels an attempt, and returns whether the attempt was still running. It does not wait for the end
// of the attempt. If the attempt still gets the lock, the lock is released at once. Otherwise it counts as outcome.
func (c *mutexCore) abandon(a *attempt, outcome Status) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.attempt != a {
		return false
	}
	a.abandoned = true
	if outcome == StatusTimeout {
		C.pl_lock_cancel_overdue(c.handle)
	} else {
		C.pl_lock_cancel(c.handle)
	}
	return true
}

func (c *mutexCore) onAcquired(e event) {
	c.mu.Lock()
	defer c.mu.Unlock()
	a := c.attempt
	switch {
	case a == nil || c.handle == nil:
	case e.status == C.PL_OK:
		c.grant(a)
	default:
		c.fail(a, newError(e.status, e.words))
	}
}

// holds returns whether the library holds the lock, however long ago that was verified.
func (c *mutexCore) holds() bool { return C.pl_lock_verified_age(c.handle) >= 0 }

// tell notes an answer to the program about whether the lock is held, and returns it. The caller holds mu.
func (c *mutexCore) tell(held bool) bool {
	if c.held != nil && !held {
		c.held.denied = true
	}
	return held
}

// wasLost returns whether a holding has ended with a loss, or the program had reason to think so.
func (c *mutexCore) wasLost(held *holding) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return held.denied || errors.Is(held.err, ErrLost)
}

func (c *mutexCore) grant(a *attempt) {
	if a.abandoned {
		// That can wait for the server, and the next event may be a loss.
		go c.giveBack(a, c.handle, C.pl_lock_latest_hold(c.handle))
		return
	}
	c.attempt, a.holding = nil, c.hold(a.scoped)
	close(a.done)
}

// hold records that the lock is held from now on.
func (c *mutexCore) hold(scoped bool) *holding {
	held := &holding{id: C.pl_lock_latest_hold(c.handle), scoped: scoped, taker: c.taker}
	if c.limit.span > 0 {
		c.late.settle()
		held.timer = time.AfterFunc(c.limit.span, func() { c.onLimit(held) })
	}
	c.setHeld(held)
	return held
}

// giveBack releases the grant of an abandoned attempt, together with its period, and then ends the attempt.
func (c *mutexCore) giveBack(a *attempt, handle *C.pl_lock, hold C.pl_hold) {
	_ = c.releaseUnused(handle, hold)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.attempt == a {
		c.fail(a, nil)
	}
}

func (c *mutexCore) fail(a *attempt, err error) {
	c.attempt = nil
	a.err = err
	c.openGate()
	close(a.done)
}

func (c *mutexCore) onTrouble(trouble *Error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.attempt != nil {
		c.attempt.trouble = trouble
	}
}

func (c *mutexCore) onLost(loss *Error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// If the library holds the lock, the loss is that of an earlier holding, and Unlock has returned it.
	if c.held != nil && !c.holds() {
		c.held.end(loss)
	}
}

// end ends the holding with an error. The caller holds the mu of the mutexCore.
func (h *holding) end(err error) {
	if h.err != nil {
		return
	}
	h.err = err
	if h.over != nil {
		close(h.over)
	}
}

// ended returns the channel that is closed at the end. The caller holds the mu of the mutexCore.
func (h *holding) ended() <-chan struct{} {
	if h.over == nil {
		h.over = make(chan struct{})
		if h.err != nil {
			close(h.over)
		}
	}
	return h.over
}

// releaseCall says who asks for a release.
type releaseCall struct {
	// The holding of a Hold if byHandle is set, and else that of a function that ends. Unlock names none.
	own      *holding
	byHandle bool
	// True if the period is to be given back.
	unused bool
}

// unlock does not hold mu during the release, because the release may wait for the server.
func (c *mutexCore) unlock(call releaseCall) error {
	handle, held, err := c.letGo(call)
	if err != nil {
		if handle != nil {
			c.free(handle, call.own)
		}
		return err
	}
	if call.unused {
		err = c.releaseUnused(handle, held.id)
	} else {
		err = c.release(handle, held.id)
	}
	mustFree, err := c.endRelease(held, err)
	if mustFree {
		c.unconfirmed = err
		c.free(handle, nil)
	}
	c.leave()
	return err
}

// endRelease takes the result of a release. It returns whether Close has left the handle to unlock, and the error for
// the caller of unlock.
func (c *mutexCore) endRelease(held *holding, err error) (bool, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.releasing = nil
	if err != nil {
		if c.handle == nil && c.kept == nil {
			err = c.closedError()
		}
		held.end(err)
	}
	return c.kept != nil, err
}

// letGo takes the holding to release. With an error it returns a handle only if Close has kept that for the function
// that ends.
func (c *mutexCore) letGo(call releaseCall) (*C.pl_lock, *holding, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.handle == nil {
		return c.letGoAfterClose(call), nil, c.closedError()
	}
	if err := c.admitRelease(call); err != nil {
		return nil, nil, err
	}
	held := c.held
	if !c.regainGate() {
		return nil, nil, held.err
	}
	if held.scoped && (call.own == nil || call.byHandle) {
		c.releasedEarly = true
	}
	held.stopTimer()
	c.setHeld(nil)
	c.releasing = held
	return c.handle, held, nil
}

// letGoAfterClose returns the handle that Close has kept, if the call is the end of its function. The caller holds mu.
func (c *mutexCore) letGoAfterClose(call releaseCall) *C.pl_lock {
	if c.keptFor == nil || call.own != nil && call.own != c.keptFor {
		return nil
	}
	if call.own != nil && !call.byHandle {
		return c.kept
	}
	if call.unused && (call.byHandle || len(c.late.holdings) == 0 || c.keptFor.belongsTo(c.caller())) {
		c.keptFor.unused.Store(true)
	}
	return nil
}

// close returns whether this call closed the Mutex, and whether the lock was held.
func (c *mutexCore) close() (first, held bool) {
	finish, held := c.retire()
	if finish != nil {
		finish()
	}
	return finish != nil, held
}

// retire closes the Mutex for the program. finish does the part that can wait; it is nil if the Mutex was closed before.
func (c *mutexCore) retire() (finish func(), wasHeld bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	handle, held, a := c.handle, c.held, c.attempt
	if handle == nil {
		return nil, false
	}
	c.setHeld(nil)
	c.handle, c.attempt = nil, nil
	close(c.shut)
	// The release may still wait for a thread. A free would release too, but give no period back, and have no result.
	if c.releasing != nil && (c.hasPeriod || c.client.shuttingDown() != nil) {
		c.kept = handle
		return func() {}, false
	}
	if held != nil {
		held.stopTimer()
		held.end(c.closedError())
		if held.scoped {
			// The next holder must not start while the function cleans up.
			c.kept, c.keptFor = handle, held
			return func() {}, true
		}
	}
	if a == nil {
		return func() { c.free(handle, held) }, held != nil
	}
	C.pl_lock_cancel(handle)
	return func() {
		// The event of a grant may be on its way.
		_ = c.releaseUnused(handle, C.pl_lock_latest_hold(handle))
		c.free(handle, nil)
		a.err = c.closedError()
		close(a.done)
	}, false
}

// retireAll retires all mutexes before one of them releases its lock, which another might get.
func retireAll(mutexes []*mutexCore) (finishes []func()) {
	for _, mutex := range mutexes {
		if finish, _ := mutex.retire(); finish != nil {
			finishes = append(finishes, finish)
		}
	}
	return finishes
}

// free frees the handle of a closed Mutex, and ends its holding if there is one.
func (c *mutexCore) free(handle *C.pl_lock, held *holding) {
	switch ctx := c.client.shuttingDown(); {
	case held == nil:
	case held.unused.Load():
		c.unconfirmed = c.releaseUnused(handle, held.id)
	case ctx != nil:
		c.unconfirmed = c.confirmRelease(ctx, handle, held.id)
	}
	c.dispose(handle)
	close(c.freed)
}

// How long Close waits for the functions of WithLock. It needs a limit, because one of them may be its caller.
const closePatience = 500 * time.Millisecond

// awaitFreed waits until these closed mutexes have released their locks, or for this time.
func awaitFreed(patience time.Duration, mutexes ...*mutexCore) {
	late := time.NewTimer(patience)
	defer late.Stop()
	for _, mutex := range mutexes {
		select {
		case <-mutex.freed:
		case <-late.C:
			return
		}
	}
}

func (c *mutexCore) notHeldError() *Error { return newError(StatusNotHeld, c.name+" is not held") }

func (c *mutexCore) closedError() *Error { return closedError("the Mutex " + c.name) }
