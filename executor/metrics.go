package executor

import (
	"context"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/plugins"
)

// metrics holds the executor's metrics. Counters are per function, summed over
// versions. Gauges are read from the pools at scrape time.
type metrics struct {
	registerer prometheus.Registerer
	e          *Executor

	calls, refused, cold, starts, exits, evictions, scaleOuts, kills *prometheus.CounterVec
	duration, startSeconds, startSteps                               *prometheus.HistogramVec

	depth, limit, inFlight, instances, used, expected, kept, budget, logLines *prometheus.Desc
	share, entered, waiting                                                   *prometheus.Desc
	running, stalled, scaling, taken                                          *prometheus.Desc
	demand, startQueue, memoryQueue, largest                                  *prometheus.Desc
}

// poolMetrics caches the metrics of one function.
type poolMetrics struct {
	drops, crashLoop, gone, noMemory, startFailed prometheus.Counter // refused calls by reason
	ok, failed, timedOut, lost, cancelled         prometheus.Counter // calls by outcome
	cold, kills                                   prometheus.Counter
	starts, exits, evictions, scaleOuts           *prometheus.CounterVec
	duration, startSeconds                        prometheus.Observer
}

var _ prometheus.Collector = (*metrics)(nil)

// newMetrics creates and registers the metrics.
func newMetrics(registerer prometheus.Registerer, e *Executor) (*metrics, error) {
	const ns, sub = "covey", "executor"
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: ns, Subsystem: sub, Name: name, Help: help},
			append([]string{"function"}, labels...))
	}
	histogram := func(name, help string, buckets []float64) *prometheus.HistogramVec {
		return prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Namespace: ns, Subsystem: sub, Name: name, Help: help, Buckets: buckets,
		}, []string{"function"})
	}
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(prometheus.BuildFQName(ns, sub, name), help, labels, nil)
	}
	m := &metrics{
		registerer: registerer,
		e:          e,
		calls:      counter("calls_total", "Calls that reached an instance, by outcome.", "outcome"),
		refused:    counter("refused_total", "Calls that did not start, by reason.", "reason"),
		cold:       counter("cold_calls_total", "Calls that waited for an instance to start."),
		starts:     counter("starts_total", "Instances started, by result.", "result"),
		exits:      counter("exits_total", "Instances that exited after becoming ready, by reason.", "reason"),
		evictions:  counter("evictions_total", "Healthy instances evicted by the node, by reason.", "reason"),
		scaleOuts:  counter("scale_outs_total", "Instances that the scaling policy added, by reason.", "reason"),
		kills:      counter("oom_kills_total", "Processes of instances that the kernel has killed for lack of memory."),
		duration: histogram("call_duration_seconds", "Time that calls spend running in an instance.",
			prometheus.ExponentialBuckets(50e-6, 2.5, 16)),
		startSeconds: histogram("start_duration_seconds", "Time from launching an instance until it is ready.",
			prometheus.ExponentialBuckets(500e-6, 2, 15)),
		startSteps: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Namespace: ns, Subsystem: sub, Name: "start_step_duration_seconds",
			Help:    "Duration of each step of a cold start that a call waited for.",
			Buckets: prometheus.ExponentialBuckets(50e-6, 2.5, 14),
		}, []string{"runtime", "step"}),
		depth:       desc("queue_depth", "Calls waiting for a slot.", "function"),
		limit:       desc("queue_limit", "Maximum number of queued calls.", "function"),
		inFlight:    desc("in_flight", "Calls running in instances.", "function"),
		instances:   desc("instances", "Current instances, by state.", "function", "state"),
		used:        desc("memory_used_bytes", "Memory that instances use, without the file cache."),
		largest:     desc("instance_memory_bytes", "Most memory that one of the function's current instances has used.", "function"),
		expected:    desc("memory_expected_bytes", "Sum of the estimates by which instances were admitted."),
		kept:        desc("memory_kept_bytes", "Part of the expected memory that only keeps quiet functions warm, and is free for others."),
		budget:      desc("memory_limit_bytes", "Total memory available to instances."),
		share:       desc("concurrency_share", "This node's share of the concurrency limit.", "function"),
		entered:     desc("concurrency_in_use", "Calls admitted under the concurrency limit.", "function"),
		waiting:     desc("concurrency_waiting", "Calls waiting for the concurrency limit.", "function"),
		demand:      desc("cpu_demand", "CPUs that calls and starts want: the calls in flight, weighted by how much they compute."),
		running:     desc("cpu_running", "CPUs that instances have used, averaged over about five seconds.", "function"),
		stalled:     desc("cpu_waiting", "Threads of instances that have waited for a CPU, averaged likewise.", "function"),
		scaling:     desc("scaling_versions", "Versions by the reason for the latest scaling decision.", "function", "reason"),
		taken:       desc("cpu_taken", "CPUs that programs other than instances keep busy."),
		startQueue:  desc("start_queue_depth", "Starts waiting for the start limiter."),
		memoryQueue: desc("memory_queue_depth", "Versions waiting for memory."),
		logLines:    desc("log_lines_dropped_total", "Lines of function output that exceeded the rate limit or could not be written."),
	}
	return m, registerer.Register(m)
}

// unregister lets another executor in the process register its own.
func (m *metrics) unregister() { m.registerer.Unregister(m) }

// vectors returns the counters and histograms.
func (m *metrics) vectors() []prometheus.Collector {
	return []prometheus.Collector{m.calls, m.refused, m.cold, m.starts, m.exits, m.evictions, m.scaleOuts, m.kills, m.duration, m.startSeconds, m.startSteps}
}

// pool looks up the metrics of a version's function.
func (m *metrics) pool(key Key) *poolMetrics {
	fn := key.App + "/" + key.Function
	curry := func(v *prometheus.CounterVec) *prometheus.CounterVec {
		return v.MustCurryWith(prometheus.Labels{"function": fn})
	}
	return &poolMetrics{
		kills:        m.kills.WithLabelValues(fn),
		drops:        m.refused.WithLabelValues(fn, "queue_full"),
		crashLoop:    m.refused.WithLabelValues(fn, "crash_loop"),
		gone:         m.refused.WithLabelValues(fn, "caller_gone"),
		noMemory:     m.refused.WithLabelValues(fn, "no_memory"),
		startFailed:  m.refused.WithLabelValues(fn, "start_failed"),
		cancelled:    m.calls.WithLabelValues(fn, "cancelled"),
		ok:           m.calls.WithLabelValues(fn, "ok"),
		failed:       m.calls.WithLabelValues(fn, "function_error"),
		timedOut:     m.calls.WithLabelValues(fn, "timeout"),
		lost:         m.calls.WithLabelValues(fn, "lost"),
		cold:         m.cold.WithLabelValues(fn),
		starts:       curry(m.starts),
		exits:        curry(m.exits),
		evictions:    curry(m.evictions),
		scaleOuts:    curry(m.scaleOuts),
		duration:     m.duration.WithLabelValues(fn),
		startSeconds: m.startSeconds.WithLabelValues(fn),
	}
}

// started observes the steps of a start.
func (m *metrics) started(runtime string, steps []plugins.Step) {
	for _, step := range steps {
		if step.Cold() {
			m.startSteps.WithLabelValues(runtime, step.Name).Observe(step.Took.Seconds())
		}
	}
}

// forget deletes a function's series after its last pool is dropped.
func (m *metrics) forget(key Key) {
	labels := prometheus.Labels{"function": key.App + "/" + key.Function}
	for _, v := range []interface {
		DeletePartialMatch(prometheus.Labels) int
	}{m.calls, m.refused, m.cold, m.starts, m.exits, m.evictions, m.scaleOuts, m.kills, m.duration, m.startSeconds, m.startSteps} {
		v.DeletePartialMatch(labels)
	}
}

// Describe sends the descriptions of all metrics.
func (m *metrics) Describe(ch chan<- *prometheus.Desc) {
	for _, v := range m.vectors() {
		v.Describe(ch)
	}
	for _, d := range []*prometheus.Desc{
		m.depth, m.limit, m.inFlight, m.instances, m.used, m.expected, m.kept, m.budget, m.logLines, m.share, m.entered, m.waiting,
		m.demand, m.startQueue, m.memoryQueue, m.running, m.stalled, m.scaling, m.taken, m.largest,
	} {
		ch <- d
	}
}

// Collect sends the counters and the current gauges.
func (m *metrics) Collect(ch chan<- prometheus.Metric) {
	for _, v := range m.vectors() {
		v.Collect(ch)
	}
	gauge := func(d *prometheus.Desc, v int, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(v), labels...)
	}
	loads := map[string]capacity.Load{}
	for key, p := range *m.e.pools.Load() {
		fn := key.App + "/" + key.Function
		l := p.load()
		sum := loads[fn]
		sum.Queued += l.Queued
		sum.Queue += l.Queue
		sum.InFlight += l.InFlight
		loads[fn] = sum
	}
	for fn, l := range loads {
		gauge(m.depth, l.Queued, fn)
		gauge(m.limit, l.Queue, fn)
		gauge(m.inFlight, l.InFlight, fn)
	}
	for _, g := range m.e.functionLimiters.list() {
		fn := g.fn.app + "/" + g.fn.name
		gauge(m.share, g.share(), fn)
		gauge(m.entered, int(g.running.Load()), fn)
		gauge(m.waiting, int(g.waiting.Load()), fn)
	}
	states := map[[2]string]int{}
	largest := map[string]int64{}
	for _, in := range m.e.Instances() {
		fn := in.Key.App + "/" + in.Key.Function
		states[[2]string{fn, in.State.String()}]++
		largest[fn] = max(largest[fn], in.Memory)
	}
	for fn, bytes := range largest {
		gauge(m.largest, int(bytes), fn)
	}
	for s, n := range states {
		gauge(m.instances, n, s[0], s[1])
	}
	m.collectScaling(ch)
	gauge(m.taken, int(m.e.otherPrograms.taken.Load()))
	memory := m.e.Memory()
	gauge(m.used, int(memory.Used))
	gauge(m.expected, int(memory.Expected))
	gauge(m.kept, int(m.e.keptBytes()))
	gauge(m.budget, int(memory.Limit))
	ch <- prometheus.MustNewConstMetric(m.demand, prometheus.GaugeValue, float64(m.e.demand.Load())/milliCPU)
	gauge(m.startQueue, m.e.startSlots.waiting())
	gauge(m.memoryQueue, int(m.e.memory.contended.Load()))
	ch <- prometheus.MustNewConstMetric(m.logLines, prometheus.CounterValue, float64(m.e.logs.Dropped()))
}

// collectScaling sends what the scaling policy sees and decides, summed over each function's versions.
func (m *metrics) collectScaling(ch chan<- prometheus.Metric) {
	running := map[string]float64{}
	waiting := map[string]float64{}
	reasons := map[[2]string]float64{}
	for key := range *m.e.pools.Load() {
		fn := key.App + "/" + key.Function
		s := m.e.Scaling(key)
		running[fn] += s.Running
		waiting[fn] += s.Waiting
		reasons[[2]string{fn, string(s.Reason)}]++
	}
	for fn := range running {
		ch <- prometheus.MustNewConstMetric(m.running, prometheus.GaugeValue, running[fn], fn)
		ch <- prometheus.MustNewConstMetric(m.stalled, prometheus.GaugeValue, waiting[fn], fn)
	}
	for labels, n := range reasons {
		ch <- prometheus.MustNewConstMetric(m.scaling, prometheus.GaugeValue, n, labels[:]...)
	}
}

// count records a finished call and passes its usage to the meter.
func (e *Executor) count(p *pool, u *plugins.Usage, took time.Duration, err error) {
	p.m.duration.Observe(took.Seconds())
	calls := p.finished.Add(1)
	switch {
	case err == nil:
		p.m.ok.Inc()
	case errors.Is(err, plugins.ErrTimeout):
		p.m.timedOut.Inc()
		p.timeouts.add(frequentTimeouts, calls)
	case errors.Is(err, context.Canceled):
		p.m.cancelled.Inc()
	case errors.As(err, new(*plugins.FunctionError)):
		p.m.failed.Inc()
	default:
		p.m.lost.Inc()
	}
	if u.Cold {
		p.m.cold.Inc()
	}
	metered := *u
	if p.kernelMetered.Load() { // the call has only an estimate; see instance.meterCPU
		metered.CPU = 0
	}
	if e.cfg.Meter != nil {
		e.cfg.Meter(metered)
	}
}
