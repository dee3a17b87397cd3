package broker

import (
	"context"
	"crypto/sha256"
	"math"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
	"github.com/covey-dev/covey/internal/clock"
)

// office is a succession of leaders on one store, for a test that makes each request itself. Their leases do not expire.
type office struct {
	testing.TB
	*leader
	policy events.Policy
	disk   *diskProposer
	clock  replicatedClock
	resign func()
}

func newOffice(t testing.TB, policy events.Policy) *office {
	m, err := store.Open(filepath.Join(t.TempDir(), "events"))
	if err != nil {
		t.Fatal(err)
	}
	policy.Lease = 1000 * time.Hour
	o := &office{TB: t, policy: policy, disk: &diskProposer{store: m, lazy: true}, clock: replicatedClock{at: time.Now()}, resign: func() {}}
	t.Cleanup(func() {
		o.resign()
		_ = m.Close()
	})
	o.elect()
	return o
}

// elect replaces the leader with one to which a node reports some leases.
func (o *office) elect(held ...*eventspb.Lease) {
	o.resign()
	report := new(eventspb.HoldingResponse)
	for _, lease := range held {
		report.Held = append(report.Held, &eventspb.Held{Lease: lease})
	}
	l := newLeader(leaderConfig{
		policy: func(string) events.Policy { return o.policy }, fleet: warmFleet{},
		wall: clock.System{}, clock: o.clock, log: zerolog.Nop(), counters: newCounters(), term: 2,
		recover: func(_ context.Context, adopt adoptFunc, _ func()) bool {
			adopt("all", report)
			return true
		},
	}, o.disk.store, o.disk)
	o.leader = l
	o.disk.onApplied = l.onApplied
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { l.run(ctx) })
	o.resign = func() {
		stop()
		running.Wait()
	}
	<-l.recovered
	if err := l.leases.do(ctx, func() {}); err != nil {
		o.Fatal(err)
	}
}

type warmFleet struct{}

func (warmFleet) Warm(string, state.VersionKey) bool { return true }
func (warmFleet) CPUs(string) int                    { return 1 }
func (warmFleet) Holders([sha256.Size]byte) []string { return nil }

// placeByVersion lets the node "all" run every version, and any other only version 1.
func placeByVersion(s *eventspb.Stored) events.Placement {
	version := versionOf(s.GetMessage())
	return events.Placement{Version: state.VersionKey{Number: version}, Slots: func(node string) int {
		if node == "all" || version == 1 {
			return math.MaxInt
		}
		return 0
	}}
}

func (o *office) do(txn *eventspb.Txn) *eventspb.Outcome {
	o.Helper()
	results, err := o.commit(o.Context(), []*eventspb.Txn{txn})
	if err != nil || results[0].GetRefusal() != nil {
		o.Fatal(results, err)
	}
	return results[0].GetOutcome()
}

func (o *office) send(messages ...*eventspb.Message) {
	o.Helper()
	txn := new(eventspb.Txn)
	for _, m := range messages {
		txn.Appends = append(txn.Appends, &eventspb.Append{Queue: placedQueue, Message: events.Encode(m)})
	}
	o.do(txn)
}

// ask returns up to so many batches, after waiting for the first.
func (o *office) ask(node string, batches int32, wait time.Duration) []*eventspb.Batch {
	o.Helper()
	res, err := o.lease(o.Context(), node, &eventspb.LeaseRequest{Max: batches * int32(max(o.policy.Batch, 1)), Batches: batches, WaitMs: wait.Milliseconds()})
	if err != nil {
		o.Fatal(err)
	}
	return res.GetBatches()
}

// next leases one message, or returns nil if none is deliverable.
func (o *office) next(node string) *eventspb.Delivery {
	o.Helper()
	if got := o.ask(node, 1, time.Millisecond); len(got) > 0 {
		return got[0].GetDeliveries()[0]
	}
	return nil
}

func (o *office) finish(deliveries ...*eventspb.Delivery) {
	o.Helper()
	txn := new(eventspb.Txn)
	for _, d := range deliveries {
		txn.Settles = append(txn.Settles, &eventspb.Settle{Lease: d.GetLease(), Verdict: eventspb.Verdict_VERDICT_DONE})
	}
	o.do(txn)
}

func (o *office) count(group string, wait time.Duration) *eventspb.GroupInfo {
	o.Helper()
	info, err := o.countGroup(o.Context(), &eventspb.CountGroupRequest{App: "app", Group: group, WaitMs: wait.Milliseconds()})
	if err != nil {
		o.Fatal(err)
	}
	return info
}
