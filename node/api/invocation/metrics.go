package invocation

import (
	"errors"
	"maps"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Metrics counts and times invocations. It uses OpenFaaS's metric names, so that
// existing dashboards work.
type Metrics struct {
	invocations *prometheus.CounterVec   // by function_name and code
	seconds     *prometheus.HistogramVec // by function_name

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
	total   prometheus.Counter
	seconds prometheus.Observer
}

// NewMetrics creates the metrics and registers them.
func NewMetrics(reg prometheus.Registerer) (*Metrics, error) {
	m := &Metrics{
		invocations: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "gateway_function_invocation_total", Help: "Invocations by function and HTTP status.",
		}, []string{"function_name", "code"}),
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "gateway_functions_seconds", Help: "Time from the request header to the response, by function.",
			// From a warm call's overhead to the longest timeout.
			Buckets: []float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60, 300, 900},
		}, []string{"function_name"}),
	}
	empty := map[handleKey]*handle{}
	m.handles.Store(&empty)
	var errs []error
	for _, c := range []prometheus.Collector{m.invocations, m.seconds} {
		errs = append(errs, reg.Register(c))
	}
	return m, errors.Join(errs...)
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
	label := key.name + "." + key.app // OpenFaaS's form, NAME.NAMESPACE
	if key.name == "" {
		label = "unknown"
	}
	h := &handle{
		total:   m.invocations.WithLabelValues(label, strconv.Itoa(key.status)),
		seconds: m.seconds.WithLabelValues(label),
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	larger := maps.Clone(*m.handles.Load())
	larger[key] = h
	m.handles.Store(&larger)
	return h
}
