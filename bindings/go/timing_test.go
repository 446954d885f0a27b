package portalock

import (
	"os"
	"time"
)

// atMost returns the upper bound for a step that takes less than d on a quiet machine. Only "./dev soak times" judges d itself.
func atMost(d time.Duration) time.Duration {
	if os.Getenv("PORTALOCK_EXACT_TIMES") != "" {
		return d
	}
	return d + 10*time.Second
}
