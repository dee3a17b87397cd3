package trigger

import (
	"maps"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/eventstest"
)

func TestQueueIsHeldOnlyIfNoNodeCanRunAnyOfItsCalls(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.trigger(state.QueueSource, nil)
	label := func(pool string) {
		s.store.Do(&clusterpb.Command{Op: &clusterpb.Command_UpdateMember{UpdateMember: &clusterpb.UpdateMember{Id: "n", SetLabels: map[string]string{"pool": pool}}}})
	}
	check := func(want map[string]bool) {
		t.Helper()
		for queue, held := range want {
			if slots := s.policy(queue).Slots; held != (slots != nil && slots("n") == 0) {
				t.Errorf("%s: held is not %v", queue, held)
			}
		}
	}
	label("rented")
	for _, name := range []string{"pack", "render"} {
		s.store.Deploy("shop", name, &clusterpb.VersionConfig{NodeSelector: map[string]string{"pool": "rented"}})
	}
	check(map[string]bool{"queue/shop/queue": false, "async/shop/render": false})
	label("own")
	// An asynchronous call may name the first version of pack, which runs anywhere.
	check(map[string]bool{"queue/shop/queue": true, "async/shop/render": true, "async/shop/pack": false})
}

func TestDueCallsSumAllQueuesOfAFunction(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.trigger(state.QueueSource, func(t *clusterpb.Trigger) { t.Batch = 10 })
	s.trigger(state.TopicSource, func(t *clusterpb.Trigger) {
		t.Name = "paused"
		t.Paused = true
	})
	got := s.router.DueCalls(s.store.View(), []*eventspb.QueueInfo{
		{Queue: "async/shop/pack", Ready: 100, Leased: 20, Delayed: 1000, Dead: 1000},
		{Queue: eventstest.Stored(s.store.View(), "queue/shop/queue"), Ready: 21},
		{Queue: eventstest.Stored(s.store.View(), "trigger/shop/paused"), Ready: 1000},
		{Queue: "async/shop/deleted", Ready: 1000},
		{Queue: "queue/shop/unknown", Ready: 1000},
	})
	if want := map[state.VersionKey]uint64{{App: "shop", Function: "pack", Number: 1}: 123}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
