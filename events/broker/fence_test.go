package broker

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/test/testenv"
)

// term is a leader whose predecessor has left two messages with one key.
type term struct {
	*leader
	t       *testing.T
	deposed bool
	*diskProposer
}

func (l *term) readBarrier(context.Context) error {
	if l.deposed {
		return errLeadershipLost
	}
	return nil
}

// inTerm runs a test in fake time. A nil report means that a node is unreachable.
func inTerm(t *testing.T, key string, policy events.Policy, report *eventspb.HoldingResponse, test func(*term)) {
	t.Helper()
	testenv.FakeTime(t, func(t *testing.T) {
		m, err := store.Open(filepath.Join(t.TempDir(), "events"))
		if err != nil {
			t.Fatal(err)
		}
		defer m.Close()
		l := &term{t: t, diskProposer: &diskProposer{store: m, onApplied: func([]*eventspb.Txn, []*eventspb.TxnResult) {}}}
		for _, id := range []string{"first", "second"} {
			a := &eventspb.Append{Queue: "queue/app/q", Message: events.Encode(&eventspb.Message{Id: id, Key: key})}
			if _, err := l.propose(t.Context(), []*eventspb.Txn{{Appends: []*eventspb.Append{a}}}, false); err != nil {
				t.Fatal(err)
			}
		}
		policy.Serve = true
		l.leader = newLeader(leaderConfig{
			policy: func(string) events.Policy { return policy },
			wall:   clock.System{}, clock: replicatedClock{at: time.Now()}, log: zerolog.Nop(), counters: newCounters(), term: 2,
			recover: func(_ context.Context, adopt adoptFunc, _ func()) bool {
				adopt("worker", report)
				return report != nil
			},
		}, m, l)
		l.diskProposer.onApplied = l.leader.onApplied
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		running.Go(func() { l.run(ctx) })
		test(l)
	})
}

// next returns the next lease, or nil if there is none within wait.
func (l *term) next(id uint64, wait time.Duration) *eventspb.Lease {
	for end := time.Now().Add(wait); time.Now().Before(end); {
		res, err := l.lease(l.t.Context(), "worker", &eventspb.LeaseRequest{Id: id, Max: 1, WaitMs: 1000})
		if err != nil {
			l.t.Fatal(err)
		}
		if len(res.GetBatches()) > 0 {
			return res.GetBatches()[0].GetDeliveries()[0].GetLease()
		}
	}
	return nil
}

func (l *term) done(lease *eventspb.Lease) {
	settle := &eventspb.Settle{Lease: lease, Verdict: eventspb.Verdict_VERDICT_DONE}
	if _, err := l.commit(l.t.Context(), []*eventspb.Txn{{Settles: []*eventspb.Settle{settle}}}); err != nil {
		l.t.Fatal(err)
	}
}

func TestNewLeaderWaitsOnlyForCallsThatMayStillRun(t *testing.T) {
	t.Parallel()
	ordered := events.Policy{Ordered: true}
	for _, c := range []struct {
		name, key string
		policy    events.Policy
		report    *eventspb.HoldingResponse
		want      time.Duration
	}{
		{name: "all have reported", key: "k", policy: ordered, report: &eventspb.HoldingResponse{}},
		{name: "a call is stopping", key: "k", policy: ordered, report: &eventspb.HoldingResponse{StoppingMs: 3000}, want: 3 * time.Second},
		{name: "a node is unreachable", key: "k", policy: ordered, want: orderedLease},
		{name: "no key", policy: ordered},
		{name: "no overlap", policy: events.Policy{Serial: true, MaxInFlight: 1}, want: orderedLease},
	} {
		t.Run(c.name, func(t *testing.T) {
			inTerm(t, c.key, c.policy, c.report, func(l *term) {
				began := time.Now()
				if lease, took := l.next(1, time.Minute), time.Since(began); lease.GetSeq() != 1 || took != c.want {
					l.t.Errorf("got %v after %v of fake time, want the first message after %v", lease, took, c.want)
				}
			})
		})
	}
}

func TestLateSettlementOfAnEarlierGrantDoesNotUnblockTheKey(t *testing.T) {
	t.Parallel()
	inTerm(t, "k", events.Policy{Ordered: true}, nil, func(l *term) {
		repeated := l.next(1, time.Minute)
		l.done(&eventspb.Lease{Queue: repeated.GetQueue(), Seq: 1, Attempt: 1, Exclusive: true, Fence: store.Skip{}.FirstFence(1) + 7})
		if early := l.next(2, 5*time.Second); early != nil {
			l.t.Fatalf("got %v while the first message runs again", early)
		}
		l.done(repeated)
		if next := l.next(3, time.Second); next.GetSeq() != 2 || next.GetFence() <= repeated.GetFence() {
			l.t.Errorf("got %v after %v", next, repeated)
		}
	})
}

func TestAbandonedRequestCostsNoFailover(t *testing.T) {
	t.Parallel()
	inTerm(t, "k", events.Policy{Ordered: true}, &eventspb.HoldingResponse{}, func(l *term) {
		l.next(7, time.Second)
		l.leases.post(func() { l.leases.renew("worker", &eventspb.RenewRequest{Abandoned: 7}) })
		if again := l.next(8, time.Second); again.GetSeq() != 1 || again.GetAttempt() != 1 {
			l.t.Errorf("got %v, want the first attempt of the first message", again)
		}
	})
}

func TestDeposedLeaderGrantsNoExclusiveLease(t *testing.T) {
	t.Parallel()
	inTerm(t, "k", events.Policy{Ordered: true}, &eventspb.HoldingResponse{}, func(l *term) {
		l.done(l.next(1, time.Second))
		time.Sleep(2 * confirmEvery)
		l.deposed = true
		if res, err := l.lease(l.t.Context(), "worker", &eventspb.LeaseRequest{Max: 1}); !errors.Is(err, errLeadershipLost) {
			l.t.Errorf("got %v, %v", res, err)
		}
	})
}

func TestHoldCountsFromTheGrantAndNotFromItsArrival(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		held, sent := newLocalLeases(), time.Now()
		time.Sleep(15 * time.Second)
		task := held.accept(&eventspb.LeaseResponse{WaitedMs: 5000, Batches: []*eventspb.Batch{
			{Deliveries: []*eventspb.Delivery{{Lease: &eventspb.Lease{Seq: 1, Exclusive: true}}}},
		}}, sent, true)[0].Tasks[0]
		<-task.Revoked.Done()
		if got, want := time.Since(sent), 5*time.Second+orderedHold; got != want {
			t.Errorf("revoked %v after the request, want %v", got, want)
		}
		if report := held.report(2, "next"); report.GetStoppingMs() != events.StopTime.Milliseconds() {
			t.Errorf("the next leader is told %v", report)
		}
	})
}

func TestAccountsOfDeletedQueuesAreForgotten(t *testing.T) {
	t.Parallel()
	inTerm(t, "", events.Policy{}, &eventspb.HoldingResponse{}, func(l *term) {
		l.next(1, time.Second) // this queue holds a lease, and keeps its account
		l.leases.post(func() {
			used := l.leases.now().Add(-time.Hour)
			l.leases.shares.Hold("deleted", 1, used)
			l.leases.shares.Hold("deleted", -1, used.Add(time.Second))
		})
		l.policiesChanged()
		var accounts int
		if err := l.leases.do(l.t.Context(), func() { accounts = l.leases.shares.Len() }); err != nil || accounts != 1 {
			l.t.Errorf("got %d accounts and %v, want 1", accounts, err)
		}
	})
}

func TestLateSettlementLeavesNoStateOfADeletedQueue(t *testing.T) {
	t.Parallel()
	inTerm(t, "", events.Policy{}, &eventspb.HoldingResponse{}, func(l *term) {
		late := &eventspb.Txn{Settles: []*eventspb.Settle{{Lease: &eventspb.Lease{Queue: "deleted", Seq: 1}}}}
		l.leases.post(func() { l.leases.refused(late, &eventspb.Refusal{Code: eventspb.RefusalCode_REFUSAL_CODE_LEASE}) })
		l.policiesChanged()
		var queues int
		if err := l.leases.do(l.t.Context(), func() { queues = len(l.leases.queues) }); err != nil || queues != 1 {
			l.t.Errorf("got %d queues and %v, want only the stored one", queues, err)
		}
	})
}

func TestRenewalThatCrossesAReleaseCostsNoAttempt(t *testing.T) {
	t.Parallel()
	inTerm(t, "", events.Policy{}, &eventspb.HoldingResponse{}, func(l *term) {
		lease := l.next(1, time.Second)
		release := &eventspb.Settle{Lease: lease, Verdict: eventspb.Verdict_VERDICT_RELEASE}
		if _, err := l.commit(l.t.Context(), []*eventspb.Txn{{Settles: []*eventspb.Settle{release}}}); err != nil {
			l.t.Fatal(err)
		}
		var res *eventspb.RenewResponse
		if err := l.leases.do(l.t.Context(), func() { res = l.leases.renew("worker", &eventspb.RenewRequest{Leases: []*eventspb.Lease{lease}}) }); err != nil {
			l.t.Fatal(err)
		}
		if a, b := l.next(2, time.Second), l.next(3, time.Second); len(res.GetLost()) != 1 || a.GetAttempt() != 1 || b.GetAttempt() != 1 {
			l.t.Errorf("the renewal got %v, and the next leases are %v and %v", res, a, b)
		}
	})
}

func TestLeaseLastsWhileItsResponseArrives(t *testing.T) {
	t.Parallel()
	inTerm(t, "", events.Policy{}, &eventspb.HoldingResponse{}, func(l *term) {
		first := l.next(7, time.Second)
		l.done(l.next(8, time.Second))
		for range 10 {
			time.Sleep(servedLease / 2)
			if err := l.leases.do(l.t.Context(), func() { l.leases.renew("worker", &eventspb.RenewRequest{Arriving: 7}) }); err != nil {
				l.t.Fatal(err)
			}
		}
		if again := l.next(9, time.Second); again != nil {
			l.t.Fatalf("%v was leased again", again)
		}
		if again := l.next(9, 2*servedLease); again.GetSeq() != first.GetSeq() {
			l.t.Errorf("without renewals, the next lease is %v", again)
		}
	})
}
