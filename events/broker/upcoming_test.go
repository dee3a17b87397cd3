package broker

import (
	"fmt"
	"testing"
	"time"

	"github.com/covey-dev/covey/events/eventspb"
)

func TestAnnouncementsAddUpUntilTheyAreReplacedOrExpire(t *testing.T) {
	t.Parallel()
	var u upcoming
	start := time.Unix(1000, 0)
	for _, step := range []struct {
		at                     time.Duration
		sender, messages, want uint64
	}{
		{0, 1, 100, 100},
		{0, 2, 10, 110},
		{time.Second, 1, 50, 60},
		{upcomingFor, 3, 1, 51},
		{upcomingFor, 1, 0, 1},
		{2 * upcomingFor, 4, 0, 0},
	} {
		now := start.Add(step.at)
		u.announce("q", &eventspb.Upcoming{Sender: step.sender, Messages: step.messages}, now)
		if got := u.count("q", now); got != step.want {
			t.Errorf("after %+v: got %d", step, got)
		}
	}
}

func TestAnnouncementsAreBounded(t *testing.T) {
	t.Parallel()
	var u upcoming
	now := time.Unix(1000, 0)
	for sender := range uint64(2 * maxSendersPerQueue) {
		u.announce("q", &eventspb.Upcoming{Sender: sender, Messages: 1}, now)
	}
	if got := u.count("q", now); got != maxSendersPerQueue {
		t.Errorf("one queue has %d senders", got)
	}
	one := &eventspb.Upcoming{Messages: 1}
	for i := range maxAnnouncedQueues {
		u.announce(fmt.Sprint(i), one, now)
	}
	if len(u.queues) != maxAnnouncedQueues {
		t.Errorf("%d queues have announcements", len(u.queues))
	}
	now = now.Add(upcomingFor)
	u.announce("late", one, now)
	if len(u.queues) != 1 || u.count("late", now) != 1 {
		t.Errorf("after their expiry, %d queues have announcements", len(u.queues))
	}
}
