package inspect

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/blob/clusterstore"
	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/node/client/wire"
)

// census asks the leader about the blobs. The status is nil if it has no current count.
func (in *Inspector) census(ctx context.Context) (blob.Census, *wire.DataStatus) {
	c, err := in.cfg.Blobs.Copies(ctx, clusterstore.Summary)
	if err != nil || c.Outdated {
		return c, nil
	}
	s := &wire.DataStatus{Blobs: c.Blobs, Copies: c.Wanted, Transient: c.Transient, UnderReplicated: c.Short, Repaired: c.Copied, Unavailable: c.Unavailable, Lost: c.Lost}
	if in.cluster.View().BlobStore() != nil {
		s.Copies = 0
	}
	return c, s
}

// measurement is what the leader exports as metrics.
type measurement struct {
	blob.Census
	tolerance int
}

// Measure keeps the metrics of the cluster's fault tolerance up to date, until ctx is done. Run it
// on the leader.
func (in *Inspector) Measure(ctx context.Context, interval time.Duration) {
	defer in.measured.Store(nil)
	for backoff.Sleep(ctx, interval) {
		asking, cancel := context.WithTimeout(ctx, query.Timeout)
		var s wire.Status
		in.quorums(asking, &s)
		cancel()
		census, _ := in.cfg.Blobs.LastCensus() // without one, no node may fail
		in.measured.Store(&measurement{census, min(s.FaultTolerance, census.Tolerance)})
	}
}

func measures() (tolerance, blobs *prometheus.Desc) {
	return prometheus.NewDesc("covey_fault_tolerance", "How many more nodes may fail without the loss of a quorum or of data. Only the control leader reports it.", nil, nil),
		prometheus.NewDesc("covey_blob_referenced", "Blobs in use, by state: healthy, under_replicated, unavailable or lost. Only the control leader reports them.", []string{"state"}, nil)
}

// Describe implements prometheus.Collector.
func (in *Inspector) Describe(to chan<- *prometheus.Desc) {
	tolerance, blobs := measures()
	to <- tolerance
	to <- blobs
	left, failing := backfillMeasures()
	to <- left
	to <- failing
}

// Collect implements prometheus.Collector. It does not block.
func (in *Inspector) Collect(to chan<- prometheus.Metric) {
	in.collectBackfills(to)
	m := in.measured.Load()
	if m == nil {
		return
	}
	tolerance, blobs := measures()
	to <- prometheus.MustNewConstMetric(tolerance, prometheus.GaugeValue, float64(m.tolerance))
	for state, n := range map[string]int{
		"healthy": m.Blobs - m.Short - m.Unavailable - m.Lost, "under_replicated": m.Short, "unavailable": m.Unavailable, "lost": m.Lost,
	} {
		to <- prometheus.MustNewConstMetric(blobs, prometheus.GaugeValue, float64(n), state)
	}
}
