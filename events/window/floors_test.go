package window_test

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/covey-dev/covey/events/window"
)

var (
	pools     = flag.Uint64("pools", 100, "how many random pools each test tries")
	apart     = flag.Bool("apart", false, "the windows of a random pool cannot see each other, and begin together")
	firstPool = flag.Uint64("first-pool", 0, "the seed of the first random pool")
)

// each runs the workloads on a small and a larger cluster, with a few seeds.
func each(t *testing.T, workloads map[string]workload, holds func(workload, report) bool) {
	t.Parallel()
	for name, w := range workloads {
		for _, w.cpus = range []int{2, 6} {
			t.Run(fmt.Sprintf("%s, %d CPUs", name, w.cpus), func(t *testing.T) {
				for w.seed = range uint64(4) {
					if got := w.run(w.seed, 0); !holds(w, got) {
						t.Errorf("seed %d: %v", w.seed, got)
					}
				}
			})
		}
	}
}

// protects reports whether no more calls have timed out than in plain pools, and the pool was busy with a short line.
// That is one in which calls take so many times as long as without it, or twice as long as in plain pools.
func (w workload) protects(got report, slowdown time.Duration) bool {
	if got.busy < 0.8 {
		return false
	}
	if got.timeouts == 0 && got.mean <= slowdown*got.length {
		return true
	}
	plain := w.run(w.seed, window.PlainPool)
	return got.timeouts <= plain.timeouts && got.mean <= max(slowdown*got.length, 2*plain.mean)
}

func keepsAShortLine(w workload, got report) bool { return w.protects(got, 4) }

// These are the pools of TestIntegrationQueuesKeepTheirFloors, in which a window must do better than a plain pool.
func TestWindowsDoBetterThanPlainPoolsInSmallPools(t *testing.T) {
	t.Parallel()
	missed := 0
	for name, w := range map[string]workload{
		"one queue":  {calls: 1500, length: even(200 * ms), pool: pool(12, 12), timeout: 10 * time.Second},
		"two queues": {queues: 2, stagger: 1300 * ms, calls: 900, length: even(200 * ms), pool: pool(8, 8), timeout: 10 * time.Second},
		"two apps":   {queues: 2, stagger: 2000 * ms, calls: 1200, length: even(300 * ms), pool: pool(16, 16), timeout: 10 * time.Second},
		"slow calls": {queues: 2, stagger: 12 * time.Second, calls: 400, length: even(2 * time.Second), pool: pool(20, 20), timeout: 30 * time.Second},
		"refusals":   {refuses: true, calls: 800, length: even(500 * ms), pool: pool(10, 10), timeout: 30 * time.Second},
	} {
		for seed := range uint64(20) {
			w.stagger += 13 * ms
			if got := w.run(seed, 0); got.timeouts > 0 || got.median > 4*got.length || got.failed > w.calls*2/5 || got.busy < 0.8 {
				missed++
				t.Logf("%s, seed %d: %v", name, seed, got)
			}
		}
	}
	if missed > 2 {
		t.Errorf("%d of 100 runs miss a floor", missed)
	}
}

func TestHealthyEventsBeginSoonBehindSomeThatHang(t *testing.T) {
	workloads := map[string]workload{}
	for _, timeout := range []time.Duration{2 * time.Second, 5 * time.Second, 30 * time.Second, 5 * time.Minute} {
		for _, before := range []int{0, 5, 50, 2000} {
			for _, length := range []time.Duration{50 * ms, timeout / 10} {
				workloads[fmt.Sprintf("after %d of %v, timeout %v", before, length, timeout)] = workload{
					calls: before + 301, length: even(length), timeout: timeout, places: 150, bad: between(before, before+300), failsAfter: forever,
				}
			}
		}
	}
	each(t, workloads, func(w workload, got report) bool {
		return got.lastBegan-got.firstBad <= 3*w.timeout && got.timeouts == 0
	})
}

func TestQueuesShareAPool(t *testing.T) {
	const timeout = 30 * time.Second
	each(t, map[string]workload{
		"8 places, 200 ms":        {queues: 2, calls: 10_000, length: even(200 * ms), pool: pool(8, 8), timeout: timeout},
		"8 places, short timeout": {queues: 2, calls: 7000, length: even(200 * ms), pool: pool(8, 8), timeout: 8 * time.Second},
		"24 places, skewed":       {queues: 2, calls: 20_000, length: skewed(200 * ms), pool: pool(24, 24), timeout: timeout},
		"20 places, 2 s":          {queues: 2, calls: 4000, length: even(2 * time.Second), pool: pool(20, 20), timeout: timeout},
		"100 places, 50 ms":       {queues: 2, calls: 50_000, length: even(50 * ms), pool: pool(100, 100), timeout: timeout},
	}, keepsAShortLine)
}

// Each node has its own window for a Kafka topic, and cannot see those of the others.
// Uneven calls can still take over four times as long until a regular probe; the flag -apart shows how often.
func TestNodesDoNotOutbidEachOther(t *testing.T) {
	workloads := map[string]workload{}
	for _, nodes := range []int{2, 3} {
		for name, w := range map[string]workload{
			"34 places, 160 ms": {calls: 6000, length: even(160 * ms), pool: pool(34, 34)},
			"20 places, 1.4 s":  {calls: 1500, length: even(1400 * ms), pool: pool(20, 20)},
		} {
			w.queues, w.apart, w.stagger, w.timeout = nodes, true, 20*ms, time.Minute
			workloads[fmt.Sprintf("%d nodes, %s", nodes, name)] = w
		}
	}
	each(t, workloads, keepsAShortLine)
}

func TestNoCallTimesOutInAPoolOfManyQueues(t *testing.T) {
	const timeout = 30 * time.Second
	each(t, map[string]workload{
		"three, 500 ms": {queues: 3, calls: 8000, length: even(500 * ms), pool: pool(16, 16), timeout: timeout},
		"eight, 200 ms": {queues: 8, calls: 12_000, length: even(200 * ms), pool: pool(32, 32), timeout: timeout},
	}, func(_ workload, got report) bool { return got.timeouts == 0 && got.busy >= 0.8 })
}

// randomPool returns backlogs that share a pool. The first calls of all queues, which begin before any result, fit into the timeout.
func randomPool(seed uint64) workload {
	r := rand.New(rand.NewPCG(seed, 7))
	between := func(low, high float64) float64 { return low * math.Pow(high/low, r.Float64()) }
	w := workload{queues: []int{1, 2, 2, 2, 3, 8}[r.IntN(6)], cpus: []int{2, 6, 12}[r.IntN(3)], refuses: r.IntN(5) == 0}
	length := time.Duration(between(0.05, 5) * float64(time.Second))
	timeout := []time.Duration{10 * time.Second, 30 * time.Second, 5 * time.Minute}[r.IntN(3)]
	places := int(between(float64(w.queues*w.cpus)/2, 200)) + 1
	w.pool = pool(places, places)
	w.timeout = max(timeout, 6*length, 2*length*time.Duration(5*w.queues*w.cpus)/time.Duration(places))
	switch r.IntN(3) {
	case 0:
		w.length = even(length)
	case 1:
		w.length = func(r *rand.Rand, _ int) time.Duration {
			return time.Duration(float64(length) * min(math.Exp(0.7*r.NormFloat64()), 4))
		}
		w.timeout = max(w.timeout, 20*length)
	case 2:
		w.length = either(length/10, length)
	}
	w.calls = min(max(150*places, int(60*float64(places)/length.Seconds()))/w.queues, 15_000)
	return w
}

// unusualPool varies a random pool: when its queues begin, how their calls differ, and in which order it serves them.
func unusualPool(seed uint64) workload {
	w := randomPool(seed)
	r := rand.New(rand.NewPCG(seed, 8))
	var mean time.Duration
	for i := range 100 {
		mean += w.length(r, i) / 100
	}
	w.stagger = time.Duration(float64(mean) * math.Pow(300/float64(w.queues*w.queues), r.Float64()) / 4)
	switch r.IntN(4) {
	case 0:
		w.cached = 0.8 * r.Float64()
		w.calls = int(float64(w.calls) / (1 - w.cached))
	case 1:
		w.oddFactor = math.Pow(0.25, r.Float64())
	case 2:
		w.unordered = true
		w.timeout *= 3 // an unlucky call waits much longer than the others
	}
	return w
}

// keepsFloors allows one in so many pools to miss them.
func keepsFloors(t *testing.T, pool func(seed uint64) workload, oneIn uint64) {
	t.Parallel()
	var missed uint64
	for seed := *firstPool; seed < *firstPool+*pools; seed++ {
		w := pool(seed)
		if *apart {
			w.apart, w.stagger = true, 20*ms
		}
		if err := checkFloors(w, seed); err != nil {
			missed++
			t.Log(err)
		}
	}
	if missed > *pools/oneIn {
		t.Errorf("%d of %d pools miss a floor", missed, *pools)
	}
}

func checkFloors(w workload, seed uint64) error {
	w.seed = seed
	slowdown := time.Duration(4)
	if w.queues > 2 {
		slowdown = 10
	}
	if got := w.run(seed, 0); !w.protects(got, slowdown) {
		return fmt.Errorf("seed %d, %d queues, %d places, calls of %v: %v", seed, w.queues, w.pool(0), got.length, got)
	}
	return nil
}

func TestRandomPoolsStayBusyWithAShortLine(t *testing.T)  { keepsFloors(t, randomPool, 20) }
func TestUnusualPoolsStayBusyWithAShortLine(t *testing.T) { keepsFloors(t, unusualPool, 10) }

// In these pools, the first calls are slow by chance, so the window grows to ten or more times the pool's size.
func TestAProbeDrainsThePoolAfterAnyOvershoot(t *testing.T) {
	t.Parallel()
	for _, seed := range []uint64{500165, 500394, 500955} {
		if err := checkFloors(randomPool(seed), seed); err != nil {
			t.Error(err)
		}
	}
}

// These pools refuse only the calls that miss a cache, so the more they refuse, the quicker the other calls seem.
func TestCacheHitsDoNotHideRefusals(t *testing.T) {
	t.Parallel()
	for _, seed := range []uint64{700321, 700729} {
		if err := checkFloors(unusualPool(seed), seed); err != nil {
			t.Error(err)
		}
	}
}

func TestAPoolStaysBusyThroughASlowSpell(t *testing.T) {
	length := func(r *rand.Rand, i int) time.Duration {
		if between(1000, 1240)(i) {
			return even(time.Second)(r, i)
		}
		return even(200*ms)(r, i)
	}
	w := workload{calls: 6000, length: length, pool: pool(8, 8), timeout: 30 * time.Second}
	each(t, map[string]workload{"30 s": w}, keepsAShortLine)
}

func TestHealthyEventsBeginSoonBehindSomeThatFailSlowly(t *testing.T) {
	w := workload{calls: 600, length: even(50 * ms), timeout: 30 * time.Second, places: 150, bad: between(50, 350), failsAfter: 5 * time.Second}
	each(t, map[string]workload{"after 5 s": w}, func(w workload, got report) bool { return got.lastBegan-got.firstBad <= 3*w.timeout })
}

// The quick calls end first, and must not make the window take all calls for quick.
func TestCallsThatNeedNoPlaceDoNotFloodThePool(t *testing.T) {
	const timeout = 30 * time.Second
	each(t, map[string]workload{
		"half of the calls, 20 places": {cached: 0.5, calls: 8000, length: even(time.Second), pool: pool(20, 20), timeout: timeout},
		"four in five, 10 places":      {cached: 0.8, calls: 20_000, length: even(500 * ms), pool: pool(10, 10), timeout: timeout},
		"nine in ten, 40 places":       {cached: 0.9, calls: 60_000, length: even(2 * time.Second), pool: pool(40, 40), timeout: timeout},
	}, func(w workload, got report) bool { // no evidence takes these windows below a plain pool
		return got.timeouts == 0 && got.busy >= 0.8 && w.keepsUp(got)
	})
}

// Calls that have become a little slower look like a full pool until a probe shows otherwise.
func TestAWrongBaseDoesNotLast(t *testing.T) {
	workloads := map[string]workload{}
	for _, later := range []time.Duration{140 * ms, 170 * ms, 200 * ms, 300 * ms} {
		workloads[fmt.Sprint("100 ms, then ", later)] = workload{calls: 60_000, length: then(100*ms, 60, later), timeout: 30 * time.Second}
	}
	each(t, workloads, func(_ workload, got report) bool { return got.most == ceiling && got.took < 30*time.Second })
}

func TestAWindowWithoutNeighborsFollowsSlowerInputs(t *testing.T) {
	workloads := map[string]workload{}
	for _, later := range []time.Duration{200 * ms, time.Second} {
		workloads[fmt.Sprint("100 ms, then ", later)] = workload{apart: true, calls: 20_000, length: then(100*ms, 60, later), timeout: 30 * time.Second}
	}
	// A regular probe comes within 168 durations of a call, and the window then has to grow.
	each(t, workloads, func(_ workload, got report) bool { return got.most == ceiling && got.took < 250*got.length })
}

func TestQueuesThatBeginElsewhereDoNotKeepAPoolIdle(t *testing.T) {
	w := workload{queues: 41, unpooled: 40, stagger: time.Second, calls: 3000, length: even(200 * ms), pool: pool(10, 10), timeout: 30 * time.Second}
	// The first queue needs a minute on a pool that is always busy.
	each(t, map[string]workload{"one a second": w}, func(_ workload, got report) bool { return got.took < 75*time.Second && got.timeouts == 0 })
}

func TestAnUnrelatedQueueRampsUpBesideACrowdedOne(t *testing.T) {
	w := workload{queues: 2, calls: 20_000, length: even(200 * ms), pool: pool(8, 8), timeout: 30 * time.Second, unpooled: 1}
	each(t, map[string]workload{"200 ms": w}, func(_ workload, got report) bool { return got.most >= 2000 && got.timeouts == 0 })
}

func TestMostEventsWaitInsteadOfBeingRefused(t *testing.T) {
	const timeout = 30 * time.Second
	each(t, map[string]workload{
		"10 places, 500 ms": {refuses: true, calls: 800, length: even(500 * ms), pool: pool(10, 10), timeout: timeout},
		"10 places, 1 s":    {refuses: true, calls: 2000, length: even(time.Second), pool: pool(10, 10), timeout: timeout},
		"20 places, 5 s":    {refuses: true, calls: 2000, length: even(5 * time.Second), pool: pool(20, 20), timeout: timeout},
		"50 places, skewed": {refuses: true, calls: 20_000, length: skewed(100 * ms), pool: pool(50, 50), timeout: timeout},
	}, func(w workload, got report) bool { return got.failed < w.calls*2/5 && got.busy >= 0.8 })
}

// All first calls of the second queue are refused, so it has no call running, and knows no duration.
func TestAQueueThatBeginsBesideAFullPoolIsRefusedLessThanAPlainPool(t *testing.T) {
	workloads := map[string]workload{}
	for _, length := range []time.Duration{500 * ms, 2 * time.Second, 5 * time.Second} {
		workloads[fmt.Sprint(length)] = workload{
			queues: 2, stagger: 7 * length / 2, refuses: true, calls: 1500, length: even(length), pool: pool(20, 20), timeout: 30 * time.Second,
		}
	}
	each(t, workloads, func(w workload, got report) bool {
		plain := w.run(w.seed, window.PlainPool)
		return got.failed < plain.failed && got.busy >= 0.8 && shortfall(got, plain) == ""
	})
}

func TestInputsThatFailDoNotHoldOthersBack(t *testing.T) {
	const timeout = 30 * time.Second
	workloads := map[string]workload{}
	for _, share := range []float64{0.1, 0.5, 0.9} {
		bad := func(i int) bool { return rand.New(rand.NewPCG(uint64(i), 0)).Float64() < share }
		workloads[fmt.Sprint(share, " fail")] = workload{calls: 10_000, length: even(200 * ms), timeout: timeout, bad: bad, failsAfter: 5 * ms}
	}
	workloads["a tenth hangs"] = workload{calls: 5000, length: even(50 * ms), timeout: timeout, bad: func(i int) bool { return i%10 == 3 }, failsAfter: forever}
	each(t, workloads, func(_ workload, got report) bool { return got.took < timeout })
}
