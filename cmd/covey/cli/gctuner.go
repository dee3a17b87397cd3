package cli

import (
	"context"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
)

const (
	// A busy daemon may accumulate the garbage of a third of a second, within these bounds. Each collection scans
	// the stacks of all running calls and shrinks the idle ones, but a larger heap outgrows the CPU's caches.
	minHeadroom, maxHeadroom = 24 << 20, 128 << 20
	// busyRate and quietRate are the allocation rates, in bytes per second, at which
	// the daemon counts as busy (about 1,000 calls per second) and as idle.
	busyRate  = 4 << 20
	quietRate = 1 << 20
	// quietFor is the number of idle samples before memory is released.
	quietFor  = 10
	paceEvery = time.Second
)

// gcTuner adjusts GOGC to the load. Go's default keeps an idle node at a few MiB, but
// under load it causes twenty collections per second, about a tenth of a warm call's
// CPU time. The tuner gives a busy node more headroom and releases it when idle.
//
// GOGC is process-wide, so this does not belong in package node.
type gcTuner struct {
	read    func() (allocated, live uint64)
	percent func(int) int // debug.SetGCPercent
	free    func()        // debug.FreeOSMemory

	last  uint64 // cumulative bytes allocated at the last sample
	quiet int    // idle samples since the last busy one
	busy  uint64 // the rate of the last busy sample, or 0 once the memory is released
}

func newGCTuner() *gcTuner {
	h := &gcTuner{read: readHeap, percent: debug.SetGCPercent, free: debug.FreeOSMemory}
	h.last, _ = h.read()
	return h
}

// run adjusts GOGC until ctx is done.
func (h *gcTuner) run(ctx context.Context) {
	for backoff.Tick(ctx, paceEvery) {
		h.step()
	}
}

// step takes one sample.
func (h *gcTuner) step() {
	allocated, live := h.read()
	rate := allocated - h.last
	h.last = allocated
	switch {
	case rate >= busyRate:
		h.quiet, h.busy = 0, rate
	case rate < quietRate:
		// Release memory only once per idle period.
		h.quiet++
		if h.quiet == quietFor {
			h.busy = 0
			h.percent(defaultPercent)
			h.free()
		}
	}
	// GOGC is relative to the live heap, which may grow at any rate.
	if h.busy > 0 {
		h.percent(percentFor(live, h.busy))
	}
}

const defaultPercent = 100

// percentFor returns the GOGC value that allows the headroom for an allocation rate above the
// live heap, but at least Go's default. The daemon's memory limit still applies.
func percentFor(live, rate uint64) int {
	headroom := min(max(rate/3, minHeadroom), maxHeadroom)
	return int(max(headroom*100/max(live, 4<<20), defaultPercent))
}

func readHeap() (allocated, live uint64) {
	samples := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64(), samples[1].Value.Uint64()
}
