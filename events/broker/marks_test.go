package broker

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

const resultsOfApp = "result/app/"

var ordered = events.Policy{Serve: true, Ordered: true}

func (o *office) cancelSeqs(seqs ...uint64) uint64 {
	o.Helper()
	result := &eventspb.Put{Keyspace: resultsOfApp, Value: []byte("cancelled")}
	return o.do(&eventspb.Txn{Purges: []*eventspb.Purge{{Queue: placedQueue, Seqs: seqs, Cancel: true, Result: result}}}).GetMoved()
}

// submit appends a message of the group g with a dedup key, and returns the ID of the one that stands for it.
func (o *office) submit(id, dedup string, replace bool) string {
	o.Helper()
	a := &eventspb.Append{Queue: placedQueue, Dedup: dedup, Message: events.Encode(&eventspb.Message{Id: id, Group: "g"})}
	if replace {
		a.Replace = &eventspb.Replace{Supersede: true, Result: &eventspb.Put{Keyspace: resultsOfApp, Value: []byte("replaced")}}
	}
	return o.do(&eventspb.Txn{Appends: []*eventspb.Append{a}}).GetReceipts()[0].GetId()
}

// report settles a delivery as its holder would, with a result if the verdict is final. The store may refuse that.
func (o *office) report(d *eventspb.Delivery, verdict eventspb.Verdict) {
	o.Helper()
	txn := &eventspb.Txn{Settles: []*eventspb.Settle{{Lease: d.GetLease(), Verdict: verdict}}}
	if verdict == eventspb.Verdict_VERDICT_DONE || verdict == eventspb.Verdict_VERDICT_DEAD {
		txn.Puts = []*eventspb.Put{{Keyspace: resultsOfApp, Key: d.GetMessage().GetId(), Value: []byte("its own")}}
	}
	if _, err := o.commit(o.Context(), []*eventspb.Txn{txn}); err != nil {
		o.Fatal(err)
	}
	synctest.Wait()
}

func (o *office) expectResult(id, want string) {
	o.Helper()
	if item, err := o.store.Item(resultsOfApp, id); err != nil || string(item.GetValue()) != want {
		o.Errorf("the result of %s is %q, %v; want %q", id, item.GetValue(), err, want)
	}
}

func (o *office) expectCounts(want string) {
	o.Helper()
	n := o.count("g", 0)
	if got := fmt.Sprint(n.GetWaiting(), n.GetRunning(), n.GetSucceeded(), n.GetFailed(), n.GetCancelled()); got != want {
		o.Errorf("the group has %v, want %s", n, want)
	}
}

func eachVerdict(t *testing.T, test func(o *office, verdict eventspb.Verdict)) {
	t.Parallel()
	for verdict := eventspb.Verdict_VERDICT_DONE; verdict <= eventspb.Verdict_VERDICT_DEAD; verdict++ {
		t.Run(verdict.String(), func(t *testing.T) { inOffice(t, ordered, func(o *office) { test(o, verdict) }) })
	}
}

func TestCancelledMessageHoldsItsKeyAndEndsAsCancelled(t *testing.T) {
	eachVerdict(t, func(o *office, verdict eventspb.Verdict) {
		o.send(&eventspb.Message{Id: "a", Key: "k", Group: "g"}, &eventspb.Message{Id: "b", Key: "k", Group: "g"})
		a := o.expect("a -")[0]
		if first, second := o.cancelSeqs(1), o.cancelSeqs(1); first != 1 || second != 0 {
			o.Errorf("two cancellations counted %d and %d", first, second)
		}
		o.elect(a.GetLease())
		o.expect("-")
		o.expectCounts("1 1 0 0 0")
		o.report(a, verdict)
		o.expect("b -")
		o.expectResult("a", "cancelled")
		o.expectCounts("0 1 0 0 1")
	})
}

func TestCancelledMessageEndsWithItsLostNode(t *testing.T) {
	for _, newLeader := range []bool{false, true} {
		t.Run(fmt.Sprint("new leader ", newLeader), func(t *testing.T) {
			inOffice(t, ordered, func(o *office) {
				o.send(&eventspb.Message{Id: "a", Key: "k", Group: "g"})
				o.expect("a")
				o.cancelSeqs(1)
				if newLeader {
					o.policy.Serve = false // it must not take a request for work
					o.elect()
				}
				time.Sleep(orderedLease + time.Second)
				o.expect("-")
				o.expectResult("a", "cancelled")
				o.expectCounts("0 0 0 0 1")
			})
		})
	}
}

func TestSupersededMessageGetsNoFurtherAttempt(t *testing.T) {
	for _, firstReplaces := range []bool{false, true} {
		t.Run(fmt.Sprint("first replaces ", firstReplaces), func(t *testing.T) {
			eachVerdict(t, func(o *office, verdict eventspb.Verdict) {
				o.submit("v1", "doc", firstReplaces)
				v1 := o.expect("v1")[0]
				o.submit("v2", "doc", true)
				o.submit("v3", "doc", true)
				o.expect("-")
				o.report(v1, verdict)
				o.expect("v3 -")
				o.expectResult("v2", "replaced")
				if verdict == eventspb.Verdict_VERDICT_DONE {
					o.expectResult("v1", "its own")
					o.expectCounts("0 1 1 0 1")
				} else {
					o.expectResult("v1", "replaced")
					o.expectCounts("0 1 0 0 2")
				}
			})
		})
	}
}

func TestLeasedMessageOutlastsTwoReplacementsThatTheLeaderPreparedBeforeIt(t *testing.T) {
	inOffice(t, ordered, func(o *office) {
		o.submit("v1", "doc", false)
		v1 := o.expect("v1")
		txn := new(eventspb.Txn)
		for _, id := range []string{"v2", "v3"} {
			m := events.Encode(&eventspb.Message{Id: id, Group: "g"})
			txn.Appends = append(txn.Appends, &eventspb.Append{Queue: placedQueue, Dedup: "doc", Message: m, Replace: &eventspb.Replace{Supersede: true}})
		}
		if _, err := o.writer.commit(o.Context(), txn); err != nil { // without the leader's list of leases
			o.Fatal(err)
		}
		o.expect("-")
		o.finish(v1...)
		o.expect("v3 -")
		o.expectCounts("0 1 1 0 1")
	})
}

func TestReplacedDeadLetterCannotBeRedriven(t *testing.T) {
	inOffice(t, ordered, func(o *office) {
		o.submit("v1", "doc", true)
		o.report(o.expect("v1")[0], eventspb.Verdict_VERDICT_DEAD)
		o.submit("v2", "doc", true)
		o.finish(o.expect("v2")...)
		o.do(&eventspb.Txn{Redrives: []*eventspb.Redrive{{Queue: placedQueue}}})
		o.expect("-")
		o.expectCounts("0 0 1 1 0")
	})
}

func TestRedrivenMessageIsReplaced(t *testing.T) {
	for _, failsAgain := range []bool{false, true} {
		t.Run(fmt.Sprint("fails again ", failsAgain), func(t *testing.T) {
			inOffice(t, ordered, func(o *office) {
				redrive := &eventspb.Txn{Redrives: []*eventspb.Redrive{{Queue: placedQueue}}}
				o.submit("v1", "doc", false)
				o.report(o.expect("v1")[0], eventspb.Verdict_VERDICT_DEAD)
				o.do(redrive)
				v1 := o.expect("v1")[0]
				if failsAgain {
					o.report(v1, eventspb.Verdict_VERDICT_DEAD)
					o.submit("v2", "doc", true)
					o.do(redrive)
				} else {
					o.submit("v2", "doc", true)
					o.expect("-")
					o.report(v1, eventspb.Verdict_VERDICT_RETRY)
				}
				o.finish(o.expect("v2 -")...)
				o.expect("-")
			})
		})
	}
}

func TestRepeatedAppendIsKnownAfterItsSuccessorWasCancelled(t *testing.T) {
	inOffice(t, ordered, func(o *office) {
		o.submit("v1", "doc", false)
		o.finish(o.expect("v1")...)
		o.submit("v2", "doc", true)
		o.cancelSeqs(2)
		if got := o.submit("v1", "doc", false); got != "v1" {
			o.Errorf("the repetition was answered with %s", got)
		}
		o.expect("-")
		o.submit("v3", "doc", false)
		o.expect("v3")
	})
}

func TestSettledMessageDoesNotCountAsRunningBeforeItsLeaseEnds(t *testing.T) {
	inOffice(t, ordered, func(o *office) {
		o.submit("a", "", false)
		o.finish(o.expect("a")...)
		o.submit("b", "", false)
		stale := func(string, uint64) iter.Seq2[uint64, uint32] { return maps.All(map[uint64]uint32{1: 1}) }
		if _, n, err := o.store.Group("app", "g", stale); err != nil || n.GetWaiting() != 1 || n.GetRunning() != 0 {
			o.Errorf("the group has %v, %v", n, err)
		}
	})
}

func TestCommitThatItsNodeRepeatsIsNoDuplicateOfItself(t *testing.T) {
	inOffice(t, ordered, func(o *office) {
		txn := new(eventspb.Txn)
		for _, id := range []string{"first", "second"} {
			txn.Appends = append(txn.Appends, &eventspb.Append{Queue: placedQueue, Dedup: "k", Message: events.Encode(&eventspb.Message{Id: id})})
		}
		o.do(txn) // the attempt whose answer is lost
		out := o.do(txn)
		claimOwn(txn, out)
		if r := out.GetReceipts(); r[0].GetDuplicate() || !r[1].GetDuplicate() {
			o.Errorf("the receipts are %v", r)
		}
	})
}

func TestCancellingFreesTheDedupKey(t *testing.T) {
	inOffice(t, ordered, func(o *office) {
		expect := func(id, want string) {
			o.Helper()
			if got := o.submit(id, "k", false); got != want {
				o.Errorf("%s was answered with %s, want %s", id, got, want)
			}
		}
		expect("a", "a")
		expect("x", "a")
		time.Sleep(events.DedupWindow / 2)
		o.cancelSeqs(1)
		expect("a", "a") // a repeated request
		expect("b", "b")
		o.expect("b")
		o.cancelSeqs(2) // while it runs
		expect("a", "a")
		expect("c", "c")
		o.expectCounts("1 1 0 0 1")
		time.Sleep(events.DedupWindow * 3 / 4)
		expect("y", "c") // the first window has ended, but not its own
		time.Sleep(events.DedupWindow / 2)
		expect("d", "d")
	})
}

func TestSuccessorOfACancelledMessageNeverRuns(t *testing.T) {
	inOffice(t, ordered, func(o *office) {
		o.submit("a", "", false)
		o.expect("a")
		o.cancelSeqs(1)
		next := events.Encode(&eventspb.Message{Id: "next", Group: "g"})
		o.do(&eventspb.Txn{Appends: []*eventspb.Append{{Queue: placedQueue, Message: next, ParentQueue: placedQueue, ParentId: "a"}}})
		o.expect("-")
		o.expectResult("next", "cancelled")
	})
}

func TestMovedDeadLetterDoesNotKeepItsGroupUnfinished(t *testing.T) {
	inOffice(t, ordered, func(o *office) {
		o.do(&eventspb.Txn{Appends: []*eventspb.Append{{Queue: placedQueue, Uncounted: true, Message: events.Encode(&eventspb.Message{Id: "a", Group: "g"})}}})
		o.submit("b", "", false)
		o.expectCounts("1 0 0 0 0")
		a := o.expect("a")
		o.expectCounts("1 0 0 0 0")
		o.finish(a...)
		o.expectCounts("1 0 0 0 0")
	})
}

func TestWaitingHandlerLetsItsOwnCallGoFirst(t *testing.T) {
	inOffice(t, events.Policy{Serve: true, PerGroup: events.GroupLimits{MaxConcurrency: 1}}, func(o *office) {
		o.send(grouped("g", 100)...)
		parent := o.expect("g0 -")
		o.submit("child", "", false)
		var waiting sync.WaitGroup
		waiting.Go(func() {
			req := &eventspb.BrowseRequest{Prefix: placedQueue, Id: "child", WaitMs: 30_000, Waiter: &eventspb.Waiter{Queue: placedQueue, Id: "1:g0"}}
			if gone, err := o.await(o.Context(), req); err != nil || !gone {
				o.Errorf("the wait ended with %v, %v", gone, err)
			}
		})
		synctest.Wait()
		o.finish(o.expect("child -")...)
		waiting.Wait()
		o.expect("-") // the parent counts again
		o.finish(parent...)
		o.expect("g1 -")
	})
}

func TestHandlersThatWaitForTheirGroupDoNotWaitForEachOther(t *testing.T) {
	inOffice(t, ordered, func(o *office) {
		o.send(grouped("g", 3)...)
		leased := o.expect("g0 g1 g2")
		answers := make(chan *eventspb.GroupInfo, 2)
		for _, d := range leased[:2] {
			go func() {
				waiter := &eventspb.Waiter{Queue: placedQueue, Id: d.GetMessage().GetId()}
				info, err := o.countGroup(o.Context(), &eventspb.CountGroupRequest{App: "app", Group: "g", WaitMs: 30_000, Waiter: waiter})
				if err != nil {
					o.Error(err)
				}
				o.finish(d)
				answers <- info
			}()
		}
		synctest.Wait()
		o.expectCounts("0 3 0 0 0") // for all others, they are running
		if len(answers) > 0 {
			o.Fatal("a wait has ended before the third call")
		}
		began := time.Now()
		o.finish(leased[2])
		for range 2 {
			if info := <-answers; info.GetWaiting()+info.GetRunning() != 0 || time.Since(began) >= time.Second {
				o.Errorf("after %v, a wait ended with %v", time.Since(began), info)
			}
		}
	})
}

func TestFullVersionHoldsUpNoOther(t *testing.T) {
	place := func(s *eventspb.Stored) events.Placement {
		return events.Placement{Version: state.VersionKey{Number: versionOf(s.GetMessage())}, Slots: func(string) int { return math.MaxInt }}
	}
	inOffice(t, events.Policy{Serve: true, Mixed: true, Place: place}, func(o *office) {
		o.send(grouped("", 3000)...)
		o.send(&eventspb.Message{Id: "2:a"}, &eventspb.Message{Id: "2:b"}, &eventspb.Message{Id: "2:c"})
		hold := map[string]int32{events.HoldKey(placedQueue, 1): 1}
		var got []string
		for range 4 {
			res, err := o.lease(context.Background(), "all", &eventspb.LeaseRequest{Max: 10, WaitMs: 5000, ByVersion: true, DefaultHold: 1, Hold: hold})
			if err != nil {
				o.Fatal(err)
			}
			for _, b := range res.GetBatches() {
				got = append(got, fmt.Sprint(b.GetVersion(), "=", b.GetDeliveries()[0].GetMessage().GetId()))
				if b.GetVersion() == 2 {
					hold[events.HoldKey(placedQueue, 2)] = 2
				}
			}
		}
		if want := "[1=1:0 2=2:a 2=2:b]"; fmt.Sprint(got) != want {
			o.Errorf("leased %v, want %s", got, want)
		}
	})
}

func TestLeaseLapsesOnANodeThatCannotRenewIt(t *testing.T) {
	inOffice(t, ordered, func(o *office) {
		held := newLocalLeases()
		lease := &eventspb.Lease{Queue: placedQueue, Seq: 1, Attempt: 1}
		res := &eventspb.LeaseResponse{WaitedMs: 20_000, Batches: []*eventspb.Batch{{Deliveries: []*eventspb.Delivery{{Lease: lease, LeaseMs: 8000}}}}}
		if late := held.accept(res, time.Now().Add(-29*time.Second), true)[0].Tasks[0]; !late.Lapsed() {
			o.Error("a lease that has been on its way for longer than it lasts is valid")
		}
		task := held.accept(res, time.Now().Add(-20*time.Second), true)[0].Tasks[0]
		time.Sleep(7 * time.Second)
		held.confirm(time.Now(), []*eventspb.Lease{lease})
		time.Sleep(7 * time.Second)
		if task.Lapsed() {
			o.Error("a renewed lease has lapsed")
		}
		time.Sleep(time.Second)
		if !task.Lapsed() {
			o.Error("a lease has outlasted its length")
		}
	})
}
