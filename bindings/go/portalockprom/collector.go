// Package portalockprom exports the statistics of a portalock client to Prometheus. It is a module of its own, so that
// portalock itself needs no other module.
//
//	prometheus.MustRegister(portalockprom.NewCollector(client, nil))
//
// docs/metrics.md lists the metrics. Their names use the term "health check" for a heartbeat.
package portalockprom

import (
	portalock "github.com/portalock/portalock/bindings/go"
	"github.com/prometheus/client_golang/prometheus"
)

// number describes a counter or gauge whose value is one field of the client's statistics.
type number struct {
	name, help string
	kind       prometheus.ValueType
	of         func(portalock.Stats) uint64
}

// The help texts must not change: a registry rejects a program's own series of the same name if its help text differs.
var numbers = []number{
	{"hand_overs_total", "Waiters that got the lock because another client had left.", prometheus.CounterValue,
		func(s portalock.Stats) uint64 { return s.HandOvers }},
	{"losses_total", "Held locks that were lost.", prometheus.CounterValue,
		func(s portalock.Stats) uint64 { return s.Losses }},
	{"returns_total", "Holds that continued over a new connection.", prometheus.CounterValue,
		func(s portalock.Stats) uint64 { return s.Returns }},
	{"reaps_total", "Silent holders and waiters that this client disconnected.", prometheus.CounterValue,
		func(s portalock.Stats) uint64 { return s.Reaps }},
	{"health_checks_total", "Health checks that were sent.", prometheus.CounterValue,
		func(s portalock.Stats) uint64 { return s.HealthChecks }},
	{"connections_total", "Connections that were made.", prometheus.CounterValue,
		func(s portalock.Stats) uint64 { return s.Connections }},
	{"held", "Locks that are held now.", prometheus.GaugeValue,
		func(s portalock.Stats) uint64 { return s.Held }},
	{"waiting", "Acquires that are running now.", prometheus.GaugeValue,
		func(s portalock.Stats) uint64 { return s.Waiting }},
	{"stalled", "Running acquires that cannot use the server.", prometheus.GaugeValue,
		func(s portalock.Stats) uint64 { return s.Stalled }},
}

type collector struct {
	client          *portalock.Client
	acquires, waits *prometheus.Desc
	// One description for each entry of the package variable numbers, in the same order.
	numbers []*prometheus.Desc
}

// NewCollector returns a collector for the statistics of a client. The labels are added to all its metrics, and may be
// nil. If several clients share a registry, each needs different label values.
//
// A scrape sends nothing to the server. A closed client has no metrics, and does not fail the scrape.
func NewCollector(client *portalock.Client, labels prometheus.Labels) prometheus.Collector {
	describe := func(name, help string, variable ...string) *prometheus.Desc {
		return prometheus.NewDesc("portalock_"+name, help, variable, labels)
	}
	c := &collector{
		client:   client,
		acquires: describe("acquires_total", "Acquires that have ended, by outcome.", "outcome"),
		waits:    describe("wait_seconds", "How long acquires have waited. Those without a wait do not count."),
	}
	for _, each := range numbers {
		c.numbers = append(c.numbers, describe(each.name, each.help))
	}
	return c
}

func (c *collector) Describe(to chan<- *prometheus.Desc) {
	to <- c.acquires
	to <- c.waits
	for _, description := range c.numbers {
		to <- description
	}
}

func (c *collector) Collect(to chan<- prometheus.Metric) {
	stats, err := c.client.Stats()
	if err != nil {
		return
	}
	outcomes := map[string]uint64{
		"granted": stats.Acquires, "locked": stats.Locked, "timeout": stats.Timeouts,
		"cancelled": stats.Cancelled, "failed": stats.Failed,
	}
	for outcome, count := range outcomes {
		to <- prometheus.MustNewConstMetric(c.acquires, prometheus.CounterValue, float64(count), outcome)
	}
	for i, each := range numbers {
		to <- prometheus.MustNewConstMetric(c.numbers[i], each.kind, float64(each.of(stats)))
	}
	buckets := map[float64]uint64{}
	for _, bucket := range stats.Waits.Buckets {
		buckets[bucket.Bound.Seconds()] = bucket.Count
	}
	to <- prometheus.MustNewConstHistogram(c.waits, stats.Waits.Count, stats.Waits.Sum.Seconds(), buckets)
}
