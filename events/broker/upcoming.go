package broker

import (
	"maps"
	"sync"
	"time"

	"github.com/covey-dev/covey/events/eventspb"
)

const (
	// upcomingFor is how long an announcement counts, unless its sender repeats it.
	upcomingFor = 15 * time.Second
	// Further announcements are ignored. The first limit keeps one queue from using up the second.
	maxSendersPerQueue, maxAnnouncedQueues = 64, 1024
	// maxUpcoming keeps sums from overflowing.
	maxUpcoming = 1 << 40
)

// upcoming holds the messages that senders have announced, for the metrics. A new leader learns
// them when the senders repeat them. The zero value is ready, and safe for concurrent use.
type upcoming struct {
	mu     sync.Mutex
	queues map[string]map[uint64]announcement // by queue and sender; guarded by mu
}

type announcement struct {
	messages uint64
	until    time.Time
}

// announce replaces what a sender has announced for a queue.
func (u *upcoming) announce(queue string, a *eventspb.Upcoming, now time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.queues == nil {
		u.queues = map[string]map[uint64]announcement{}
	}
	delete(u.queues[queue], a.GetSender())
	u.expireLocked(queue, now)
	if a.GetMessages() == 0 || len(u.queues[queue]) >= maxSendersPerQueue {
		return
	}
	if u.queues[queue] == nil {
		for other := range u.queues {
			u.expireLocked(other, now)
		}
		if len(u.queues) >= maxAnnouncedQueues {
			return
		}
		u.queues[queue] = map[uint64]announcement{}
	}
	u.queues[queue][a.GetSender()] = announcement{messages: min(a.GetMessages(), maxUpcoming), until: now.Add(upcomingFor)}
}

// count returns the messages that all senders have announced for a queue.
func (u *upcoming) count(queue string, now time.Time) (n uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.expireLocked(queue, now)
	for _, a := range u.queues[queue] {
		n += a.messages
	}
	return n
}

func (u *upcoming) expireLocked(queue string, now time.Time) {
	maps.DeleteFunc(u.queues[queue], func(_ uint64, a announcement) bool { return !now.Before(a.until) })
	if len(u.queues[queue]) == 0 {
		delete(u.queues, queue)
	}
}
