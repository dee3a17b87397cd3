package dispatch

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/covey-dev/covey/events/eventspb"
)

type metrics struct {
	settled *prometheus.CounterVec
	lost    *prometheus.CounterVec
}

func newMetrics(r prometheus.Registerer, p *slots) (*metrics, error) {
	m := &metrics{
		settled: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "covey_dispatch_settled_total", Help: "Messages settled by this node, by queue and verdict: done, retry, release or dead.",
		}, []string{"queue", "verdict"}),
		lost: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "covey_dispatch_lost_total", Help: "Messages whose lease was lost during processing on this node, by queue.",
		}, []string{"queue"}),
	}
	free := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "covey_dispatch_free_slots", Help: "Number of additional messages that this node can lease.",
	}, func() float64 {
		p.mu.Lock()
		defer p.mu.Unlock()
		return float64(p.free)
	})
	return m, errors.Join(r.Register(m.settled), r.Register(m.lost), r.Register(free))
}

func verdictName(v eventspb.Verdict) string {
	switch v {
	case eventspb.Verdict_VERDICT_DONE:
		return "done"
	case eventspb.Verdict_VERDICT_RETRY:
		return "retry"
	case eventspb.Verdict_VERDICT_RELEASE:
		return "release"
	default:
		return "dead"
	}
}
