package store

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

const callQueue, resultKeyspace = "async/app/f", "result/app/"

func inGroup(queue, id, group string) *eventspb.Append {
	return &eventspb.Append{Queue: queue, Message: events.Encode(&eventspb.Message{Id: id, Group: group})}
}

func (l *fixture) expectCounts(when, app string, want *eventspb.GroupInfo) {
	l.t.Helper()
	if _, got, err := l.Group(app, "g", nil); !proto.Equal(got, want) || err != nil {
		l.t.Fatalf("%s, the group has %v, %v; want %v", when, got, err, want)
	}
}

func (l *fixture) after(ms int64) {
	l.ms += ms
	l.do(&eventspb.Txn{})
}

func TestCountsLastUntilADayAfterTheLastCall(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	const other, hour = "queue/app/q#7", 60 * 60 * 1000
	l.do(&eventspb.Txn{Appends: []*eventspb.Append{
		inGroup(callQueue, "a", "g"), inGroup(callQueue, "b", "g"), inGroup(other, "c", "g"), inGroup("async/rival/f", "d", "g"),
	}})
	l.do(&eventspb.Txn{Settles: []*eventspb.Settle{settle(callQueue, 1, 1, eventspb.Verdict_VERDICT_DONE), settle(callQueue, 2, 1, eventspb.Verdict_VERDICT_DEAD)}})
	l.after(100 * hour)
	l.expectCounts("while one waits", "app", &eventspb.GroupInfo{Waiting: 1, Succeeded: 1, Failed: 1, Queues: []string{callQueue, other}})
	l.after(20 * hour)
	l.do(&eventspb.Txn{Settles: []*eventspb.Settle{settle(other, 1, 1, eventspb.Verdict_VERDICT_DONE)}})
	l.after(23 * hour)
	l.expectCounts("within the day", "app", &eventspb.GroupInfo{Succeeded: 2, Failed: 1, Queues: []string{callQueue}})
	l.after(hour)
	l.expectCounts("after the day", "app", &eventspb.GroupInfo{Failed: 1, Queues: []string{callQueue}})
	l.do(&eventspb.Txn{Redrives: []*eventspb.Redrive{{Queue: callQueue}}})
	l.expectCounts("after a late redrive", "app", &eventspb.GroupInfo{Waiting: 1, Queues: []string{callQueue}})
	l.expectCounts("in another app", "rival", &eventspb.GroupInfo{Waiting: 1, Queues: []string{"async/rival/f"}})
}

func TestLaterAppWithTheSameNameHasNoOldCounts(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	l.do(&eventspb.Txn{Appends: []*eventspb.Append{inGroup(callQueue, "a", "g")}})
	sizes, err := l.Sizes("app") // deleting an app drops these
	if err != nil {
		t.Fatal(err)
	}
	for name := range sizes {
		l.do(&eventspb.Txn{Drops: []*eventspb.Drop{{Queue: name, Keyspace: name}}})
	}
	l.do(&eventspb.Txn{Appends: []*eventspb.Append{inGroup(callQueue, "b", "g")}})
	l.after(1)
	l.expectCounts("in the later app", "app", &eventspb.GroupInfo{Waiting: 1, Queues: []string{callQueue}})
}

func TestGroupLeavesNothingBehind(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	replacing := inGroup(callQueue, "c", "g")
	replacing.Dedup = "key"
	replacing.Replace = &eventspb.Replace{}
	l.do(&eventspb.Txn{Appends: []*eventspb.Append{inGroup(callQueue, "a", "g"), to(callQueue, "b"), replacing}})
	result := &eventspb.Put{Keyspace: resultKeyspace, Key: "@t", Value: []byte("cancelled"), TtlMs: 3 * groupRetentionMs}
	l.do(&eventspb.Txn{Purges: []*eventspb.Purge{{Queue: callQueue, Seqs: []uint64{1, 2}, Result: result}, {Queue: callQueue}}})
	l.after(2 * groupRetentionMs)
	l.after(groupRetentionMs / 2)
	page, err := l.Range(&eventspb.RangeRequest{Keyspace: resultKeyspace, Group: "g", Max: 10})
	if items := page.GetItems(); len(items) != 1 || items[0].GetKey() != "a@t" || items[0].GetRemoved().GetGroup() != "g" || err != nil {
		t.Fatalf("the group's results are %v, %v", items, err)
	}
	l.after(groupRetentionMs)
	l.after(groupRetentionMs)
	for key := range dump(t, l.Store) {
		if name, _, _ := strings.Cut(key, "/"); !slices.Contains([]string{"meta", "queues", "keyspaces", "owners"}, name) {
			t.Errorf("%s is left", key)
		}
	}
}

// Replicas of builds without groups must have the same state, as long as no entry uses one.
func TestPlainMessagesStayOutOfTheBucketsForGroups(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	deduplicated := to(callQueue, "b")
	deduplicated.Dedup = "key"
	l.do(&eventspb.Txn{Appends: []*eventspb.Append{to(callQueue, "a"), deduplicated}, Puts: []*eventspb.Put{{Keyspace: resultKeyspace, Key: "r"}}})
	l.do(&eventspb.Txn{Settles: []*eventspb.Settle{settle(callQueue, 1, 1, eventspb.Verdict_VERDICT_DEAD)}})
	for key := range dump(t, l.Store) {
		if name, _, _ := strings.Cut(key, "/"); slices.Contains(bucketNames[lines:], name) {
			t.Errorf("%s was written", key)
		}
	}
}
