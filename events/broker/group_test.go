package broker

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/test/testenv"
)

func inOffice(t *testing.T, policy events.Policy, test func(o *office)) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) { test(newOffice(t, policy)) })
}

// grouped returns messages of version 1, whose IDs are the group's name and a number.
func grouped(group string, count int) (all []*eventspb.Message) {
	for i := range count {
		all = append(all, &eventspb.Message{Id: fmt.Sprint("1:", group, i), Group: group})
	}
	return all
}

// expect leases messages without settling them, and compares their IDs. A dash stands for none.
func (o *office) expect(want string) (leased []*eventspb.Delivery) {
	o.Helper()
	var got []string
	for range strings.Fields(want) {
		d := o.next("all")
		if d == nil {
			got = append(got, "-")
			continue
		}
		leased = append(leased, d)
		got = append(got, strings.TrimPrefix(d.GetMessage().GetId(), "1:"))
	}
	if strings.Join(got, " ") != want {
		o.Fatalf("leased %v, want %s", got, want)
	}
	return leased
}

func TestSmallGroupGetsTheNextPlaceBesideALargeOne(t *testing.T) {
	for _, c := range []struct{ large, small string }{{"big", "small"}, {"", "small"}, {"big", ""}} {
		t.Run(c.large+"/"+c.small, func(t *testing.T) {
			var looks atomic.Int64
			policy := events.Policy{Serve: true, Mixed: true, Place: func(s *eventspb.Stored) events.Placement {
				looks.Add(1)
				return placeByVersion(s)
			}}
			inOffice(t, policy, func(o *office) {
				o.send(grouped(c.large, 3000)...)
				held := o.expect(fmt.Sprintf("%[1]s0 %[1]s1 %[1]s2", c.large))
				o.send(grouped(c.small, 5)...)
				held = append(held, o.expect(fmt.Sprintf("%[2]s0 %[2]s1 %[2]s2 %[1]s3 %[2]s3", c.large, c.small))...)
				var leases []*eventspb.Lease
				for _, d := range held {
					leases = append(leases, d.GetLease())
				}
				o.elect(leases...)
				first, second := o.next("all").GetMessage(), o.next("all").GetMessage()
				if first.GetGroup() == second.GetGroup() {
					o.Errorf("a new leader began with %v and %v", first, second)
				}
				if n := looks.Load(); n > 200 {
					o.Errorf("the leaders looked at %d messages", n)
				}
			})
		})
	}
}

func TestFreePlaceGoesToTheGroupWithTheFewestRunningCalls(t *testing.T) {
	inOffice(t, events.Policy{Serve: true}, func(o *office) {
		o.send(slices.Concat(grouped("slow", 100), grouped("quick", 100))...)
		held := o.expect("slow0 quick0 slow1 quick1")
		o.finish(held[1], held[3])
		for i := range 10 {
			o.finish(o.expect(fmt.Sprintf("quick%d quick%d", 2*i+2, 2*i+3))...)
		}
		o.finish(held[0], held[2])
		o.expect("slow2 quick22 slow3 quick23")
	})
}

func TestStreamOfNewGroupsStarvesNoOlderOne(t *testing.T) {
	inOffice(t, events.Policy{Serve: true}, func(o *office) {
		o.send(grouped("big", 100)...)
		big := 0
		for i := range 60 {
			o.send(grouped(fmt.Sprint("new", i, "/"), 1)...)
			d := o.next("all")
			if d.GetMessage().GetGroup() == "big" {
				big++
			}
			o.finish(d)
		}
		if big < 8 { // each round has one more newcomer than the one before
			o.Errorf("the large group got %d of 60 places", big)
		}
	})
}

func TestKeyGoesBeforePriorityAndPriorityBeforeTurns(t *testing.T) {
	const high, low = eventspb.Priority_PRIORITY_HIGH, eventspb.Priority_PRIORITY_LOW
	inOffice(t, events.Policy{Serve: true}, func(o *office) {
		o.send(
			&eventspb.Message{Id: "first", Key: "k", Priority: low}, &eventspb.Message{Id: "normal", Group: "a"},
			&eventspb.Message{Id: "second", Key: "k", Group: "b", Priority: high},
			&eventspb.Message{Id: "a1", Group: "a", Priority: high}, &eventspb.Message{Id: "a2", Group: "a", Priority: high},
			&eventspb.Message{Id: "c1", Group: "c", Priority: high},
		)
		o.finish(o.expect("a1 c1 a2 normal first -")...)
		o.expect("second -")
	})
}

func TestNoGroupPassesABarrier(t *testing.T) {
	inOffice(t, events.Policy{Serve: true}, func(o *office) {
		o.send(&eventspb.Message{Id: "before", Group: "a"}, &eventspb.Message{Id: "barrier", Group: "b", Barrier: true},
			&eventspb.Message{Id: "urgent", Group: "c", Priority: eventspb.Priority_PRIORITY_HIGH}, &eventspb.Message{Id: "plain"})
		o.finish(o.expect("before -")...)
		o.finish(o.expect("barrier -")...)
		o.expect("urgent plain -")
	})
}

func TestGroupAtItsConcurrencyHoldsUpNoOtherUnderAnyLeader(t *testing.T) {
	inOffice(t, events.Policy{Serve: true, PerGroup: events.GroupLimits{MaxConcurrency: 2}}, func(o *office) {
		o.send(grouped("a", 100)...)
		held := o.expect("a0 a1 -")
		if info, _ := o.inspect(o.Context(), placedQueue); info.GetQueues()[0].GetHold().GetReason() != eventspb.Hold_REASON_GROUP_CONCURRENCY {
			o.Errorf("the queue is described as %v", info)
		}
		o.elect(held[0].GetLease(), held[1].GetLease())
		o.send(grouped("b", 100)...)
		o.expect("b0 b1 -")
		o.finish(held[1])
		o.expect("a2 -")
	})
}

func TestBatchIsOneCallOfEachOfItsGroups(t *testing.T) {
	inOffice(t, events.Policy{Serve: true, Batch: 4, PerGroup: events.GroupLimits{MaxConcurrency: 1}}, func(o *office) {
		o.send(append(grouped("a", 10), grouped("b", 10)...)...)
		for range 2 {
			got := o.ask("all", 5, time.Second)
			if len(got) != 1 || len(got[0].GetDeliveries()) != 4 {
				o.Fatalf("leased %v", got)
			}
			o.finish(got[0].GetDeliveries()...)
		}
		if a, b := o.count("a", 0), o.count("b", 0); a.GetSucceeded() != 4 || b.GetSucceeded() != 4 {
			o.Errorf("the groups have %v and %v", a, b)
		}
	})
}

func TestEachGroupHasItsOwnRate(t *testing.T) {
	var looks atomic.Int64
	policy := events.Policy{Serve: true, PerGroup: events.GroupLimits{Rate: events.Rate{PerSecond: 2, Burst: 3}}, Place: func(*eventspb.Stored) events.Placement {
		looks.Add(1)
		return events.Placement{}
	}}
	inOffice(t, policy, func(o *office) {
		for i := range 20 {
			o.send(grouped(fmt.Sprint("g", i, "/"), 50)...)
		}
		leased := 0
		for end := time.Now().Add(5250 * time.Millisecond); time.Now().Before(end); {
			for _, b := range o.ask("all", 100, time.Until(end)+time.Millisecond) {
				leased++
				o.finish(b.GetDeliveries()...)
			}
		}
		for i := range 20 {
			if n := o.count(fmt.Sprint("g", i, "/"), 0).GetSucceeded(); n != 3+10 {
				o.Errorf("group %d has had %d calls in five seconds", i, n)
			}
		}
		if n := looks.Load(); n > int64(5*leased) {
			o.Errorf("the leader looked at %d messages for %d leases", n, leased)
		}
		o.elect()
		o.send(grouped("new", 5)...)
		o.expect("new0 new1 new2 -") // the others may have just emptied their buckets
	})
}

func TestWaitForAGroupEndsWithItsLastMessage(t *testing.T) {
	for name, end := range map[string]func(o *office){
		"settled": func(o *office) { o.finish(o.expect("a1")...) },
		"purged":  func(o *office) { o.do(&eventspb.Txn{Purges: []*eventspb.Purge{{Queue: placedQueue}}}) },
		"dropped": func(o *office) { o.do(&eventspb.Txn{Drops: []*eventspb.Drop{{Queue: placedQueue}}}) },
	} {
		t.Run(name, func(t *testing.T) {
			inOffice(t, events.Policy{Serve: true}, func(o *office) {
				o.send(grouped("a", 2)...)
				if got := o.count("a", time.Second); got.GetWaiting() != 2 {
					o.Fatalf("after its time was over, the wait returned %v", got)
				}
				answer := make(chan *eventspb.GroupInfo, 1)
				go func() { answer <- o.count("a", events.MaxWait) }()
				o.finish(o.expect("a0")...)
				synctest.Wait()
				if len(answer) > 0 {
					o.Fatalf("the wait ended with %v", <-answer)
				}
				end(o)
				synctest.Wait()
				if len(answer) == 0 {
					o.Fatal("the wait goes on")
				}
				if got := <-answer; got.GetWaiting()+got.GetRunning() != 0 || got.GetSucceeded()+got.GetCancelled() != 2 {
					o.Errorf("the wait ended with %v", got)
				}
			})
		})
	}
}

func TestReplaceTakesOnlyTheWaitingMessage(t *testing.T) {
	inOffice(t, events.Policy{Serve: true}, func(o *office) {
		const results = "result/app/"
		send := func(id string, replace bool) *eventspb.Receipt {
			a := &eventspb.Append{Queue: placedQueue, Dedup: "doc", Message: events.Encode(&eventspb.Message{Id: id, Group: "g"})}
			if replace {
				a.Replace = &eventspb.Replace{Result: &eventspb.Put{Keyspace: results, Value: []byte(id)}}
			}
			return o.do(&eventspb.Txn{Appends: []*eventspb.Append{a}}).GetReceipts()[0]
		}
		send("plain", false)
		send("second", true)
		send("third", true)
		if r := send("second", true); !r.GetDuplicate() || r.GetId() != "second" {
			o.Errorf("a repeated request got %v", r)
		}
		if r := send("other", false); !r.GetDuplicate() || r.GetId() != "third" {
			o.Errorf("a request without replace got %v", r)
		}
		running := o.expect("third -")
		send("fourth", true)
		time.Sleep(2 * events.DedupWindow)
		send("fifth", true)
		o.expect("-")
		o.finish(running...)
		o.finish(o.expect("fifth -")...)
		page, err := o.store.Range(&eventspb.RangeRequest{Keyspace: results, Group: "g", Max: 10})
		var got []string
		for _, item := range page.GetItems() {
			got = append(got, item.GetKey()+" by "+string(item.GetValue()))
		}
		if want := "fourth by fifth, plain by second, second by third"; strings.Join(got, ", ") != want || err != nil {
			o.Errorf("replaced %q, %v; want %s", got, err, want)
		}
	})
}

func TestDeliveryTellsHowLongItsMessageHasWaited(t *testing.T) {
	inOffice(t, events.Policy{Serve: true}, func(o *office) {
		o.do(&eventspb.Txn{Appends: []*eventspb.Append{{Queue: placedQueue, DelayMs: 1000, Message: events.Encode(&eventspb.Message{Id: "m"})}}})
		time.Sleep(11 * time.Second)
		first := o.next("all")
		o.do(&eventspb.Txn{Settles: []*eventspb.Settle{{Lease: first.GetLease(), Verdict: eventspb.Verdict_VERDICT_RETRY, DelayMs: 2000, WaitedMs: first.GetWaitedMs()}}})
		time.Sleep(7 * time.Second)
		if second := o.next("all"); first.GetWaitedMs() != 10_000 || second.GetWaitedMs() != 15_000 || second.GetAgeMs() != 18_000 {
			o.Errorf("delivered %v and then %v", first, second)
		}
	})
}

func TestAppendGoesWithoutWhatOlderNodesLack(t *testing.T) {
	t.Parallel()
	for refusal, want := range map[error]bool{nil: true, errdefs.ErrConflict: false} {
		c := &Client{finder: &finder{broker: &Broker{cfg: Config{RequireFeatures: func(context.Context, []string) error { return refusal }}}}}
		a := &eventspb.Append{Uncounted: true, Replace: &eventspb.Replace{}}
		if err := c.adaptToCluster(t.Context(), &eventspb.Txn{Appends: []*eventspb.Append{a}}); err != nil || a.GetUncounted() != want || a.GetReplace().GetSupersede() != want {
			t.Errorf("with the answer %v, the append is %v, %v", refusal, a, err)
		}
	}
}

func TestSettlementGoesWithoutItsCountUnlessAllNodesKnowThat(t *testing.T) {
	t.Parallel()
	for refusal, want := range map[error]bool{nil: true, errdefs.ErrConflict: false, errdefs.ErrNoQuorum: false} {
		c := &Client{finder: &finder{broker: &Broker{cfg: Config{RequireFeatures: func(context.Context, []string) error { return refusal }}}}}
		s := &eventspb.Settle{Postponed: true}
		c.adaptSettles(t.Context(), []*eventspb.Settle{s})
		if s.GetPostponed() != want {
			t.Errorf("with the answer %v, the settlement is %v", refusal, s)
		}
	}
}
