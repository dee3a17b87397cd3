package scale

import (
	"math"
	"time"

	"github.com/covey-dev/covey/internal/capacity"
)

const (
	// loadMemory is the time over which Headroom averages. A single burst then starts nothing.
	loadMemory = 5 * time.Second
	// serialFor is how long a version counts as an event loop after a sample has shown that.
	serialFor = time.Minute
)

// Headroom says how many instances a version needs before any queue forms. An event loop uses one CPU
// whatever its concurrency, so its calls wait behind each other long before it is fully used.
//
// The zero value has seen no calls.
type Headroom struct {
	at time.Time
	// These sums over the finished calls decay with loadMemory. cpu and squares are in seconds.
	calls, cpu, squares float64
	serialUntil         time.Time
}

// Finished adds a call, with the CPU time that the kernel has charged since the previous one.
func (h *Headroom) Finished(now time.Time, cpu, took time.Duration) {
	kept := h.kept(now)
	h.at = now
	h.calls = kept*h.calls + 1
	h.cpu = kept*h.cpu + cpu.Seconds()
	own := cpu.Seconds()
	if cpu < took/2 { // a call that mostly waits is also charged for those that overlap it
		own = h.cpu / h.calls
	}
	h.squares = kept*h.squares + own*own
}

// Observe looks for an instance that leaves calls unread while it computes on one thread. Go or Java
// would use another CPU, and so gain nothing from another instance.
func (h *Headroom) Observe(now time.Time, in Instance) {
	if in.Running > 1 && in.Lag > 0 && in.Runnable == 1 {
		h.serialUntil = now.Add(serialFor)
	}
}

// Instances returns the fewest instances whose calls wait at most [capacity.Delay] on average, but
// no more than there are CPUs. It returns 0 if one is enough, or if the mean call computes for less than that.
func (h *Headroom) Instances(now time.Time, cpus float64) int {
	computes := h.cpu > h.calls*capacity.Delay.Seconds()
	if !now.Before(h.serialUntil) || !computes {
		return 0
	}
	load := h.kept(now) * h.cpu / loadMemory.Seconds()
	residual := h.squares / (2 * h.cpu)
	most := int(math.Round(cpus))
	if uneven := residual > 4*h.cpu/h.calls; uneven { // one more lets short calls pass long ones that hold every CPU
		most++
	}
	n := min(int(load)+1, most)
	for n < most && meanWait(load, residual, n) > capacity.Delay.Seconds() {
		n++
	}
	if n <= 1 {
		return 0
	}
	return n
}

func (h *Headroom) kept(now time.Time) float64 {
	return math.Exp(-float64(now.Sub(h.at)) / float64(loadMemory))
}

// meanWait is Sakasegawa's approximation for an M/G/n queue ("An approximation formula Lq ≃ α·ρ^β/(1−ρ)",
// 1977). load is in CPUs and below n, and residual is the mean time that a running call has left.
func meanWait(load, residual float64, n int) float64 {
	servers := float64(n)
	use := load / servers
	return residual * math.Pow(use, math.Sqrt(2*(servers+1))-1) / (servers * (1 - use))
}
