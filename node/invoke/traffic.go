package invoke

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/scheduler"
)

// Counts holds the monotonic counters of one version on one node.
type Counts struct {
	// Calls counts finished calls that entered here. Errors counts failures and
	// 5xx responses among them, but not client disconnects.
	Calls, Errors uint64
	// Cold calls waited for an instance to start; Forwarded ones ran elsewhere.
	Cold, Forwarded uint64
	// Resent counts attempts beyond the first: refusals and broken links.
	Resent uint64
	// Ran counts the calls that ran here, wherever they entered.
	Ran uint64
}

// Add adds the counts of another node or version.
func (c *Counts) Add(o *Counts) {
	c.Calls += o.Calls
	c.Errors += o.Errors
	c.Cold += o.Cold
	c.Forwarded += o.Forwarded
	c.Resent += o.Resent
	c.Ran += o.Ran
}

// VersionTraffic is the traffic of one version at one moment.
type VersionTraffic struct {
	Key state.VersionKey
	// Task, if set, narrows the traffic to that task's. The entry without it covers all tasks.
	Task state.FunctionName
	Counts
	// Times holds the latencies of Calls, measured at the entry node.
	Times Histogram
}

// Since returns the difference from an earlier sample of the same boot. Nil stands for
// the boot itself.
func (v *VersionTraffic) Since(before *VersionTraffic) *VersionTraffic {
	d := *v
	if before == nil || v.Calls < before.Calls || v.Ran < before.Ran {
		return &d // the version was deleted and recreated in between
	}
	d.Calls -= before.Calls
	d.Errors -= before.Errors
	d.Cold -= before.Cold
	d.Forwarded -= before.Forwarded
	d.Resent -= before.Resent
	d.Ran -= before.Ran
	for i, n := range before.Times {
		d.Times[i] -= n
	}
	return &d
}

// Traffic counts each version's calls on this node, without locking or allocating. It
// is safe for concurrent use.
type Traffic struct {
	view                 func() *state.View
	metrics, taskMetrics []trafficMetric
	// outliers is the placer's method, and ejected describes its metric.
	outliers func(now time.Time) []scheduler.Outlier
	ejected  *prometheus.Desc

	mu       sync.Mutex
	versions map[trafficKey]*counters // guarded by mu
	// gone keeps the counts of deleted versions, because their function's metrics must
	// not decrease.
	gone   map[incarnation]*Counts // guarded by mu
	limit  int                     // guarded by mu; the size of versions that triggers a sweep for deleted ones
	sample uint64                  // guarded by mu; grows with each Sample
}

// trafficKey names a version, or one of its tasks.
type trafficKey struct {
	state.VersionKey
	task state.FunctionName
}

// incarnation tells a function, or its task, from that of a deleted function with its name.
type incarnation struct {
	state.FunctionKey
	task    state.FunctionName
	created int64
}

func incarnationOf(view *state.View, key state.FunctionKey, task state.FunctionName) incarnation {
	return incarnation{key, task, view.FunctionCreated(key)}
}

// counters is the atomic form of Counts.
type counters struct {
	function incarnation

	calls, errors, cold, forwarded, resent, ran atomic.Uint64

	times liveHistogram

	seen    uint64 // guarded by Traffic.mu; calls and runs at the last sample
	changed uint64 // guarded by Traffic.mu; the sample that last saw a change
}

func newTraffic(view func() *state.View) *Traffic {
	return &Traffic{
		view: view, metrics: trafficMetrics(), taskMetrics: taskMetrics(), versions: map[trafficKey]*counters{}, gone: map[incarnation]*Counts{}, limit: 64,
		ejected: prometheus.NewDesc("covey_invoke_ejected", "1 while this node sends a peer, or itself, only probes because the function fails only there.", []string{"function", "peer"}, nil),
	}
}

// of returns a version's counters, creating them if needed. It runs once per version
// and view.
func (t *Traffic) of(key state.VersionKey) *counters { return t.ofTask(key, "") }

// ofTask is like of, for one of the version's tasks.
func (t *Traffic) ofTask(version state.VersionKey, task state.FunctionName) *counters {
	key := trafficKey{version, task}
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.versions[key]
	if c == nil {
		if len(t.versions) >= t.limit {
			t.forgetLocked()
			t.limit = max(64, 2*len(t.versions))
		}
		c = &counters{function: incarnationOf(t.view(), key.FunctionKey(), task)}
		t.versions[key] = c
	}
	return c
}

// forgetLocked drops the counters of deleted versions, which bounds memory and the
// number of series.
func (t *Traffic) forgetLocked() {
	view := t.view()
	for key, c := range t.versions {
		if view.Version(key.VersionKey) != nil {
			continue
		}
		counts := c.read()
		sum := t.gone[c.function]
		if sum == nil {
			sum = &Counts{}
			t.gone[c.function] = sum
		}
		sum.Add(&counts)
		delete(t.versions, key)
	}
	maps.DeleteFunc(t.gone, func(f incarnation, _ *Counts) bool {
		return f.created == 0 || f != incarnationOf(view, f.FunctionKey, f.task)
	})
}

func (c *counters) read() Counts {
	return Counts{
		Calls: c.calls.Load(), Errors: c.errors.Load(), Cold: c.cold.Load(), Forwarded: c.forwarded.Load(),
		Resent: c.resent.Load(), Ran: c.ran.Load(),
	}
}

// entered counts a finished call that entered here.
func (c *counters) entered(r *run, resp *plugins.Result, failed bool, took time.Duration) {
	c.times.add(took)
	if failed {
		c.errors.Add(1)
	}
	if resp != nil {
		if resp.Cold {
			c.cold.Add(1)
		}
		if resp.Node != string(r.path.cfg.Self) {
			c.forwarded.Add(1)
		}
	}
	if n := len(r.attempts); n > 1 {
		c.resent.Add(uint64(n - 1))
	}
	c.calls.Add(1) // last, so that a reader that sees the call also sees its other counts
}

// ranHere counts an attempt that reached an instance of this node.
func (c *counters) ranHere(err error) {
	if err == nil || !errors.Is(err, plugins.ErrNotStarted) {
		c.ran.Add(1)
	}
}

// Sample returns the counters of the versions that had traffic after sample number
// since, ordered by key. Zero selects all. It also returns the new sample's number, to
// pass as since next time.
func (t *Traffic) Sample(since uint64) (versions []VersionTraffic, sample uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.forgetLocked()
	t.sample++
	for key, c := range t.versions {
		if now := c.calls.Load() + c.ran.Load(); now != c.seen {
			c.seen = now
			c.changed = t.sample
		}
		if c.changed <= since {
			continue
		}
		v := VersionTraffic{Key: key.VersionKey, Task: key.task, Counts: c.read()}
		c.times.read(&v.Times)
		versions = append(versions, v)
	}
	slices.SortFunc(versions, func(a, b VersionTraffic) int {
		return cmp.Or(cmp.Compare(a.Key.App, b.Key.App), cmp.Compare(a.Key.Function, b.Key.Function), cmp.Compare(a.Key.Number, b.Key.Number), cmp.Compare(a.Task, b.Task))
	})
	return versions, t.sample
}

// trafficMetric is a per-function metric that sums over the function's versions.
type trafficMetric struct {
	desc  *prometheus.Desc
	value func(*Counts) uint64
}

func trafficMetrics() []trafficMetric {
	metric := func(name, help string, value func(*Counts) uint64) trafficMetric {
		return trafficMetric{prometheus.NewDesc("covey_invoke_"+name, help, []string{"function"}, nil), value}
	}
	return []trafficMetric{
		metric("calls_total", "Finished calls that entered the cluster on this node.", func(c *Counts) uint64 { return c.Calls }),
		metric("errors_total", "Calls that entered on this node and failed.", func(c *Counts) uint64 { return c.Errors }),
		metric("cold_total", "Calls that entered on this node and had a cold start.", func(c *Counts) uint64 { return c.Cold }),
		metric("forwarded_total", "Calls that entered on this node and ran on another.", func(c *Counts) uint64 { return c.Forwarded }),
		metric("resent_total", "Attempts beyond the first of each call.", func(c *Counts) uint64 { return c.Resent }),
		metric("ran_total", "Calls that ran on this node, wherever they entered.", func(c *Counts) uint64 { return c.Ran }),
	}
}

func taskMetrics() []trafficMetric {
	metric := func(name, help string, value func(*Counts) uint64) trafficMetric {
		return trafficMetric{prometheus.NewDesc("covey_invoke_task_"+name, help, []string{"function", "task"}, nil), value}
	}
	return []trafficMetric{
		metric("calls_total", "The part of covey_invoke_calls_total that called a task.", func(c *Counts) uint64 { return c.Calls }),
		metric("errors_total", "The part of covey_invoke_errors_total that called a task.", func(c *Counts) uint64 { return c.Errors }),
	}
}

var _ prometheus.Collector = (*Traffic)(nil)

// Describe sends the descriptions of all metrics.
func (t *Traffic) Describe(ch chan<- *prometheus.Desc) {
	for _, m := range slices.Concat(t.metrics, t.taskMetrics) {
		ch <- m.desc
	}
	ch <- t.ejected
}

// Collect sends one series of each metric for each function that exists and was
// called here.
func (t *Traffic) Collect(ch chan<- prometheus.Metric) {
	for key, sum := range t.byFunction() {
		metrics, labels := t.metrics, []string{key.FunctionKey().String()}
		if key.task != "" {
			metrics, labels = t.taskMetrics, append(labels, string(key.task))
		}
		for _, m := range metrics {
			ch <- prometheus.MustNewConstMetric(m.desc, prometheus.CounterValue, float64(m.value(sum)), labels...)
		}
	}
	seen := map[[2]string]bool{} // several versions may have the same outlier
	for _, o := range t.Outliers() {
		m := t.view().Member(o.Node)
		if m == nil || !o.Ejected {
			continue
		}
		if labels := [2]string{o.Version.FunctionKey().String(), m.Name}; !seen[labels] {
			seen[labels] = true
			ch <- prometheus.MustNewConstMetric(t.ejected, prometheus.GaugeValue, 1, labels[:]...)
		}
	}
}

// Outliers returns the nodes on which this node has recently seen a version fail while
// it worked elsewhere.
func (t *Traffic) Outliers() []scheduler.Outlier {
	view := t.view()
	return slices.DeleteFunc(t.outliers(time.Now()), func(o scheduler.Outlier) bool { return view.Version(o.Version) == nil })
}

// byFunction adds up the versions of each function and task, deleted ones included. Its keys have no number.
func (t *Traffic) byFunction() map[trafficKey]*Counts {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.forgetLocked()
	sums := make(map[trafficKey]*Counts, len(t.gone))
	add := func(f incarnation, counts Counts) {
		key := trafficKey{state.VersionKey{App: f.App, Function: f.Name}, f.task}
		if sums[key] == nil {
			sums[key] = &Counts{}
		}
		sums[key].Add(&counts)
	}
	for f, c := range t.gone {
		add(f, *c)
	}
	for _, c := range t.versions {
		add(c.function, c.read())
	}
	return sums
}

// A histogram has one bucket per microsecond below 8 µs, then eight per doubling up to
// 2^31 µs (36 minutes, longer than any call). A bucket's midpoint is within 1/16 of any
// value in it.
const (
	subBits = 3
	sub     = 1 << subBits
	// Buckets is the number of buckets in a Histogram.
	Buckets = (31 - subBits + 1) * sub
)

// Histogram counts latencies by bucket. Add or subtract counts to merge nodes or to
// compare samples. The zero value is empty.
type Histogram [Buckets]uint64

// bucketOf returns the index of a duration's bucket.
func bucketOf(d time.Duration) int {
	us := uint64(max(d.Microseconds(), 0))
	if us < sub {
		return int(us)
	}
	shift := bits.Len64(us) - 1 - subBits
	return min((shift+1)*sub+int(us>>shift)&(sub-1), Buckets-1)
}

// middle returns a bucket's midpoint.
func middle(bucket int) time.Duration {
	if bucket < sub {
		return time.Duration(bucket)*time.Microsecond + time.Microsecond/2
	}
	shift := bucket/sub - 1
	low := time.Duration(sub+bucket%sub) << shift
	return low*time.Microsecond + time.Microsecond<<shift/2
}

// Count returns the number of values.
func (h *Histogram) Count() (n uint64) {
	for _, c := range h {
		n += c
	}
	return n
}

// Add merges another histogram into this one.
func (h *Histogram) Add(o *Histogram) {
	for i, c := range o {
		h[i] += c
	}
}

// Quantile returns the q-quantile (0 to 1), accurate to 1/16 of the value or half a
// microsecond. It returns zero for an empty histogram.
func (h *Histogram) Quantile(q float64) time.Duration {
	if h.Count() == 0 {
		return 0
	}
	return middle(h.QuantileBucket(q))
}

// QuantileBucket returns the index of the bucket that holds the q-quantile.
func (h *Histogram) QuantileBucket(q float64) int {
	n := h.Count()
	rank := min(max(uint64(math.Ceil(q*float64(n))), 1), n)
	for bucket, c := range h {
		if rank <= c {
			return bucket
		}
		rank -= c
	}
	return Buckets - 1
}

// liveHistogram is a Histogram that is safe for concurrent use.
type liveHistogram [Buckets]atomic.Uint64

func (l *liveHistogram) add(d time.Duration) { l[bucketOf(d)].Add(1) }

func (l *liveHistogram) read(into *Histogram) {
	for i := range l {
		into[i] = l[i].Load()
	}
}
