package portalock

/*
#include <portalock.h>

// This is the newest function that the package needs. A weak reference is null if the library lacks it.
__attribute__((weak)) void pl_hold_cover(const pl_lock *lock, pl_hold hold);

static bool has_newest_function(void) { return pl_hold_cover != NULL; }
*/
import "C"

import "fmt"

// checkLibrary fails if the installed C library is too old to have all functions. The dynamic linker looks a function
// up only at its first call, so a missing one would end the process later, perhaps while it holds a lock.
func checkLibrary() error {
	if C.has_newest_function() {
		return nil
	}
	return newError(StatusUnsupported, fmt.Sprintf(
		"libportalock %s is too old for this Go package: install the library of the same release",
		C.GoString(C.pl_version())))
}

// cover is the only caller of the newest function, because a call from another file would make the reference strong.
func cover(lock *C.pl_lock, hold C.pl_hold) { C.pl_hold_cover(lock, hold) }
