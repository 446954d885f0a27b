package main

import (
	"fmt"
	"net/http"
)

// handleMetrics writes the metrics by hand, so that the example has no dependencies. If you use the Prometheus client,
// register portalockprom.NewCollector, which has these portalock metrics and more, and a GaugeFunc for service_leader.
func (s *service) handleMetrics(w http.ResponseWriter, _ *http.Request) {
	requests, err := s.locks.Stats()
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	election, err := s.leaderClient.Stats()
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	// portalock_held cannot show who leads, because it also counts the locks of requests.
	var leader uint64
	if s.leading.Load() {
		leader = 1
	}

	w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
	write := func(name, kind, help string, value uint64) {
		fmt.Fprintf(w, "# HELP %s %s\n# TYPE %s %s\n%s %d\n", name, help, name, kind, name, value)
	}
	write("service_leader", "gauge", "1 if this instance is the leader, otherwise 0.", leader)
	write("portalock_held", "gauge", "Locks that are held now.", requests.Held+election.Held)
	write("portalock_waiting", "gauge", "Acquires that are running now.", requests.Waiting+election.Waiting)
	write("portalock_stalled", "gauge", "Running acquires that cannot use the server.", requests.Stalled+election.Stalled)
	write("portalock_losses_total", "counter", "Held locks that were lost.", requests.Losses+election.Losses)
}
