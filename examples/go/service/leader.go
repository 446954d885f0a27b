package main

import (
	"context"
	"log"
	"time"

	portalock "github.com/portalock/portalock/bindings/go"
)

// campaign runs lead whenever this instance is the leader, until ctx ends. It keeps trying while Redis is down.
func (s *service) campaign(ctx context.Context) error {
	election, err := s.leaderClient.NewMutex("service:leader")
	if err != nil {
		return err
	}
	defer election.Close()
	return election.Campaign(ctx, s.lead)
}

// lead does the work that only one instance may do. It must return promptly when term ends, because the next leader is
// about to start.
func (s *service) lead(term context.Context) error {
	s.leading.Store(true)
	defer s.leading.Store(false)
	log.Print("became the leader")

	ticker := time.NewTicker(time.Minute)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			log.Print("sending reminders") // Your periodic work goes here, with term as its context.
		case <-term.Done():
			log.Printf("no longer the leader: %v", portalock.Cause(term))
			return nil
		}
	}
}
