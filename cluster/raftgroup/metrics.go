package raftgroup

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/covey-dev/covey/internal/metricset"
)

// groupMetrics holds one group's metrics, labeled with its name.
type groupMetrics struct {
	proposals   *prometheus.CounterVec
	commit      prometheus.Histogram
	leaderships prometheus.Counter
	snapshots   *prometheus.CounterVec
	write       prometheus.Histogram
	diskFull    prometheus.Counter
	confirmed   prometheus.Counter
	copies      prometheus.Counter
	scrubs      prometheus.Counter
	changes     *prometheus.CounterVec
	set         metricset.Set
}

// newGroupMetrics registers with reg, which may be nil; gauges are read on scrape.
func newGroupMetrics(reg prometheus.Registerer, name string, gauges map[string]func() float64) (*groupMetrics, error) {
	if reg != nil {
		reg = prometheus.WrapRegistererWith(prometheus.Labels{"group": name}, reg)
	}
	counter := func(name, help string) prometheus.CounterOpts {
		return prometheus.CounterOpts{Name: "covey_group_" + name, Help: help}
	}
	seconds := func(name, help string) prometheus.HistogramOpts {
		return prometheus.HistogramOpts{
			Name: "covey_group_" + name, Help: help,
			Buckets: prometheus.ExponentialBuckets(0.0005, 3, 10),
		}
	}
	m := &groupMetrics{
		proposals:   prometheus.NewCounterVec(counter("proposals_total", "Proposals on this node, by result."), []string{"result"}),
		commit:      prometheus.NewHistogram(seconds("commit_seconds", "Time from proposing an entry to applying it on the leader.")),
		leaderships: prometheus.NewCounter(counter("leaderships_total", "Times this node became the leader.")),
		snapshots:   prometheus.NewCounterVec(counter("snapshots_total", "Snapshots taken, by result."), []string{"result"}),
		write:       prometheus.NewHistogram(seconds("log_write_seconds", "Duration of synced writes to the log store.")),
		diskFull:    prometheus.NewCounter(counter("disk_full_total", "Writes that failed because the disk was full.")),
		confirmed:   prometheus.NewCounter(counter("heartbeats_confirmed_total", "Heartbeats acknowledged by the transport while Raft was blocked on disk.")),
		copies:      prometheus.NewCounter(counter("copies_total", "Full copies of the event store that this leader has begun to send.")),
		scrubs:      prometheus.NewCounter(counter("scrubs_total", "Complete checks of the group's files that found no damage.")),
		changes:     prometheus.NewCounterVec(counter("role_changes_total", "Role changes made by this leader, by result."), []string{"result"}),
	}
	all := []prometheus.Collector{
		m.proposals, m.commit, m.leaderships, m.snapshots, m.write, m.diskFull, m.confirmed, m.changes, m.scrubs, m.copies,
	}
	for name, read := range gauges {
		all = append(all, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "covey_group_" + name,
			Help: "Current " + name + " of the group on this node.",
		}, read))
	}
	if err := m.set.Register(reg, all...); err != nil {
		return nil, fmt.Errorf("register group metrics: %w", err)
	}
	return m, nil
}
