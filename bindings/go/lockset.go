package portalock

// #include <portalock.h>
// #include <stdlib.h>
import "C"

import (
	"runtime"
	"unsafe"
)

// maxNameBytes is the library's limit for the length of a lock name. NewLockSet checks it before it copies a name to C,
// because copying many huge names would take long.
const maxNameBytes = 1024

// SetEntry names one lock of a lock set, and the mode in which to take it. The zero value [ModeNone] means exclusive.
type SetEntry struct {
	Name string
	Mode Mode
}

// NewLockSet creates a lock set, which is a Mutex that acquires either all of these locks or none. A set has 1 to 256
// names. A repeated name counts once, and is exclusive if any [SetEntry] with that name is. NewLockSet does not contact
// the server. It fails with [ErrInvalid] or [ErrClosed].
//
// Lock sets never deadlock with each other, and do not starve. If one lock is lost, the whole set is lost. Each name
// has its own mode, so RLock and RAcquire fail with [ErrInvalid]. [Mutex.Name] returns the name that sorts first by
// bytes.
func (c *Client) NewLockSet(entries []SetEntry, options ...MutexOption) (*Mutex, error) {
	// The slices have one spare element, so that &names[0] and &modes[0] below do not panic for an empty set.
	names, modes := make([]*C.char, len(entries)+1), make([]C.pl_mode, len(entries)+1)
	for i, entry := range entries {
		if len(entry.Name) > maxNameBytes {
			return nil, newError(StatusInvalid, "the lock name is longer than 1024 bytes")
		}
		text, err := cString(entry.Name)
		if err != nil {
			return nil, err
		}
		defer C.free(unsafe.Pointer(text))
		if names[i], modes[i] = text, C.pl_mode(entry.Mode); entry.Mode == ModeNone {
			modes[i] = C.PL_MODE_EXCLUSIVE
		}
	}
	c.core.threads.composites.enter()
	defer c.core.threads.composites.leave()
	construct := func(k *C.pl_client, o *C.pl_lock_options, l **C.pl_lock, e **C.pl_error) C.pl_status {
		return C.pl_lockset_new(k, &names[0], &modes[0], C.size_t(len(entries)), o, l, e)
	}
	set, err := withFinalizer(c.newMutex("", options, construct))
	if err != nil {
		return nil, err
	}
	set.core.names = make([]string, len(entries))
	set.core.written = map[string]bool{}
	for i, entry := range entries {
		set.core.names[i] = entry.Name
		if entry.Mode != ModeShared {
			set.core.written[entry.Name] = true
		}
	}
	return set, nil
}

// FencingTokenOf is [Mutex.FencingToken] for one name of a lock set.
//
// Deprecated: Use [Hold.FencingTokenOf]. With this method, a goroutine that asks after its hold has ended can get the
// next holder's fencing token.
func (m *Mutex) FencingTokenOf(name string) (uint64, error) {
	defer runtime.KeepAlive(m)
	return m.core.token(nil, &name)
}
