package portalock

// #include <portalock.h>
import "C"

import "fmt"

// oldestMajor and oldestMinor name the first release of the C library that has every function which this package needs.
// The package itself may be newer, and still works with that release.
const oldestMajor, oldestMinor = 0, 6

// checkLibrary fails if the installed C library is too old to have all functions. The dynamic linker looks a function
// up only at its first call, so a missing one would end the process later, perhaps while it holds a lock.
func checkLibrary() error {
	version := C.GoString(C.pl_version())
	var major, minor int
	_, err := fmt.Sscanf(version, "%d.%d", &major, &minor)
	if err != nil || major > oldestMajor || major == oldestMajor && minor >= oldestMinor {
		return nil
	}
	return newError(StatusUnsupported, fmt.Sprintf(
		"libportalock %s is too old for this Go package: install %d.%d or newer", version, oldestMajor, oldestMinor))
}
