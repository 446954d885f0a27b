package portalockprom

import (
	"context"
	"errors"
	"testing"
	"time"

	portalock "github.com/portalock/portalock/bindings/go"
	"github.com/prometheus/client_golang/prometheus"
)

// gather returns the values of all metrics. A key is the metric's name followed by its label values. The value of a
// histogram is its count, and further keys have its sum and its first and last bucket.
func gather(t *testing.T, registry *prometheus.Registry) map[string]float64 {
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	values := map[string]float64{}
	for _, family := range families {
		for _, metric := range family.Metric {
			key := family.GetName()
			for _, label := range metric.Label {
				key += " " + label.GetValue()
			}
			waits := metric.GetHistogram()
			values[key] = metric.GetCounter().GetValue() + metric.GetGauge().GetValue() + float64(waits.GetSampleCount())
			if buckets := waits.GetBucket(); len(buckets) > 0 {
				values[key+" sum"] = waits.GetSampleSum()
				values[key+" first"] = float64(buckets[0].GetCumulativeCount())
				values[key+" last"] = float64(buckets[len(buckets)-1].GetCumulativeCount())
			}
		}
	}
	return values
}

func TestARegistryGetsTheNumbersOfEachOpenClient(t *testing.T) {
	registry, clients := prometheus.NewPedanticRegistry(), map[string]*portalock.Client{}
	for _, name := range []string{"a", "b"} {
		client, err := portalock.NewClient("memory://collector")
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		clients[name] = client
		registry.MustRegister(NewCollector(client, prometheus.Labels{"client": name}))
	}
	var values map[string]float64
	err := clients["a"].WithLock(context.Background(), "lock", func(ctx context.Context) error {
		defer func() { values = gather(t, registry) }()
		return clients["b"].WithLock(ctx, "lock", nil, portalock.WithTimeout(500*time.Millisecond))
	})
	if !errors.Is(err, portalock.ErrTimeout) {
		t.Fatal(err)
	}
	for key, wanted := range map[string]float64{
		"acquires_total a granted": 1, "acquires_total b granted": 0, "acquires_total b timeout": 1,
		"held a": 1, "held b": 0, "losses_total a": 0, "connections_total a": 1,
		"wait_seconds a": 0, "wait_seconds b": 1, "wait_seconds b first": 0, "wait_seconds b last": 1,
	} {
		if got, some := values["portalock_"+key]; !some || got != wanted {
			t.Error(key, got, some)
		}
	}
	if seconds := values["portalock_wait_seconds b sum"]; seconds < 0.4 || seconds > 60 {
		t.Error(seconds)
	}
	clients["a"].Close()
	if left := gather(t, registry); len(left) != len(values)/2 {
		t.Error(left)
	}
}

func TestAProgramCanAddSeriesWithTheReleasedHelpTexts(t *testing.T) {
	client, err := portalock.NewClient("memory://help")
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(NewCollector(client, prometheus.Labels{"client": "a"}))
	for name, help := range map[string]string{
		"hand_overs_total":    "Waiters that got the lock because another client had left.",
		"losses_total":        "Held locks that were lost.",
		"returns_total":       "Holds that continued over a new connection.",
		"reaps_total":         "Silent holders and waiters that this client disconnected.",
		"health_checks_total": "Health checks that were sent.",
		"connections_total":   "Connections that were made.",
		"held":                "Locks that are held now.",
		"waiting":             "Acquires that are running now.",
		"stalled":             "Running acquires that cannot use the server.",
	} {
		options := prometheus.GaugeOpts{Name: "portalock_" + name, Help: help, ConstLabels: prometheus.Labels{"client": "b"}}
		if err := registry.Register(prometheus.NewGauge(options)); err != nil {
			t.Error(err)
		}
	}
}
