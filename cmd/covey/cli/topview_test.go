package cli

import (
	"fmt"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

// busyTop returns a report that includes unresponsive nodes.
func busyTop(interval string) *wire.Top {
	window, err := time.ParseDuration(interval)
	if err != nil {
		window = time.Second
	}
	float := func(f float64) *float64 { return &f }
	return &wire.Top{
		Time: time.Date(2026, 11, 23, 17, 0, 0, 0, time.UTC), WindowMS: window.Milliseconds(), ClusterID: "0b1c5a1e-58a0-4a2d-8f0e-1c1f3c1d2e3f",
		Leader: "rack-1", Alive: 2, CallsPerSecond: 1234.5, InFlight: 12, Queued: 3, Missing: []string{"rack-3"},
		Nodes: []wire.TopNode{
			{
				ID: "n1", Name: "rack-1", Leader: true, Alive: true, CPUPercent: float(63.2), MemoryUsedBytes: 12 << 30, MemoryLimitBytes: 18 << 30,
				Idle: 4, Busy: 10, Starting: 1, InFlight: 11, Queued: 3, CallsPerSecond: 234.5,
			},
			{ID: "n2", Name: "rack-2", Alive: true, Draining: true, MemoryLimitBytes: 18 << 30, Busy: 1, InFlight: 1, CallsPerSecond: 1000},
			{ID: "n3", Name: "rack-3", Error: "did not answer"},
			{ID: "n4", Name: "rack-4", Alive: true, Error: "did not answer"},
		},
		Functions: []wire.TopFunction{
			{
				App: "default", Function: "hello", Version: 2, Aliases: []string{"live", "stable"}, Calls: 1230, CallsPerSecond: 1230, InFlight: 2,
				Instances: 11, Nodes: 2, ColdRatio: float(0), P50MS: float(0.31), P99MS: float(4.6),
			},
			{
				App: "shop", Function: "photographs-thumbnail", Version: 17, Aliases: []string{"live"}, Calls: 4, Errors: 1, Cold: 1, CallsPerSecond: 4.5,
				ErrorsPerSecond: 0.5, InFlight: 10, Queued: 3, Instances: 4, Starting: 1, Nodes: 1, ColdRatio: float(0.25), P50MS: float(812), P99MS: float(12345),
			},
			{App: "shop", Function: "idle", Version: 1, Instances: 1, Nodes: 1},
		},
	}
}

func TestEverySortOrdersFunctions(t *testing.T) {
	t.Parallel()
	for _, by := range topSorts() {
		up, down := busyTop(""), busyTop("")
		topOrder{by: by}.sortFunctions(up.Functions)
		topOrder{by: by, reverse: true}.sortFunctions(down.Functions)
		if fmt.Sprint(up.Functions) == fmt.Sprint(down.Functions) {
			t.Errorf("sorting by %s has no effect", by)
		}
	}
}

func TestPercentCellNeverRoundsToZeroOrHundred(t *testing.T) {
	t.Parallel()
	for ratio, want := range map[float64]string{0: "0%", 0.00001: "<0.1%", 0.012: "1.2%", 0.25: "25%", 0.9999: "99%", 1: "100%"} {
		if got := percentCell(ratio); got != want {
			t.Errorf("%v is shown as %q, want %q", ratio, got, want)
		}
	}
}
