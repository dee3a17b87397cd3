package invocation

import (
	"maps"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Metrics counts and times the invocations that arrive over HTTP.
type Metrics struct {
	invocations *prometheus.CounterVec   // by function and code
	seconds     *prometheus.HistogramVec // by function

	// handles caches each function's series, because a lookup by label costs half a
	// microsecond per call. The map is copy-on-write, and mu serializes writers.
	mu      sync.Mutex
	handles atomic.Pointer[map[handleKey]*handle]
}

type handleKey struct {
	app, name string
	status    int
}

// handle holds the series of one function and status.
type handle struct {
	label   string
	total   prometheus.Counter
	seconds prometheus.Observer
}

// NewMetrics creates the metrics and registers them.
func NewMetrics(reg prometheus.Registerer) (*Metrics, error) {
	m := &Metrics{
		invocations: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "covey_http_invocations_total", Help: "Invocations by function and HTTP status.",
		}, []string{"function_name", "code"}),
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "covey_http_invocation_seconds", Help: "Time from the request header to the response, by function.",
			// From a warm call's overhead to the longest timeout.
			Buckets: []float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60, 300, 900},
		}, []string{"function_name"}),
	}
	empty := map[handleKey]*handle{}
	m.handles.Store(&empty)
	return m, reg.Register(m)
}

// Describe implements [prometheus.Collector].
func (m *Metrics) Describe(out chan<- *prometheus.Desc) {
	m.invocations.Describe(out)
	m.seconds.Describe(out)
}

// Collect implements [prometheus.Collector].
func (m *Metrics) Collect(out chan<- prometheus.Metric) {
	m.invocations.Collect(out)
	m.seconds.Collect(out)
}

// DeletePartialMatch deletes the series of the function in labels, and their handles.
func (m *Metrics) DeletePartialMatch(labels prometheus.Labels) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	fewer := maps.Clone(*m.handles.Load())
	maps.DeleteFunc(fewer, func(_ handleKey, h *handle) bool { return h.label == labels["function_name"] })
	m.handles.Store(&fewer)
	return m.invocations.DeletePartialMatch(labels) + m.seconds.DeletePartialMatch(labels)
}

// invoked counts a finished call. Callers pass only the names of deployed functions,
// which bounds the number of handles.
func (m *Metrics) invoked(app, name string, status int, took time.Duration) {
	key := handleKey{app: app, name: name, status: status}
	h, ok := (*m.handles.Load())[key]
	if !ok {
		h = m.newHandle(key)
	}
	h.total.Inc()
	h.seconds.Observe(took.Seconds())
}

// newHandle creates the series for a new combination of function and status. That is
// rare, so copying the map is cheap.
func (m *Metrics) newHandle(key handleKey) *handle {
	label := key.app + "/" + key.name
	if key.name == "" {
		label = "unknown"
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	h := &handle{
		label:   label,
		total:   m.invocations.WithLabelValues(label, strconv.Itoa(key.status)),
		seconds: m.seconds.WithLabelValues(label),
	}
	larger := maps.Clone(*m.handles.Load())
	larger[key] = h
	m.handles.Store(&larger)
	return h
}
