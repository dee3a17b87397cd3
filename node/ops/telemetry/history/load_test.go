package history

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/invoke"
)

func TestFinishedScaleOutLeavesATraceThatOutlastsARestart(t *testing.T) {
	t.Parallel()
	start := time.Date(2026, 12, 24, 18, 0, 0, 0, time.UTC)
	now := start
	ours, theirs := state.FunctionKey{App: "shop", Name: "f"}, state.FunctionKey{App: "bank", Name: "f"}
	var load Load
	cfg := Config{
		Dir: t.TempDir(), Now: func() time.Time { return now }, Logger: zerolog.Nop(), Load: func() Load { return load },
		Sample:  func(uint64) ([]invoke.VersionTraffic, uint64) { return nil, 0 },
		Created: func(state.FunctionKey) time.Time { return start },
	}
	h := New(cfg)
	for i, instances := range []uint32{1, 6, 2} {
		load = Load{Functions: map[state.FunctionKey]Level{ours: {instances, 10 * instances}, theirs: {1, 1}}, CPUBusy: uint64(40 * i), CPUTotal: uint64(100 * (i + 1))}
		h.sampleLoad()
	}
	now = now.Add(time.Minute)
	if err := h.endMinute(); err != nil {
		t.Fatal(err)
	}
	h = New(cfg)
	h.load()
	for app, want := range map[string]wire.HistoryLoad{
		"shop": {Start: start, Instances: 6, MemoryBytes: 60 << 20},
		"":     {Start: start, Instances: 7, MemoryBytes: 61 << 20, CPUPercent: 40},
	} {
		got := h.Query(wire.HistoryQuery{App: app, Since: start, Step: 5 * time.Minute, Total: true}).Loads
		if diff := cmp.Diff([]wire.HistoryLoad{want}, got); diff != "" {
			t.Errorf("app %q (-want +got):\n%s", app, diff)
		}
	}
}
