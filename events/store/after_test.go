package store

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

const followerQueue = "async/app/sum"

func follower(id, group string) *eventspb.Append {
	a := inGroup(followerQueue, id, group)
	a.After = "g"
	return a
}

func (l *fixture) append(all ...*eventspb.Append) *eventspb.Outcome {
	l.t.Helper()
	return l.do(&eventspb.Txn{Appends: all})
}

func (l *fixture) end(queue string, seq uint64, v eventspb.Verdict) *eventspb.Outcome {
	l.t.Helper()
	return l.do(&eventspb.Txn{Settles: []*eventspb.Settle{settle(queue, seq, 1, v)}})
}

// expectFollowed checks what a message has learnt of its group. nil means that it is held back.
func (l *fixture) expectFollowed(id string, want *eventspb.GroupInfo) *eventspb.Stored {
	l.t.Helper()
	s, err := l.Find(followerQueue, id)
	if got := s.GetAfter().GetCounts(); s == nil || !proto.Equal(got, want) || err != nil {
		l.t.Fatalf("%s has the counts %v, %v; want %v", id, got, err, want)
	}
	if held := events.AwaitedGroup(s) != ""; held != (s.GetDueMs() > l.ms+events.MaxDelay.Milliseconds()) {
		l.t.Fatalf("%s is due at %d, and held is %v", id, s.GetDueMs(), held)
	}
	return s
}

func TestMessageFollowsItsGroup(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	l.append(follower("first", "g"), inGroup(callQueue, "a", "g"), inGroup(callQueue, "b", "g"), follower("second", "g"), follower("third", ""))
	l.end(callQueue, 1, eventspb.Verdict_VERDICT_DONE)
	l.expectFollowed("first", nil)
	l.after(3 * groupRetentionMs)

	// A handler's last act may be to add work.
	l.do(&eventspb.Txn{Settles: []*eventspb.Settle{settle(callQueue, 2, 1, eventspb.Verdict_VERDICT_DEAD)}, Appends: []*eventspb.Append{inGroup(callQueue, "c", "g")}})
	l.expectFollowed("first", nil)

	out := l.do(&eventspb.Txn{Purges: []*eventspb.Purge{{Queue: callQueue, Seqs: []uint64{3}, Cancel: true}}})
	for _, id := range []string{"first", "second", "third"} {
		s := l.expectFollowed(id, &eventspb.GroupInfo{Succeeded: 1, Failed: 1, Cancelled: 1})
		if !slices.ContainsFunc(out.GetUnblocked(), func(u *eventspb.Unblocked) bool { return slices.Contains(u.GetSeqs(), s.GetSeq()) }) {
			t.Errorf("the leader does not learn of %s: %v", id, out)
		}
		if s.GetAcceptedMs() != l.ms {
			t.Errorf("%s has aged %d ms while it was held back", id, l.ms-s.GetAcceptedMs())
		}
	}

	// Now that they no longer wait, they are unfinished messages of the group. A redrive keeps what one has learnt.
	l.append(follower("later", ""))
	l.end(followerQueue, 1, eventspb.Verdict_VERDICT_DEAD)
	l.do(&eventspb.Txn{Redrives: []*eventspb.Redrive{{Queue: followerQueue}}})
	l.expectFollowed("later", nil)
	l.expectFollowed("first", &eventspb.GroupInfo{Succeeded: 1, Failed: 1, Cancelled: 1})
}

func TestFollowerOfAFinishedGroupKeepsOnlyItsDelay(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	delayed := follower("delayed", "g")
	delayed.DelayMs = 5000
	l.append(follower("now", ""), delayed)
	if due := l.expectFollowed("now", &eventspb.GroupInfo{}).GetDueMs(); due > l.ms {
		t.Errorf("it is due in %d ms", due-l.ms)
	}
	if due := l.expectFollowed("delayed", &eventspb.GroupInfo{}).GetDueMs(); due != l.ms+5000 {
		t.Errorf("the delayed one is due in %d ms", due-l.ms)
	}
}

func TestDeadLetterBeginsToFollowWithItsRedrive(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	refused := follower("refused", "")
	refused.DeadReason = "its task is missing"
	l.append(refused, inGroup(callQueue, "a", "g"))
	l.do(&eventspb.Txn{Redrives: []*eventspb.Redrive{{Queue: followerQueue}}})
	l.expectFollowed("refused", nil)
	l.end(callQueue, 1, eventspb.Verdict_VERDICT_DONE)
	l.expectFollowed("refused", &eventspb.GroupInfo{Succeeded: 1})
}

func TestCountsAreConfirmedOnceTheyStayTheSame(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	again := func(seq uint64) {
		s := settle(followerQueue, seq, 1, eventspb.Verdict_VERDICT_RELEASE)
		s.FollowsAgain = true
		l.do(&eventspb.Txn{Settles: []*eventspb.Settle{s}})
	}
	expect := func(confirmed bool, want *eventspb.GroupInfo) {
		t.Helper()
		for _, id := range []string{"first", "second"} {
			if got := l.expectFollowed(id, want).GetAfter().GetConfirmed(); got != confirmed {
				t.Fatalf("confirmed is %v for %s", got, id)
			}
		}
	}
	l.append(follower("first", "g"), follower("second", "g"))
	expect(false, &eventspb.GroupInfo{})
	l.append(inGroup(callQueue, "late", "g"))
	again(1)
	again(2)
	expect(false, nil)
	for _, stale := range []eventspb.Verdict{eventspb.Verdict_VERDICT_RELEASE, eventspb.Verdict_VERDICT_DEAD} {
		if res := l.apply(&eventspb.Txn{Settles: []*eventspb.Settle{settle(followerQueue, 1, 1, stale)}})[0]; res.GetRefusal() == nil {
			t.Fatalf("an earlier lease has settled a held message with %v", stale)
		}
	}
	l.end(callQueue, 1, eventspb.Verdict_VERDICT_DONE)
	expect(false, &eventspb.GroupInfo{Succeeded: 1})
	again(1)
	again(2)
	expect(true, &eventspb.GroupInfo{Succeeded: 1})
}

func TestManyFollowersAreReleasedInSteps(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	all := []*eventspb.Append{inGroup(callQueue, "a", "g")}
	for i := range 2*maxSweep + 1 {
		all = append(all, follower(fmt.Sprint(i), "g"))
	}
	l.append(all...)
	l.end(callQueue, 1, eventspb.Verdict_VERDICT_DONE)
	last := fmt.Sprint(2 * maxSweep)
	l.expectFollowed(last, nil)
	l.append(inGroup(callQueue, "b", "g"), follower("later", ""))
	if ms, ok, err := l.NextExpiry(); !ok || ms > l.ms || err != nil {
		t.Fatalf("the leader sees no reason for another step: %d, %v, %v", ms, ok, err)
	}
	l.after(0)
	l.expectFollowed(last, &eventspb.GroupInfo{Succeeded: 1})
	l.expectFollowed("later", nil)
}

func TestDroppedQueuesReleaseAndLeaveNothingBehind(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	dropped := follower("dropped", "g")
	dropped.Queue = "async/app/other"
	l.append(inGroup(callQueue, "a", "g"), follower("stays", ""), dropped)
	l.do(&eventspb.Txn{Drops: []*eventspb.Drop{{Queue: callQueue}, {Queue: dropped.GetQueue()}}})
	l.after(0)
	l.expectFollowed("stays", &eventspb.GroupInfo{Cancelled: 2})
	l.end(followerQueue, 1, eventspb.Verdict_VERDICT_DONE)
	l.after(2 * groupRetentionMs)
	l.after(2 * groupRetentionMs)
	for key := range dump(t, l.Store) {
		if name, _, _ := strings.Cut(key, "/"); !slices.Contains([]string{"meta", "queues", "keyspaces", "owners"}, name) {
			t.Errorf("%s is left", key)
		}
	}
}
