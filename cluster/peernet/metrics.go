package peernet

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/covey-dev/covey/internal/metricset"
)

// muxMetrics holds the peer port's metrics.
type muxMetrics struct {
	handshakes *prometheus.CounterVec
	took       prometheus.Histogram
	set        metricset.Set
}

// newMuxMetrics registers with reg, which may be nil.
func newMuxMetrics(reg prometheus.Registerer) (*muxMetrics, error) {
	m := &muxMetrics{
		handshakes: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "covey_peer_handshakes_total",
			Help: "TLS handshakes on the peer port, by result.",
		}, []string{"result"}),
		took: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "covey_peer_handshake_seconds",
			Help:    "Duration of successful handshakes on the peer port.",
			Buckets: prometheus.ExponentialBuckets(0.0005, 4, 7),
		}),
	}
	if err := m.set.Register(reg, m.handshakes, m.took); err != nil {
		return nil, fmt.Errorf("register peer port metrics: %w", err)
	}
	return m, nil
}
