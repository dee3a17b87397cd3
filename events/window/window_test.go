package window_test

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/covey-dev/covey/events/window"
)

const cpus = 6

func backlog(calls int, length func(*rand.Rand, int) time.Duration, pool func(time.Duration) int, timeout time.Duration) workload {
	return workload{calls: calls, length: length, pool: pool, timeout: timeout}
}

// ratio is the median, the 90th percentile and the highest of several.
type ratio struct{ usual, high, worst float64 }

// compare runs the workload with several seeds, beside a fixed limit. No call may time out. It returns how much longer the
// backlog and the mean call take, and how many calls ran at once with nine seeds in ten.
func (w workload) compare(t *testing.T, fixed int) (slower, longer ratio, most int) {
	t.Helper()
	const seeds = 20
	var backlogs, means []float64
	var peaks []int
	for seed := range uint64(seeds) {
		got, peer := w.run(seed, 0), w.run(seed, fixed)
		if got.timeouts > 0 {
			t.Errorf("seed %d: %v", seed, got)
		}
		backlogs = append(backlogs, float64(got.took)/float64(peer.took))
		means = append(means, float64(got.mean)/float64(peer.mean))
		peaks = append(peaks, got.most)
	}
	summary := func(all []float64) ratio {
		slices.Sort(all)
		return ratio{all[seeds/2], all[seeds*9/10-1], all[seeds-1]}
	}
	slices.Sort(peaks)
	return summary(backlogs), summary(means), peaks[seeds/10]
}

func TestAPoolStaysBusyAndNoCallTimesOut(t *testing.T) {
	t.Parallel()
	const timeout = 30 * time.Second
	for name, tc := range map[string]struct {
		workload
		best int // the fixed limit that one would choose by hand
	}{
		"1 place, 200 ms":      {backlog(500, even(200*ms), pool(1, 1), timeout), 1},
		"4 places, 200 ms":     {backlog(700, even(200*ms), pool(4, 4), 8*time.Second), 4},
		"12 places, 200 ms":    {backlog(4000, even(200*ms), pool(12, 12), timeout), 12},
		"100 places, 20 ms":    {backlog(100_000, even(20*ms), pool(100, 100), timeout), 100},
		"24 places, skewed":    {backlog(4000, skewed(200*ms), pool(24, 24), timeout), 24},
		"24 places, two kinds": {backlog(4000, either(10*ms, time.Second), pool(24, 24), timeout), 24},
		"4 places, 2 s":        {backlog(500, even(2*time.Second), pool(4, 4), timeout), 4},
		"10 places, 5 s":       {backlog(500, even(5*time.Second), pool(10, 10), timeout), 10},
		"100 places, 5 s":      {backlog(5000, even(5*time.Second), pool(100, 100), timeout), 100},
		"200 places, then 10":  {backlog(20000, even(200*ms), pool(200, 10), timeout), 200},
		"10 places, then 200":  {backlog(30000, even(200*ms), pool(10, 200), timeout), 200},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			slower, longer, _ := tc.compare(t, tc.best)
			crowd := max(cpus/float64(tc.best), 1) // the window never falls below the CPUs
			if slower.usual > 1.06 || slower.worst > 1.15 || longer.usual > 3*crowd || longer.worst > 5*crowd {
				t.Errorf("beside the best fixed limit, the backlog takes %+v times as long, and a call %+v", slower, longer)
			}
		})
	}
}

// Before its first result a window knows nothing, so the first calls must be able to wait for each other.
// A call may time out only in a pool that a plain pool floods too.
func TestNoCallTimesOutWhateverThePool(t *testing.T) {
	t.Parallel()
	const timeout = 30 * time.Second
	for _, length := range []time.Duration{50 * ms, 500 * ms, 2 * time.Second, 5 * time.Second, 8 * time.Second, 10 * time.Second} {
		for places := 1; places < 1000; places += 1 + places/10 {
			first := cpus * min(1+4*length.Seconds()/6, 5)
			if math.Ceil(first/float64(places))*1.1*length.Seconds() > timeout.Seconds() {
				continue
			}
			w := backlog(200+20*places, even(length), pool(places, places), timeout)
			if got := w.run(uint64(places), 0); got.timeouts > 0 && got.timeouts > w.run(uint64(places), window.PlainPool).timeouts {
				t.Errorf("%d places, calls of %v: %v", places, length, got)
			}
		}
	}
}

// These calls cannot wait for each other, so the first growth floods the pool. Nearly all would time out if the window stayed that large.
func TestAFloodedPoolOfLongCallsRecovers(t *testing.T) {
	t.Parallel()
	for _, places := range []int{8, 20, 50} {
		w := backlog(2000, even(20*time.Second), pool(places, places), 30*time.Second)
		if got := w.run(1, 0); got.timeouts > w.calls/4 {
			t.Errorf("%d places: %v", places, got)
		}
	}
}

func TestCallsThatOnlyWaitReachThousands(t *testing.T) {
	t.Parallel()
	const timeout = 30 * time.Second
	for name, w := range map[string]workload{
		"100 ms":             backlog(50000, even(100*ms), nil, timeout),
		"skewed":             backlog(50000, skewed(300*ms), nil, timeout),
		"10 ms, then 2 s":    backlog(25000, then(10*ms, 5000, 2*time.Second), nil, timeout),
		"10 ms or 2 s":       backlog(20000, either(10*ms, 2*time.Second), nil, timeout),
		"5 s":                backlog(20000, even(5*time.Second), nil, timeout),
		"20 s of 30":         backlog(20000, even(20*time.Second), nil, timeout),
		"10 min":             backlog(10000, even(10*time.Minute), nil, time.Hour),
		"10 ms, then 10 min": backlog(10000, then(10*ms, 50, 10*time.Minute), nil, time.Hour),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			// The peer begins 3,072 calls at once, which no node does.
			if slower, _, most := w.compare(t, ceiling); most < 2000 || slower.usual > 2 || slower.high > 4 {
				t.Errorf("only %d ran at once, or the backlog takes %+v times as long as without a window", most, slower)
			}
		})
	}
}

func TestCallsThatHangShrinkTheWindowToTheCPUs(t *testing.T) {
	t.Parallel()
	w := backlog(3000, then(200*ms, 2000, time.Hour), pool(50, 50), 10*time.Second)
	// 1,000 calls that time out after 10 s would take 200 s on the pool's 50 places.
	if got := w.run(1, 0); got.took < 1000/cpus*10*time.Second/2 {
		t.Errorf("got %+v", got)
	}
}

func TestOnlyCallsWithALongTimeoutGetUnlimitedCompany(t *testing.T) {
	t.Parallel()
	now := time.Unix(1e9, 0)
	for timeout, unlimited := range map[time.Duration]bool{30 * time.Second: false, time.Hour: true} {
		var w window.Window
		w.Begin(now, window.Load{CPUs: cpus, Timeout: timeout})
		if limit := w.Limit(now.Add(31*time.Second), window.Load{Running: 30, CPUs: cpus, Timeout: timeout}); limit > 60 != unlimited {
			t.Errorf("with a timeout of %v, the limit is %d", timeout, limit)
		}
	}
}

func TestNewCPUsAreUsedAtOnce(t *testing.T) {
	t.Parallel()
	var w window.Window
	now := time.Unix(1e9, 0)
	load := window.Load{CPUs: 2, Timeout: time.Minute}
	ticket := w.Begin(now, load)
	load.Running = 1
	w.End(now.Add(time.Second), load, ticket, window.Call{Outcome: window.Succeeded, Ran: time.Second})
	load.CPUs = 64
	if got := w.Limit(now.Add(time.Second), load); got != 64 {
		t.Errorf("the limit is %d for 64 CPUs", got)
	}
}

func TestCallsHangOnlyOnceOneHasTimedOut(t *testing.T) {
	t.Parallel()
	var w window.Window
	began := time.Unix(1e9, 0)
	now := began.Add(time.Minute)
	load := window.Load{Running: 3, CPUs: cpus, Timeout: 30 * time.Second}
	ticket := w.Begin(began, load)
	for _, step := range []struct {
		outcome window.Outcome
		want    time.Duration
	}{{window.Returned, 0}, {window.TimedOut, time.Minute}, {window.Succeeded, 0}} {
		w.End(now, load, ticket, window.Call{Outcome: step.outcome, Ran: time.Second})
		if got := w.Hanging(now, load); got != step.want {
			t.Errorf("after outcome %d, calls hang for %v", step.outcome, got)
		}
	}
}

func TestACallThatHasGivenUpItsPlaceTakesNoOtherWithIt(t *testing.T) {
	t.Parallel()
	var w window.Window
	now := time.Unix(1e9, 0)
	idle := window.Load{CPUs: 1, Timeout: time.Minute}
	w.End(now, idle, w.Begin(now, idle), window.Call{Outcome: window.Succeeded, Ran: ms})
	if got := w.Limit(now, idle); got != 1 {
		t.Errorf("the limit is %d", got)
	}
}

// Some calls take a minute, and others no time. The window may shrink for that, but no experiment may leave CPUs idle for long.
func TestLongCallsDoNotKeepAWindowBelowTheCPUs(t *testing.T) {
	t.Parallel()
	for seed := range uint64(50) {
		r := rand.New(rand.NewPCG(seed, 2))
		var w window.Window
		now := time.Unix(1e9, 0)
		load := window.Load{CPUs: 12, Timeout: 2 * time.Minute}
		type call struct {
			ticket window.Ticket
			ends   time.Time
			ran    time.Duration
		}
		var running []call
		lastAtFloor := now
		for step := range 3000 {
			now = now.Add(10 * ms)
			running = slices.DeleteFunc(running, func(c call) bool {
				if c.ends.After(now) {
					return false
				}
				w.End(now, load, c.ticket, window.Call{Outcome: window.Succeeded, Ran: c.ran})
				load.Running--
				return true
			})
			for load.Running < min(w.Limit(now, load), 40) {
				ran := 20 * ms * time.Duration(1+load.Running/6) // a pool of six
				if step > 5 && r.IntN(20) == 0 {
					ran = time.Minute
				}
				running = append(running, call{w.Begin(now, load), now.Add(ran), ran})
				load.Running++
			}
			quick := slices.ContainsFunc(running, func(c call) bool { return c.ran < time.Second })
			if quick || load.Running >= load.CPUs {
				lastAtFloor = now
			}
			if now.Sub(lastAtFloor) > 10*time.Second {
				t.Fatalf("seed %d: %d long calls block the queue", seed, load.Running)
			}
		}
	}
}

// Nodes may report any outcome and duration, and a leader adopts calls that it has not seen begin.
func TestAnIdleWindowAlwaysLetsACallBegin(t *testing.T) {
	t.Parallel()
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 3))
		duration := func() time.Duration { return time.Duration(r.IntN(2)) * time.Duration(math.Pow(10, 10*r.Float64())) }
		var neighbors window.Neighbors
		var windows [2]window.Queue
		var running [2][]window.QueueTicket
		now := time.Unix(1e9, 0)
		for range 2000 {
			now = now.Add(duration() / 10)
			i := r.IntN(2)
			w := &windows[i]
			load := window.Load{Running: r.IntN(len(running[i]) + 1), CPUs: cpus, Timeout: 5 * time.Second, Neighbors: &neighbors}
			group := window.Group{ID: r.Uint64N(2), Running: r.IntN(load.Running + 1)}
			limit := w.Limit(now, load)
			if own, _ := w.GroupLimit(now, load, group); group.Running == 0 && own < 1 {
				t.Fatalf("seed %d: an idle group has the limit %d", seed, own)
			}
			if load.Running == 0 && limit < 1 || limit > math.MaxInt32+1000 {
				t.Fatalf("seed %d: the limit is %d while %d calls run", seed, limit, load.Running)
			}
			switch n := len(running[i]); {
			case n > 0 && r.IntN(2) == 0:
				k := r.IntN(n)
				outcome := []window.Outcome{window.Succeeded, window.Outcome(r.IntN(4))}[r.IntN(2)]
				w.End(now, load, group, running[i][k], window.Call{Outcome: outcome, Ran: duration(), CPU: duration()})
				running[i] = slices.Delete(running[i], k, k+1)
			case r.IntN(20) == 0:
				running[i] = append(running[i], window.QueueTicket{})
			default:
				running[i] = append(running[i], w.Begin(now, load, group))
			}
			if e := w.Explain(); e.Base < 0 || e.Latest < 0 {
				t.Fatalf("seed %d: the explanation is %+v", seed, e)
			}
		}
	}
}

// A function with a bug must not wait a second for each failure.
func TestFailedCallsKeepTheirPlacesOnlyWhileOthersRun(t *testing.T) {
	t.Parallel()
	var w window.Window
	now := time.Unix(1e9, 0)
	load := window.Load{Running: 1, CPUs: cpus, Timeout: time.Minute}
	ticket := w.Begin(now, load)
	load.Running = 2
	w.End(now, load, ticket, window.Call{Outcome: window.Failed})
	for _, step := range []struct{ running, want int }{{1, cpus - 1}, {0, cpus}} {
		load.Running = step.running
		if got := w.Limit(now, load); got != step.want {
			t.Errorf("while %d calls run, the limit is %d", step.running, got)
		}
	}
}

func TestAWindowReachesAPlainPoolWithinSeconds(t *testing.T) {
	t.Parallel()
	for cpus, want := range map[int]int{1: window.PlainPool, 2: window.PlainPool, 64: 64} {
		var w window.Window
		now := time.Unix(1e9, 0)
		load := window.Load{CPUs: cpus, Timeout: time.Minute}
		for range 3 { // a trickle
			w.End(now, load, w.Begin(now, load), window.Call{Outcome: window.Succeeded, Ran: ms})
			now = now.Add(2 * time.Second)
		}
		if got := w.Limit(now, load); got != want {
			t.Errorf("with %d CPUs, the limit is %d", cpus, got)
		}
	}
}
