package portalockprom

import "syscall"

// Kill the test's Redis server if the test process dies. Only Linux has this setting.
func init() { serverAttributes.Pdeathsig = syscall.SIGKILL }
