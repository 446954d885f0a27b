//go:build go1.21

package portalock

import (
	"encoding/json"
	"log/slog"
	"testing"
)

type records chan map[string]any

func (r records) Write(text []byte) (int, error) {
	var record map[string]any
	err := json.Unmarshal(text, &record)
	r <- record
	return len(text), err
}

func TestSlogGetsTheLevelsAndTheFields(t *testing.T) {
	s, written := start(t), make(records, 100)
	mutex := named(t, s.client(t), "slog")
	SetLogger(slog.New(slog.NewJSONHandler(written, nil)))
	defer SetLogger(nil)
	must(t, mutex.Lock(background))
	s.sever(t, "slog")
	var ours []map[string]any
	eventually(t, "two records", func() bool {
		for len(written) > 0 {
			if record := <-written; record["channel"] == "slog" {
				ours = append(ours, record)
			}
		}
		return len(ours) >= 2
	})
	_, isNumber := ours[0]["waited_ms"].(float64)
	if ours[0]["level"] != "INFO" || ours[0]["msg"] != "acquired" || !isNumber {
		t.Fatal(ours[0])
	}
	if ours[1]["level"] != "ERROR" || ours[1]["state"] != "lost" || ours[1]["holder"] != ours[0]["holder"] {
		t.Fatal(ours[1])
	}
}
