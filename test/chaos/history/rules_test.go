package history

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// at is a moment of a made-up history.
func at(second int) time.Time { return time.Unix(int64(second), 0) }

// sent are events of one key, accepted one after another, for the subscriber "a".
func sent(ids ...string) (all []Sent) {
	for i, id := range ids {
		all = append(all, Sent{ID: id, Source: "queue/q", Key: "k", Subscribers: []string{"a"}, Began: at(2 * i), Ended: at(2*i + 1), Accepted: true})
	}
	return all
}

// came are deliveries to "a". A name that ends in ! is one that fails.
func came(ids ...string) (all []Arrival) {
	for i, id := range ids {
		name, failed := strings.CutSuffix(id, "!")
		all = append(all, Arrival{Subscriber: "a", ID: name, Message: "m-" + name, Began: at(i), Ended: at(i), Done: !failed})
	}
	return all
}

func TestEachBrokenRuleIsFound(t *testing.T) {
	t.Parallel()
	unknown := sent("1", "2", "3")
	unknown[0].Accepted = false
	tick := sent("tick")
	tick[0].Once, tick[0].Key = true, ""
	twice := came("tick", "tick")
	twice[1].Message = "another"
	elsewhere := came("1")
	elsewhere[0].Subscriber = "b"
	two := sent("1")
	two[0].Subscribers = []string{"a", "b"}
	busy := slices.Clone(tick)
	for i := range 70 {
		busy = append(busy, Sent{Key: "k", Accepted: true, Ended: at(i)})
	}
	late := came("tick")
	late[0].Began = at(70)
	locks := func(second int) []Lock {
		return []Lock{{Revision: 2, Began: at(0), Ended: at(second)}, {Revision: 1, TTL: 5 * time.Second, Began: at(0), Ended: at(1)}}
	}
	calls := func(second int, fence uint64) []Arrival {
		all := came("1", "2")
		all[0].Call, all[0].Node, all[0].Fence, all[0].Ended = 1, "n1", 5, at(10)
		all[1].Call, all[1].Node, all[1].Fence, all[1].Began, all[1].Ended = 2, "n2", fence, at(second), at(20)
		return all
	}
	frozen := func(node string) []Freeze { return []Freeze{{Node: node, Began: at(1), Ended: at(2)}} }
	for _, tc := range []struct {
		name string
		h    History
		want []Rule
	}{
		{name: "nothing happened"},
		{name: "one call after another", h: History{Sent: sent("1", "2"), Arrivals: calls(10, 6)}},
		{name: "two calls at once", h: History{Sent: sent("1", "2"), Arrivals: calls(9, 6), Freezes: frozen("n3")}, want: []Rule{Overlapped}},
		{name: "a frozen node's call goes on", h: History{Sent: sent("1", "2"), Arrivals: calls(9, 6), Freezes: frozen("n1")}},
		{name: "the token goes back", h: History{Sent: sent("1", "2"), Arrivals: calls(10, 4)}, want: []Rule{Unfenced}},
		{name: "all came", h: History{Sent: sent("1", "2"), Arrivals: came("1", "2")}},
		{name: "one is lost", h: History{Sent: sent("1", "2"), Arrivals: came("2")}, want: []Rule{Lost}},
		{name: "one of two subscribers has it", h: History{Sent: two, Arrivals: came("1")}, want: []Rule{Lost}},
		{name: "it came and was never done", h: History{Sent: sent("1"), Arrivals: came("1!")}, want: []Rule{Lost}},
		{name: "given up", h: History{Sent: sent("1", "2"), Arrivals: came("1!", "2"), Dead: []Letter{{Subscriber: "a", ID: "1"}}}},
		{name: "given up by another", h: History{Sent: sent("1"), Dead: []Letter{{Subscriber: "b", ID: "1"}}}, want: []Rule{Lost}},
		{name: "given up too late", h: History{Sent: sent("1", "2"), Arrivals: came("2", "1!"), Dead: []Letter{{Subscriber: "a", ID: "1"}}}, want: []Rule{Reordered}},
		{name: "unknown and absent", h: History{Sent: unknown, Arrivals: came("2", "3")}},
		{name: "unknown and late", h: History{Sent: unknown, Arrivals: came("2", "1", "3")}},
		{name: "never sent", h: History{Sent: sent("1"), Arrivals: came("1", "2")}, want: []Rule{Invented}},
		{name: "it was not for this one", h: History{Sent: sent("1"), Arrivals: append(came("1"), elsewhere...)}, want: []Rule{Invented}},
		{name: "repeated", h: History{Sent: sent("1", "2"), Arrivals: came("1!", "1", "1", "2", "1")}},
		{name: "in the wrong order", h: History{Sent: sent("1", "2"), Arrivals: came("2", "1")}, want: []Rule{Reordered, Reordered}},
		{name: "done in the wrong order", h: History{Sent: sent("1", "2"), Arrivals: came("1!", "2", "1")}, want: []Rule{Reordered}},
		{name: "an older one was skipped", h: History{Sent: sent("1", "2", "3"), Arrivals: came("2", "3", "1")}, want: []Rule{Reordered, Reordered}},
		{name: "late after an outage", h: History{Sent: tick, Arrivals: late}},
		{name: "late in a working cluster", h: History{Sent: busy, Arrivals: late}, want: []Rule{Stalled}},
		{name: "lock expired", h: History{Locks: locks(5)}},
		{name: "lock expired early", h: History{Locks: locks(4)}, want: []Rule{HeldTwice}},
		{name: "a tick came again", h: History{Sent: tick, Arrivals: came("tick", "tick")}},
		{name: "a tick was recorded twice", h: History{Sent: tick, Arrivals: twice}, want: []Rule{Doubled}},
	} {
		var got []Rule
		for _, p := range tc.h.Check() {
			got = append(got, p.Rule)
			for _, id := range p.Events {
				if !strings.Contains(p.Text, id) || !strings.Contains(tc.h.Story(id), id) {
					t.Errorf("%s: %q and the story %q do not speak of %s", tc.name, p, tc.h.Story(id), id)
				}
			}
		}
		if !slices.Equal(got, tc.want) {
			t.Errorf("%s: found %v, want %v", tc.name, got, tc.want)
		}
	}
}

func TestMissingNamesWhatIsLeft(t *testing.T) {
	t.Parallel()
	h := History{Sent: sent("1", "2", "3"), Arrivals: came("1")}
	if n, example := h.Missing(); n != 2 || !strings.Contains(example, "3") {
		t.Errorf("%d are missing, such as %q", n, example)
	}
}

func TestTalliesCountPerSource(t *testing.T) {
	t.Parallel()
	h := History{Sent: sent("1", "2", "3", "4"), Arrivals: came("1!", "1", "1", "2", "unknown"), Dead: []Letter{{Subscriber: "a", ID: "3"}}}
	h.Sent[1].Accepted = false
	h.Sent[3].Source = "topic/t"
	want := []Tally{{Source: "queue/q", Accepted: 2, Refused: 1, Delivered: 2, Doubles: 1, Dead: 1}, {Source: "topic/t", Accepted: 1}}
	var got []Tally
	for _, tally := range h.Tallies() {
		got = append(got, *tally)
	}
	if !slices.Equal(got, want) {
		t.Errorf("counted %+v, want %+v", got, want)
	}
}
