package broker

import (
	"sync"

	"github.com/prometheus/client_golang/prometheus"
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
