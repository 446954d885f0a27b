package main

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"sync"
	"time"

	portalock "github.com/portalock/portalock/bindings/go"
)

// plan describes the requests of bench/src/figures/overload.rs. All times are in nanoseconds.
type plan struct {
	URL, Name               string
	Clients                 int
	Shared                  bool
	Hold, Deadline, Timeout time.Duration
	Arrivals                []time.Duration
}

// outcome has the time at which each finished request has ended, and all errors but timeouts.
type outcome struct {
	sync.Mutex
	Finished []time.Duration
	Errors   []string
}

func (p plan) newClients() []*portalock.Client {
	var options []portalock.ClientOption
	if p.Shared {
		options = append(options, portalock.WithSharedConnection())
	}
	clients := make([]*portalock.Client, p.Clients)
	for i := range clients {
		client, err := portalock.NewClient(p.URL, options...)
		must(err)
		clients[i] = client
	}
	return clients
}

// request does work under the lock that ends with the request's context.
func (p plan) request(client *portalock.Client) error {
	ctx, cancel := context.WithTimeout(context.Background(), p.Deadline)
	defer cancel()
	var options []portalock.MutexOption
	if p.Timeout < p.Deadline {
		options = append(options, portalock.WithTimeout(p.Timeout))
	}
	return client.WithLock(ctx, p.Name, func(ctx context.Context) error {
		select {
		case <-time.After(p.Hold):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}, options...)
}

func (o *outcome) note(err error, at time.Duration) {
	o.Lock()
	defer o.Unlock()
	if err == nil {
		o.Finished = append(o.Finished, at)
	} else if !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, portalock.ErrTimeout) {
		o.Errors = append(o.Errors, err.Error())
	}
}

// flood carries out the plan in this JSON text, and prints the outcome.
func flood(text string) {
	var p plan
	must(json.Unmarshal([]byte(text), &p))
	clients := p.newClients()
	result := &outcome{Finished: []time.Duration{}, Errors: []string{}}
	var requests sync.WaitGroup
	begun := time.Now()
	for i, arrival := range p.Arrivals {
		time.Sleep(time.Until(begun.Add(arrival)))
		requests.Add(1)
		go func(client *portalock.Client) {
			defer requests.Done()
			err := p.request(client)
			result.note(err, time.Since(begun))
		}(clients[i%len(clients)])
	}
	requests.Wait()
	must(json.NewEncoder(os.Stdout).Encode([]any{result.Finished, result.Errors}))
}
