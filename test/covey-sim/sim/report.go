package sim

import (
	"math"
	"time"
)

// Report holds a run's measurements, excluding the warm-up.
type Report struct {
	Policy, Workload string
	Calls            int
	// Cold is the fraction of calls that waited for a start. ColdFunctions is the mean
	// of that fraction over functions.
	Cold, ColdFunctions float64
	// P50, P99 and P999 are percentiles of slowdown, which is a call's response time
	// divided by its run time on an idle node.
	P50, P99, P999 float64
	// Geometric is the geometric mean of the functions' p99 slowdowns. Functions with
	// fewer than 100 calls are pooled into one.
	Geometric float64
	// Mean is the mean slowdown.
	Mean float64
	// MeanResponse is the mean response time.
	MeanResponse time.Duration
	// ResponseP50 and ResponseP99 are percentiles of the whole response time, to within 1 %.
	ResponseP50, ResponseP99 time.Duration
	// Imbalance is the coefficient of variation of jobs per node, averaged over time.
	Imbalance float64
	// Utilization is the fraction of CPU time used, including starts.
	Utilization float64
	// Forwards, Refusals, Messages and Busy are averages per call. Busy counts "retry
	// later" responses to clients. Broken is the number of calls interrupted by a node
	// failure.
	Forwards, Refusals, Messages, Busy float64
	Broken                             int
	// Starts and Evictions are per second.
	Starts, Evictions float64
	// Memory and BusyMemory are the mean bytes used by all instances and by busy ones.
	Memory, BusyMemory float64
	// Lost counts the calls that got no response within an hour.
	Lost int
	// Seconds counts the calls that arrived in each second, including the warm-up.
	Seconds []Count
	// Instances is how many were started.
	Instances int
	// Backlog is set if the calls are events.
	Backlog BacklogReport
}

// Count is a number of calls, and how many of them were answered within Workload.Slack.
type Count struct{ Calls, Good int }

// Good returns the fraction of good calls, from the given second on. Without calls it is 1.
func (r *Report) Good(from int) float64 {
	var sum Count
	for _, c := range r.Seconds[from:] {
		sum.Calls = sum.Calls + c.Calls
		sum.Good = sum.Good + c.Good
	}
	if sum.Calls == 0 {
		return 1
	}
	return float64(sum.Good) / float64(sum.Calls)
}

// second returns the count for the second in which the call arrived.
func (st *stats) second(c *call) *Count { return &st.seconds[c.at/int64(time.Second)] }

// pooled is the call count below which functions are pooled in Report.Geometric.
const pooled = 100

// count adds to a counter during the measurement period.
func (st *stats) count(s *Sim, counter *int, n int) {
	if st.in(s.now) {
		*counter += n
	}
}

// stats accumulates the data for a Report.
type stats struct {
	from, to int64

	functions            []functionStats
	seconds              []Count
	sum                  float64
	response             float64
	responses            histogram // in microseconds
	calls                int
	cold                 int
	forwards, refusals   int
	messages, busy       int
	broken, lost, deltas int
	starts, evictions    int

	imbalance float64
	samples   int
	cpu       float64 // CPU time used during measurement
	first     bool

	held, working        int64 // current bytes
	heldSum, workSum     float64
	heldSince, workSince int64
}

type functionStats struct {
	slow  histogram
	calls int
	cold  int
}

func newStats(cfg *Config) stats {
	to := int64(cfg.Workload.Length)
	return stats{
		from: int64(float64(to) * cfg.Warmup), to: to, first: true,
		functions: make([]functionStats, len(cfg.Workload.Functions)), seconds: make([]Count, cfg.Workload.Length/time.Second+1),
	}
}

// in reports whether now is in the measurement period.
func (st *stats) in(now int64) bool { return now >= st.from && now <= st.to }

// overlap returns how much of [a, b] is in the measurement period.
func (st *stats) overlap(a, b int64) float64 {
	return float64(max(min(b, st.to)-max(a, st.from), 0))
}

func (st *stats) memory(s *Sim, change int64) {
	st.heldSum += float64(st.held) * st.overlap(st.heldSince, s.now)
	st.heldSince = s.now
	st.held += change
}

func (st *stats) busyMemory(s *Sim, change int64) {
	st.workSum += float64(st.working) * st.overlap(st.workSince, s.now)
	st.workSince = s.now
	st.working += change
}

// busyCPU returns the total CPU time used so far.
func busyCPU(s *Sim) (sum float64) {
	for i := range s.nodes {
		s.nodes[i].advance(s.now)
		sum += s.nodes[i].busy
	}
	return sum
}

// sample records the load imbalance. It runs once a second.
func (st *stats) sample(s *Sim) {
	if st.first {
		st.first = false
		st.cpu = -busyCPU(s)
	}
	var sum, squares, up float64
	for i := range s.nodes {
		if n := &s.nodes[i]; n.up {
			jobs := float64(len(n.jobs))
			sum = sum + jobs
			squares = squares + jobs*jobs
			up = up + 1
		}
	}
	if sum > 0 {
		mean := sum / up
		st.imbalance += math.Sqrt(max(squares/up-mean*mean, 0)) / mean
		st.samples++
	}
}

// close ends the measurement period, before the remaining calls are drained.
func (st *stats) close(s *Sim) {
	if !st.first {
		st.cpu += busyCPU(s)
	}
}

// done records a finished call.
func (st *stats) done(s *Sim, c *call) {
	if !c.failed && s.now-c.at <= c.work+c.wait+int64(s.cfg.Workload.Slack) {
		st.second(c).Good++
	}
	if c.at < st.from {
		return
	}
	slow := float64(s.now-c.at) / float64(c.work+c.wait)
	f := &st.functions[c.fn]
	f.slow.add(slow)
	f.calls++
	st.calls++
	st.sum += slow
	st.response += float64(s.now - c.at)
	st.responses.add(float64(s.now-c.at) / 1e3)
	if c.cold {
		f.cold++
		st.cold++
	}
}

// report computes the final Report.
func (st *stats) report(s *Sim) *Report {
	st.memory(s, 0)
	st.busyMemory(s, 0)
	span := float64(st.to-st.from) / 1e9
	calls := float64(max(st.calls, 1))
	r := &Report{
		Policy: s.cfg.Policy.Name, Workload: s.cfg.Workload.Name, Calls: st.calls, Lost: st.lost, Broken: st.broken,
		Cold: float64(st.cold) / calls, Mean: st.sum / calls, Seconds: st.seconds, Instances: st.starts,
		MeanResponse: time.Duration(st.response / calls),
		Imbalance:    st.imbalance / float64(max(st.samples, 1)),
		Forwards:     float64(st.forwards) / calls, Refusals: float64(st.refusals) / calls,
		Messages: float64(st.messages) / calls, Busy: float64(st.busy) / calls,
		Starts: float64(st.starts) / span, Evictions: float64(st.evictions) / span,
		Memory: st.heldSum / (span * 1e9), BusyMemory: st.workSum / (span * 1e9),
	}
	r.Utilization = st.cpu / (span * 1e9 * float64(s.cfg.CPUs*len(s.nodes)))
	r.ResponseP50 = time.Duration(1e3 * st.responses.quantile(0.5))
	r.ResponseP99 = time.Duration(1e3 * st.responses.quantile(0.99))
	var all, rest histogram
	logs := 0.0
	functions := 0
	cold := 0.0
	called := 0
	for i := range st.functions {
		f := &st.functions[i]
		if f.calls == 0 {
			continue
		}
		all.merge(&f.slow)
		cold += float64(f.cold) / float64(f.calls)
		called++
		if f.calls < pooled {
			rest.merge(&f.slow)
			continue
		}
		logs += math.Log(f.slow.quantile(0.99))
		functions++
	}
	if rest.total > 0 {
		logs += math.Log(rest.quantile(0.99))
		functions++
	}
	r.ColdFunctions = cold / float64(max(called, 1))
	r.Geometric = math.Exp(logs / float64(max(functions, 1)))
	r.P50 = all.quantile(0.5)
	r.P99 = all.quantile(0.99)
	r.P999 = all.quantile(0.999)
	return r
}

// histogram counts values in logarithmic buckets that are 2% wide.
type histogram struct {
	counts []uint32
	total  uint64
}

const histogramStep = 1.02

// add records one value. Values below 1 occur only through rounding.
func (h *histogram) add(x float64) {
	i := 0
	if x > 1 {
		i = int(math.Log(x) / math.Log(histogramStep))
	}
	for len(h.counts) <= i {
		h.counts = append(h.counts, make([]uint32, i+1-len(h.counts))...)
	}
	h.counts[i]++
	h.total++
}

// merge adds o's counts to h.
func (h *histogram) merge(o *histogram) {
	if len(h.counts) < len(o.counts) {
		h.counts = append(h.counts, make([]uint32, len(o.counts)-len(h.counts))...)
	}
	for i, n := range o.counts {
		h.counts[i] += n
	}
	h.total += o.total
}

// quantile returns the midpoint of the bucket that contains quantile q.
func (h *histogram) quantile(q float64) float64 {
	if h.total == 0 {
		return 0
	}
	rank := uint64(math.Ceil(q * float64(h.total)))
	var seen uint64
	for i, n := range h.counts {
		seen += uint64(n)
		if seen >= max(rank, 1) {
			if i == 0 {
				return 1
			}
			return math.Pow(histogramStep, float64(i)+0.5)
		}
	}
	return math.Pow(histogramStep, float64(len(h.counts)))
}
