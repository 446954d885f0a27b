package portalock

import (
	"os"
	"time"
)

// atMost returns the time that a test allows for a step that takes less than d on a quiet machine. It adds 10 s for a
// busy machine, except under "./dev soak times", which sets PORTALOCK_EXACT_TIMES.
func atMost(d time.Duration) time.Duration {
	if os.Getenv("PORTALOCK_EXACT_TIMES") != "" {
		return d
	}
	return d + 10*time.Second
}
