package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"strconv"
	"strings"
	"time"

	portalock "github.com/portalock/portalock/bindings/go"
)

// How long a request waits for its account. A deadline on the context would also cut the work short.
const lockTimeout = 10 * time.Second

// handleAccount serves POST /accounts/ID. Across all instances, one request at a time works on an account.
func (s *service) handleAccount(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodPost {
		w.Header().Set("Allow", http.MethodPost)
		http.Error(w, "use POST", http.StatusMethodNotAllowed)
		return
	}
	// The lock's name is made from the parsed ID. Otherwise "7" and "07" would be two locks for one account.
	id, err := strconv.ParseUint(strings.TrimPrefix(r.URL.Path, "/accounts/"), 10, 64)
	if err != nil {
		http.NotFound(w, r)
		return
	}

	err = s.locks.WithLock(r.Context(), fmt.Sprintf("account:%d", id), func(ctx context.Context) error {
		return s.updateAccount(ctx, id)
	}, portalock.WithTimeout(lockTimeout))

	switch {
	case err == nil:
		fmt.Fprintln(w, "updated")
	case errors.Is(err, portalock.ErrTimeout):
		http.Error(w, "the account is busy", http.StatusConflict)
	default:
		// After ErrLost, the work may have been done in part or in full.
		log.Printf("account %d: %v", id, err)
		http.Error(w, "the update was not confirmed", http.StatusServiceUnavailable)
	}
}

// updateAccount stands for your own work. Pass ctx to all that it calls: ctx ends if the lock is lost, or the caller
// hangs up.
func (s *service) updateAccount(ctx context.Context, id uint64) error {
	log.Printf("updating account %d", id)
	select {
	case <-time.After(s.workTime):
		return nil
	case <-ctx.Done():
		return portalock.Cause(ctx)
	}
}
