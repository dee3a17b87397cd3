package window_test

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/events/window"
)

// The yardstick is an ordinary job queue with a plain pool, on the same workload.

var (
	workloads     = flag.Uint64("workloads", 200, "how many random workloads are compared with the plain pool")
	firstWorkload = flag.Uint64("first-workload", 0, "the seed of the first random workload")
)

// isLate allows a quarter more time than the plain pool needs, or ten seconds if that is more.
func isLate(got, plain time.Duration) bool { return got > plain+max(plain/4, 10*time.Second) }

// shortfall returns how a run has fallen short of the plain pool's, or "". It may have no more timeouts,
// and in no group may the slowest healthy call be late.
func shortfall(got, plain report) string {
	if got.timeouts > plain.timeouts {
		return fmt.Sprintf("%d timeouts instead of %d", got.timeouts, plain.timeouts)
	}
	for group, took := range got.latest {
		if limit := plain.latest[group]; isLate(took, limit) {
			return fmt.Sprintf("a call of group %d ends after %.0f s instead of %.0f s", group, took.Seconds(), limit.Seconds())
		}
	}
	return ""
}

func (w workload) keepsUp(got report) bool {
	return shortfall(got, w.run(w.seed, window.PlainPool)) == ""
}

// dice draws a random workload, and notes what it has drawn.
type dice struct {
	*rand.Rand
	notes []string
}

func (d *dice) between(low, high float64) float64 { return low * math.Pow(high/low, d.Float64()) }
func (d *dice) note(format string, args ...any) {
	d.notes = append(d.notes, fmt.Sprintf(format, args...))
}

// share selects a part of the inputs at random.
func (d *dice) share(part float64) func(int) bool {
	seed := d.Uint64()
	return func(i int) bool { return rand.New(rand.NewPCG(seed, uint64(i))).Float64() < part }
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)).Round(ms) }

// randomWorkload returns a workload and its description. Each of its traits is drawn by itself.
func randomWorkload(seed uint64) (workload, string) {
	d := &dice{Rand: rand.New(rand.NewPCG(seed, 9))}
	w := workload{cpus: []int{2, 6, 12}[d.IntN(3)], queues: 1, calls: int(d.between(300, 6000))}
	d.note("%d calls, %d CPUs", w.calls, w.cpus)
	mean := d.lengths(&w)
	places := d.pool(&w)
	d.arrivals(&w, float64(places)/mean.Seconds()/float64(w.queues))
	d.groups(&w, mean)
	d.badInputs(&w)
	return w, strings.Join(d.notes, "; ")
}

// lengths returns their mean.
func (d *dice) lengths(w *workload) (mean time.Duration) {
	length := seconds(d.between(0.05, 5))
	longest := length
	switch kind := d.IntN(5); kind {
	case 0:
		w.length = even(length)
		d.note("%v each", length)
	case 1:
		w.length, longest = skewed(length), min(50*length, 15*time.Second)
		d.note("skewed around %v", length)
	case 2:
		w.length = either(length/10, length)
		d.note("%v or a tenth", length)
	case 3:
		longest = seconds(d.between(5, 20))
		isLong := d.share(0.1)
		w.length = func(r *rand.Rand, i int) time.Duration {
			if isLong(i) {
				return even(longest)(r, i)
			}
			return even(length/5)(r, i)
		}
		d.note("%v, but a tenth take %v", length/5, longest)
	case 4:
		later := seconds(d.between(0.05, 5))
		w.length, longest = then(length, w.calls/3, later), max(length, later)
		d.note("%v, then %v", length, later)
	}
	w.timeout = max([]time.Duration{30 * time.Second, 5 * time.Minute}[d.IntN(2)], 2*longest)
	d.note("timeout %v", w.timeout)
	for i := range w.calls {
		mean += w.length(d.Rand, i) / time.Duration(w.calls)
	}
	return mean
}

// pool gives half of the workloads one. It returns how many calls the plain pools can serve at once.
func (d *dice) pool(w *workload) int {
	if d.IntN(2) == 0 {
		return window.PlainPool
	}
	places := int(d.between(4, 200))
	w.pool, w.refuses, w.queues = pool(places, places), d.IntN(4) == 0, []int{1, 1, 2, 3}[d.IntN(4)]
	d.note("a pool of %d for %d queues, refuses: %v", places, w.queues, w.refuses)
	return min(places, w.queues*window.PlainPool)
}

// arrivals takes how many calls a second the plain pool can serve.
func (d *dice) arrivals(w *workload, capacity float64) {
	rate := capacity * (0.2 + 0.7*d.Float64())
	switch d.IntN(3) {
	case 0:
		d.note("a backlog")
	case 1:
		w.arrives = func(i int) time.Duration { return seconds(float64(i) / rate) }
		d.note("%.1f a second", rate)
	case 2:
		burst, quiet := w.calls/(2+d.IntN(4)), d.between(5, 200)
		trickle := 20
		w.arrives = func(i int) time.Duration {
			if i < trickle {
				return seconds(float64(i) / 2)
			}
			return seconds(float64(trickle)/2 + float64((i-trickle)/burst)*(float64(burst)/capacity+quiet))
		}
		d.note("a trickle, and bursts of %d after %.0f quiet seconds", burst, quiet)
	}
}

func (d *dice) groups(w *workload, mean time.Duration) {
	if d.IntN(2) == 0 {
		return
	}
	w.groups = []int{2, 2, 3, 10, 1000}[d.IntN(5)]
	groups, inFirst := w.groups, d.share(0.5)
	w.group = func(i int) int {
		if inFirst(i) {
			return 0
		}
		return 1 + i%(groups-1)
	}
	places := int(d.between(1, 12))
	w.partner = []*partner{nil, {places: places}, {places: places, refuses: true}, {rate: float64(places) / mean.Seconds()}, {}}[d.IntN(5)]
	d.note("%d groups, the first with the partner %+v", w.groups, w.partner)
}

func (d *dice) badInputs(w *workload) {
	if d.IntN(4) != 0 {
		return
	}
	w.failsAfter = []time.Duration{5 * ms, 5 * ms, 5 * time.Second, forever}[d.IntN(4)]
	part := d.between(0.01, 0.3)
	if inRow := d.IntN(2) == 0; inRow {
		w.bad = between(20, 20+int(part*float64(w.calls)))
		d.note("%.0f %% in a row fail after %v", 100*part, w.failsAfter)
	} else {
		w.bad = d.share(part)
		d.note("%.0f %% fail after %v", 100*part, w.failsAfter)
	}
}

func TestRandomWorkloadsRarelyFallShortOfAPlainPool(t *testing.T) {
	t.Parallel()
	var missed, missedOverall uint64
	for seed := *firstWorkload; seed < *firstWorkload+*workloads; seed++ {
		w, description := randomWorkload(seed)
		got, plain := w.run(seed, 0), w.run(seed, window.PlainPool)
		if got.timeouts > plain.timeouts || isLate(got.took, plain.took) {
			missedOverall++
		}
		if how := shortfall(got, plain); how != "" {
			missed++
			t.Logf("seed %d: %s: %s", seed, how, description)
		}
	}
	t.Logf("%d of %d fall short, and %d if only the end of the last healthy call counts", missed, *workloads, missedOverall)
	if missed > *workloads/8 { // events/DESIGN.md has the rate in many workloads
		t.Error("that is more than one in eight")
	}
}

// Each of these has made the window much worse than a plain pool, when one of its rules was missing.
func TestOrdinaryTrafficKeepsUpWithAPlainPool(t *testing.T) {
	const timeout = 30 * time.Second
	// Group 0 has a backlog, and group 1 joins it after 25 s with 400 calls.
	beside := func(p *partner) workload {
		return workload{
			calls: 4400, length: even(2 * time.Second), timeout: timeout, partner: p, groups: 2,
			group:   func(i int) int { return i / 4000 },
			arrives: func(i int) time.Duration { return time.Duration(i/4000) * 25 * time.Second },
		}
	}
	steady := func(p *partner) workload {
		return workload{
			calls: 4000, length: even(time.Second), timeout: timeout, partner: p, groups: 2,
			group:   func(i int) int { return min(i/2000, 1) },
			arrives: func(i int) time.Duration { return time.Duration(max(i-2000, 0)) * 100 * ms },
		}
	}
	each(t, map[string]workload{
		"a tenth of the calls take 15 s": {
			calls: 1500, timeout: timeout, arrives: func(i int) time.Duration { return time.Duration(i) * 100 * ms },
			length: func(r *rand.Rand, _ int) time.Duration {
				return []time.Duration{15 * time.Second, 50 * ms}[min(r.IntN(10), 1)]
			},
		},
		"300 calls fail after 5 s, after a trickle": {
			calls: 340, length: even(8 * ms), timeout: timeout, bad: between(20, 320), failsAfter: 5 * time.Second,
			arrives: func(i int) time.Duration { return time.Duration(min(i, 20)) * 100 * ms },
		},
		"a backlog beside a group that gets 429":            beside(&partner{rate: 2}),
		"a backlog beside a group that always fails":        beside(&partner{}),
		"a backlog beside a group with a small pool":        beside(&partner{places: 8}),
		"steady calls beside a group that gets 429":         steady(&partner{rate: 5}),
		"steady calls beside a group that always fails":     steady(&partner{}),
		"steady calls beside a group with a small pool":     steady(&partner{places: 8}),
		"steady calls beside a group whose pool refuses it": steady(&partner{places: 10, refuses: true}),
	}, workload.keepsUp)
}

func TestManyGroupsDoNotFloodThePoolThatTheyShare(t *testing.T) {
	workloads := map[string]workload{}
	for _, groups := range []int{3, 10, 1000} {
		for _, refuses := range []bool{false, true} {
			workloads[fmt.Sprintf("%d groups, refuses: %v", groups, refuses)] = workload{
				calls: 3000, length: even(500 * ms), pool: pool(10, 10), refuses: refuses, timeout: 30 * time.Second,
				groups: groups, group: func(i int) int { return i % groups },
			}
		}
	}
	each(t, workloads, func(w workload, got report) bool {
		return got.timeouts == 0 && got.busy >= 0.8 && got.mean <= 3*got.length && got.failed < w.calls/2
	})
}
