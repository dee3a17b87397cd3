package broker

import (
	"cmp"
	"slices"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// maxQueueLabels limits metric cardinality. Additional queues share one label.
const maxQueueLabels = 200

// otherQueues is the label for queues beyond maxQueueLabels.
const otherQueues = "other"

// counters counts message outcomes while this node is the leader.
type counters struct {
	deliveries, retries, dead *prometheus.CounterVec

	mu    sync.Mutex
	named map[string]bool
}

func newCounters() *counters {
	counter := func(name, help string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Name: "covey_events_" + name, Help: help}, []string{"queue"})
	}
	return &counters{
		deliveries: counter("deliveries_total", "Messages delivered by this node as the events leader."),
		retries:    counter("retries_total", "Messages scheduled for a retry."),
		dead:       counter("dead_letters_total", "Messages that were dead-lettered."),
		named:      make(map[string]bool),
	}
}

// label returns the metric label for a queue.
func (c *counters) label(queue string) string {
	queue = events.Plain(queue)
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.named[queue] {
		if len(c.named) >= maxQueueLabels {
			return otherQueues
		}
		c.named[queue] = true
	}
	return queue
}

func (c *counters) delivered(queue string, n int) {
	c.deliveries.WithLabelValues(c.label(queue)).Add(float64(n))
}

func (c *counters) retried(queue string) { c.retries.WithLabelValues(c.label(queue)).Inc() }

func (c *counters) deadLettered(queue string) { c.dead.WithLabelValues(c.label(queue)).Inc() }

// Describe implements prometheus.Collector.
func (c *counters) Describe(ch chan<- *prometheus.Desc) {
	c.deliveries.Describe(ch)
	c.retries.Describe(ch)
	c.dead.Describe(ch)
}

// Collect implements prometheus.Collector.
func (c *counters) Collect(ch chan<- prometheus.Metric) {
	c.deliveries.Collect(ch)
	c.retries.Collect(ch)
	c.dead.Collect(ch)
}

// DeletePartialMatch deletes the series of the queue in labels, which frees a label for another queue.
func (c *counters) DeletePartialMatch(labels prometheus.Labels) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.named, labels["queue"])
	return c.deliveries.DeletePartialMatch(labels) + c.retries.DeletePartialMatch(labels) + c.dead.DeletePartialMatch(labels)
}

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
	queues, _ := l.depths()
	slices.SortFunc(queues, func(a, b *eventspb.QueueInfo) int { return cmp.Compare(total(b), total(a)) })
	reported := map[string]bool{}
	for _, q := range queues {
		label := events.Plain(q.GetQueue())
		if len(reported) >= maxQueueLabels || reported[label] || l.isDeleted(q.GetQueue()) {
			continue
		}
		reported[label] = true
		for state, n := range map[string]uint64{"ready": q.GetReady(), "delayed": q.GetDelayed(), "dead": q.GetDead()} {
			ch <- prometheus.MustNewConstMetric(d.messages, prometheus.GaugeValue, float64(n), label, state)
		}
		if n := q.GetUpcoming(); n > 0 {
			ch <- prometheus.MustNewConstMetric(d.messages, prometheus.GaugeValue, float64(n), label, "upcoming")
		}
		age := 0.0
		if q.GetOldestUnixMs() != 0 {
			age = float64(max(l.cfg.wall.Now().UnixMilli()-q.GetOldestUnixMs(), 0)) / 1000
		}
		ch <- prometheus.MustNewConstMetric(d.oldest, prometheus.GaugeValue, age, label)
	}
}

// Depths returns all queues, or false unless this node leads. It asks no other node, and counts leased messages as ready.
func (b *Broker) Depths() ([]*eventspb.QueueInfo, bool) { return b.leading.Load().depths() }

// depths implements Depths. l may be nil.
func (l *leader) depths() ([]*eventspb.QueueInfo, bool) {
	if l == nil {
		return nil, false
	}
	now := l.cfg.clock.Now()
	all, err := l.store.Inspect("", now.UnixMilli())
	if err != nil {
		l.leases.report(err)
		return nil, false
	}
	l.addUpcoming(all.GetQueues())
	return all.GetQueues(), true
}

// addUpcoming sets the number of announced messages of each queue.
func (l *leader) addUpcoming(queues []*eventspb.QueueInfo) {
	now := l.cfg.clock.Now()
	for _, q := range queues {
		q.Upcoming = l.upcoming.count(q.GetQueue(), now)
	}
}

func total(q *eventspb.QueueInfo) uint64 { return q.GetReady() + q.GetDelayed() + q.GetDead() }
