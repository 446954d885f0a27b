//go:build !cgo

package portalock

// Without cgo, Go leaves out most files of this package, and would only report undefined names. This deliberate type
// error makes the compiler print the real cause instead.
const _ int = "portalock needs cgo: set CGO_ENABLED=1 and install a C compiler"
