package broker

import (
	"cmp"
	"errors"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/covey-dev/covey/events/eventspb"
)

// depthCollector reports queue depths at scrape time, on the leader only.
type depthCollector struct {
	broker           *Broker
	messages, oldest *prometheus.Desc
}

var _ prometheus.Collector = (*depthCollector)(nil)

func newDepthCollector(p *Broker) *depthCollector {
	return &depthCollector{
		broker:   p,
		messages: prometheus.NewDesc("covey_events_messages", "Messages in a queue, by state. Reported by the events leader.", []string{"queue", "state"}, nil),
		oldest:   prometheus.NewDesc("covey_events_oldest_seconds", "Age of the oldest message, excluding dead letters.", []string{"queue"}, nil),
	}
}

// Describe implements prometheus.Collector.
func (d *depthCollector) Describe(ch chan<- *prometheus.Desc) {
	ch <- d.messages
	ch <- d.oldest
}

// Collect implements prometheus.Collector. It reports only the maxQueueLabels longest
// queues.
func (d *depthCollector) Collect(ch chan<- prometheus.Metric) {
	l := d.broker.leading.Load()
	if l == nil {
		return
	}
	now := l.cfg.clock.Now().UnixMilli()
	all, err := l.store.Inspect("", now)
	if err != nil {
		l.leases.report(err)
		return
	}
	slices.SortFunc(all.GetQueues(), func(a, b *eventspb.QueueInfo) int { return cmp.Compare(total(b), total(a)) })
	for i, q := range all.GetQueues() {
		if i >= maxQueueLabels {
			break
		}
		for state, n := range map[string]uint64{"ready": q.GetReady(), "delayed": q.GetDelayed(), "dead": q.GetDead()} {
			ch <- prometheus.MustNewConstMetric(d.messages, prometheus.GaugeValue, float64(n), q.GetQueue(), state)
		}
		age := 0.0
		if q.GetOldestUnixMs() != 0 {
			age = float64(max(now-q.GetOldestUnixMs(), 0)) / 1000
		}
		ch <- prometheus.MustNewConstMetric(d.oldest, prometheus.GaugeValue, age, q.GetQueue())
	}
}

func total(q *eventspb.QueueInfo) uint64 { return q.GetReady() + q.GetDelayed() + q.GetDead() }

// collectors returns the broker's metrics, excluding those of the Raft group.
func (p *Broker) collectors() []prometheus.Collector {
	return []prometheus.Collector{p.counters.deliveries, p.counters.retries, p.counters.dead, p.gauges}
}

// registerMetrics registers with the group's registerer, if there is one.
func (p *Broker) registerMetrics() error {
	p.gauges = newDepthCollector(p)
	if p.cfg.Group.Registerer == nil {
		return nil
	}
	var errs []error
	for _, c := range p.collectors() {
		errs = append(errs, p.cfg.Group.Registerer.Register(c))
	}
	return errors.Join(errs...)
}

func (p *Broker) unregisterMetrics() {
	if p.cfg.Group.Registerer == nil {
		return
	}
	for _, c := range p.collectors() {
		p.cfg.Group.Registerer.Unregister(c)
	}
}
