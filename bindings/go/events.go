package portalock

// #include <portalock.h>
//
// typedef struct {
//     /* 0 if there is no event. */
//     pl_event_type type;
//     pl_status status;
//     uintptr_t tag;
//     /* The event, if its message is needed. The caller frees it. */
//     pl_event *failure;
// } fetched;
//
// /* Fetches the oldest event and its data in one call from Go. */
// static fetched fetch(const pl_client *client)
// {
//     fetched result = {0, PL_OK, 0, NULL};
//     pl_event *event = NULL;
//     if (pl_client_next_event(client, 0, &event, NULL) != PL_OK || event == NULL)
//         return result;
//     result.type = pl_event_type_of(event);
//     result.status = pl_event_status(event);
//     result.tag = (uintptr_t)pl_lock_data(pl_event_lock(event));
//     if (result.status == PL_OK)
//         pl_event_free(event);
//     else
//         result.failure = event;
//     return result;
// }
//
// /* Stores the tag by which an event finds its Mutex. The tag is a number, because C must not keep a Go pointer. */
// static void adopt(pl_lock *lock, uintptr_t tag) { pl_lock_set_data(lock, (void *)tag, NULL); }
import "C"

import "os"

// event is a copy in Go memory of an event of the C library, so that the original can be freed at once.
type event struct {
	kind   int
	status Status
	tag    uintptr
	words  string
}

func (e event) result() error {
	if e.status == C.PL_OK {
		return nil
	}
	return newError(e.status, e.words)
}

// constructor calls a function of the library that makes a lock object.
type constructor func(*C.pl_client, *C.pl_lock_options, **C.pl_lock, **C.pl_error) C.pl_status

// add makes a lock object in the library, and registers it under a new tag, a number by which its events find it. add
// does not hold k.mu while it makes the object, because that can be slow, and the delivery of each event needs k.mu.
// Without a name, add takes the one that the library gives to the object.
func (k *clientCore) add(name string, s *mutexSettings, construct constructor) (*mutexCore, error) {
	client, err := k.use()
	if err != nil {
		return nil, err
	}
	// The output parameters escape to the heap, so one variable saves an allocation.
	var out struct {
		handle *C.pl_lock
		e      *C.pl_error
	}
	if err := failure(construct(client, s.handle, &out.handle, &out.e), out.e); err != nil {
		if closed := k.shut(); closed != nil {
			return nil, closed
		}
		return nil, err
	}
	handle, tag := out.handle, k.lastTag.Add(1)
	C.adopt(handle, C.uintptr_t(tag))
	if name == "" {
		name = C.GoString(C.pl_lock_name(handle))
	}
	mutex := newMutexCore(k, handle, tag, name, s)
	if !k.register(mutex) {
		C.pl_lock_free(handle)
		return nil, closedError("the Client")
	}
	return mutex, nil
}

// register makes the client deliver events to this mutex. It returns false if the client is closed or is shutting down.
func (k *clientCore) register(mutex *mutexCore) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.handle == nil || k.shutdown != nil {
		return false
	}
	k.mutexes[mutex.tag] = mutex
	k.registered.Add(1)
	return true
}

// remove makes the client ignore the events of a lock.
func (k *clientCore) remove(tag uintptr) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.mutexes[tag] != nil {
		delete(k.mutexes, tag)
		k.registered.Done()
	}
}

// pump handles events until the client is freed.
func (k *clientCore) pump(handle *C.pl_client) {
	defer close(k.ended)
	pumpEvents(k.ready, func() bool { return k.handleNext(handle) })
}

// pumpEvents calls handleNext for each event until the file ready is closed. It never reads from the file, which is
// readable as long as there are events. Go's poller reports only the moment when a file becomes readable, so the queue
// has to be checked before each wait. RawConn.Read calls handleNext after it has cleared earlier notifications and
// before it waits, so no event is missed.
func pumpEvents(ready *os.File, handleNext func() bool) {
	poller, err := ready.SyscallConn()
	for err == nil {
		err = poller.Read(func(uintptr) bool { return handleNext() })
	}
}

// handleNext handles the next event, and returns whether there was one.
func (k *clientCore) handleNext(handle *C.pl_client) bool {
	e, some := fetchEvent(handle)
	if some {
		k.dispatch(e)
	}
	return some
}

func fetchEvent(handle *C.pl_client) (event, bool) {
	raw := C.fetch(handle)
	e := event{kind: int(raw._type), status: Status(raw.status), tag: uintptr(raw.tag)}
	if raw.failure != nil {
		e.words = C.GoString(C.pl_event_message(raw.failure))
		C.pl_event_free(raw.failure)
	}
	return e, e.kind != 0
}

func (k *clientCore) dispatch(e event) {
	k.mu.Lock()
	mutex := k.mutexes[e.tag]
	k.mu.Unlock()
	if mutex == nil {
		return // The Mutex was closed meanwhile, or the event belongs to no lock.
	}
	switch e.kind {
	case C.PL_EVENT_ACQUIRED:
		mutex.onAcquired(e)
	case C.PL_EVENT_LOST:
		mutex.onLost(newError(StatusLost, e.words))
	case C.PL_EVENT_VERIFIED:
		mutex.onVerified(e.result())
	case C.PL_EVENT_RELEASED:
		mutex.released <- e.result()
	case C.PL_EVENT_TROUBLE:
		mutex.onTrouble(newError(e.status, e.words))
	}
}
