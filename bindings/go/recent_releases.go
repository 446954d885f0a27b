package portalock

// #include <portalock.h>
import "C"

import (
	"context"
	"errors"
	"sync"
	"time"
)

// observer returns the holders of a lock or a semaphore.
type observer func(*Client, context.Context, string) ([]Holder, error)

// recentReleases may not have waited for the server. Their holds have ended, so Shutdown cannot ask the library about
// them, and looks at the server.
type recentReleases struct {
	mu sync.Mutex
	// Until when one of them can keep the next holder waiting.
	until time.Time
	// A ring. The server takes the releases of a connection in order, so the latest stand for all.
	latest [16]reservation
	next   int
}

// reservation outlasts an exit, unless the server has read its release.
type reservation struct {
	name, holder string
	until        time.Time
	observe      observer
}

// reservedBy returns the holder id of a hold with a reservation that ends with its release. The caller holds mu.
func (c *mutexCore) reservedBy() string {
	if !c.rules.reconnects || c.rules.hasPeriod || c.observe == nil {
		return ""
	}
	var id [C.PL_HOLDER_ID_SIZE]C.char
	C.pl_lock_holder_id(c.handle, &id[0], C.PL_HOLDER_ID_SIZE, nil)
	return C.GoString(&id[0])
}

func (c *mutexCore) noteRelease(reservedBy string) {
	recent, until := &c.client.recent, time.Now().Add(c.rules.patience())
	recent.mu.Lock()
	defer recent.mu.Unlock()
	if until.After(recent.until) {
		recent.until = until
	}
	if reservedBy != "" {
		recent.latest[recent.next] = reservation{c.name, reservedBy, until, c.observe}
		recent.next = (recent.next + 1) % len(recent.latest)
	}
}

func (c *Client) confirmEarlierReleases(ctx context.Context) error {
	recent := &c.core.recent
	recent.mu.Lock()
	until, latest := recent.until, recent.latest
	recent.until = time.Time{}
	recent.mu.Unlock()
	if time.Now().After(until) {
		return nil
	}
	if _, err := c.Ping(ctx); err != nil {
		return err
	}
	ends := make(chan error)
	for _, one := range latest {
		go func(one reservation) { ends <- one.awaitRemoval(ctx, c) }(one)
	}
	var first error
	for range latest {
		if err := <-ends; first == nil {
			first = err
		}
	}
	return first
}

func (r reservation) awaitRemoval(ctx context.Context, client *Client) error {
	_, hasDeadline := ctx.Deadline()
	for begun := time.Now(); time.Now().Before(r.until); time.Sleep(50 * time.Millisecond) {
		if ctx.Err() != nil {
			return contextError(ctx, r.name, nil)
		}
		if !hasDeadline && time.Since(begun) > 5*time.Second {
			return newError(StatusTimeout, "the server has not confirmed the release of "+r.name+" in time")
		}
		if gone, err := r.isGone(ctx, client); gone || err != nil {
			return err
		}
	}
	return nil
}

func (r reservation) isGone(ctx context.Context, client *Client) (bool, error) {
	// A holder that is leaving may not answer, and must not use up the time of ctx.
	look, stop := context.WithTimeout(ctx, 2*time.Second)
	defer stop()
	holders, err := r.observe(client, look, r.name)
	var problem *Error
	if errors.As(err, &problem) && (problem.Retryable || look.Err() != nil) {
		return false, nil
	}
	for _, holder := range holders {
		if holder.ID == r.holder {
			return false, nil
		}
	}
	return err == nil, err
}
