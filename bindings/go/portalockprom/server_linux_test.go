package portalockprom

import "syscall"

// Only Linux can end a server when its test process is killed.
func init() { serverAttributes.Pdeathsig = syscall.SIGKILL }
