// An HTTP service that runs as several instances. It takes a lock for each request, elects a leader for background
// work, exports metrics, and shuts down without dropping a request.
//
//	PORTALOCK_URL=redis://127.0.0.1:6379 service -listen :8080
//	curl -X POST localhost:8080/accounts/42
//	curl localhost:8080/metrics
//
// alerts.yml has the alert rules for Prometheus, and ../../container has a Dockerfile.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
	"time"

	portalock "github.com/portalock/portalock/bindings/go"
)

// Together, these stay below the 30 s that Kubernetes allows between SIGTERM and SIGKILL.
const (
	drainTimeout   = 20 * time.Second
	releaseTimeout = 5 * time.Second
)

type service struct {
	locks        *portalock.Client
	leaderClient *portalock.Client
	workTime     time.Duration
	leading      atomic.Bool
}

func main() {
	address := flag.String("listen", ":8080", "the address to serve")
	workTime := flag.Duration("work", 100*time.Millisecond, "how long the simulated work of a request takes")
	flag.Parse()
	// The URL may contain a password, so it is not a flag: every user of the host could read that.
	url := os.Getenv("PORTALOCK_URL")
	if url == "" {
		log.Fatal("set PORTALOCK_URL to the URL of the Redis server")
	}
	if err := run(url, *address, *workTime); err != nil {
		log.Fatal(err)
	}
}

func run(url, address string, workTime time.Duration) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	// One client serves all requests.
	locks, err := portalock.NewClient(url)
	if err != nil {
		return err
	}
	defer locks.Close()
	// The locks of a busy client share a connection and are lost together, so the leader's lock has its own client.
	leaderClient, err := portalock.NewClient(url)
	if err != nil {
		return err
	}
	defer leaderClient.Close()
	s := &service{locks: locks, leaderClient: leaderClient, workTime: workTime}

	routes := http.NewServeMux()
	routes.HandleFunc("/accounts/", s.handleAccount)
	routes.HandleFunc("/metrics", s.handleMetrics)
	server := &http.Server{Handler: routes, ReadHeaderTimeout: 10 * time.Second}
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	log.Printf("listening on %s", listener.Addr())

	// A signal ends the campaign, so another instance leads while this one still finishes its requests.
	ended := make(chan error, 2)
	go func() { ended <- s.campaign(ctx) }()
	go func() { ended <- server.Serve(listener) }()
	select {
	case <-ctx.Done():
	case err = <-ended:
	}
	stop()

	log.Print("shutting down")
	shutdownErr := s.shutdown(server)
	if err != nil && !errors.Is(err, context.Canceled) {
		return err
	}
	return shutdownErr
}

// shutdown drains the HTTP server first, because Client.Shutdown cancels all work that still runs under a lock.
func (s *service) shutdown(server *http.Server) error {
	drain, cancel := context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	if err := server.Shutdown(drain); err != nil {
		log.Printf("cancelling the remaining requests: %v", err)
	}

	release, cancel := context.WithTimeout(context.Background(), releaseTimeout)
	defer cancel()
	locksErr := s.locks.Shutdown(release)
	leaderErr := s.leaderClient.Shutdown(release)
	if locksErr != nil {
		return fmt.Errorf("releasing the locks: %w", locksErr)
	}
	if leaderErr != nil {
		return fmt.Errorf("resigning as the leader: %w", leaderErr)
	}
	return nil
}
