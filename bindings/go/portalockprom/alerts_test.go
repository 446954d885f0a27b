package portalockprom

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"
	"time"

	portalock "github.com/portalock/portalock/bindings/go"
	"github.com/prometheus/client_golang/prometheus"
)

var serverAttributes syscall.SysProcAttr

// alert matches an alert rule in docs/metrics.md. It captures the name of the metric, and the pattern for the label
// "outcome" if the rule has one.
var alert = regexp.MustCompile(`(?m)^increase\((\w+)(?:\{outcome=~"(.*)"\})?\[\w+\]\) > 0$`)

// firing returns for each alert rule whether it would fire, which it does if one of its time series has risen from 0.
func firing(alerts [][]string, values map[string]float64) (fires []bool) {
	for _, parts := range alerts {
		series, sum := regexp.MustCompile("^"+parts[1]+" ?("+parts[2]+")$"), 0.0
		for key, value := range values {
			if series.MatchString(key) {
				sum += value
			}
		}
		fires = append(fires, sum > 0)
	}
	return fires
}

func TestTheManualsAlertsFire(t *testing.T) {
	page, err := os.ReadFile("../../../docs/metrics.md")
	if err != nil {
		t.Skip("the manual is not part of the module")
	}
	alerts := alert.FindAllStringSubmatch(string(page), -1)
	if len(alerts) != 2 {
		t.Fatal(alerts)
	}
	socket := filepath.Join(t.TempDir(), "s")
	server := exec.Command("redis-server", "--port", "0", "--save", "", "--unixsocket", "s")
	server.Dir = filepath.Dir(socket)
	server.SysProcAttr = &serverAttributes
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	defer server.Wait()
	defer server.Process.Kill()
	client, err := portalock.NewClient("unix://" + socket)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(NewCollector(client, nil))
	expect := func(losses, failures bool) {
		t.Helper()
		for end := time.Now().Add(10 * time.Second); ; time.Sleep(2 * time.Millisecond) {
			values := gather(t, registry)
			if fires := firing(alerts, values); fires[0] == losses && fires[1] == failures {
				return
			} else if time.Now().After(end) {
				t.Fatal(fires, values)
			}
		}
	}

	ctx, stop := context.WithTimeout(context.Background(), 30*time.Second)
	defer stop()
	client.WithLock(ctx, "job", func(held context.Context) error {
		expect(false, false)
		server.Process.Kill()
		<-held.Done()
		return nil
	})
	expect(true, false)
	ctx, stop = context.WithTimeout(ctx, 50*time.Millisecond)
	defer stop()
	client.WithLock(ctx, "job", nil)
	expect(true, true)

	go client.WithLock(context.Background(), "standby", nil)
	for end := time.Now().Add(10 * time.Second); gather(t, registry)["portalock_stalled"] != 1; {
		if time.Now().After(end) {
			t.Fatal("a standby does not show the outage")
		}
		time.Sleep(2 * time.Millisecond)
	}
}
