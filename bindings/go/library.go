package portalock

// #include <portalock.h>
import "C"

import "fmt"

// The first release of the C library that has every function which this package calls. It is not the version of the
// package: an older library that has them all works.
const oldestMajor, oldestMinor = 0, 6

// checkLibrary refuses a shared library that lacks functions. The system looks for each function only at its first
// call, so it would end the process later, with a lock held.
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
