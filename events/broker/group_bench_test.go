package broker

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// These benchmarks run a leader and its store without Raft or a network, so all of the time is theirs.

// fillQueue sends n calls, whose groups come from group.
func (o *office) fillQueue(n int, group func(i int) string) {
	body := make([]byte, 200)
	for sent := 0; sent < n; {
		var some []*eventspb.Message
		for ; sent < n && len(some) < 1000; sent++ {
			some = append(some, &eventspb.Message{Id: fmt.Sprintf("1:%024d", o.disk.store.Applied()*1000+uint64(len(some))), Group: group(sent), Body: body})
		}
		o.send(some...)
	}
}

var benchPolicy = events.Policy{Serve: true, Mixed: true, Place: placeByVersion}

// BenchmarkLease leases and settles calls, 50 at a time, from a backlog that lasts. Run it with -benchtime 200000x.
func BenchmarkLease(b *testing.B) {
	for _, groups := range []int{0, 1, 100_000} {
		b.Run(fmt.Sprint("groups=", groups), func(b *testing.B) {
			o := newOffice(b, benchPolicy)
			names := rand.New(rand.NewPCG(1, 1)).Perm(max(groups, 1))
			o.fillQueue(b.N+groups, func(i int) string {
				if groups == 0 {
					return ""
				}
				return fmt.Sprint("customer-", names[i%groups])
			})
			b.ResetTimer()
			for left := b.N; left > 0; {
				var leased []*eventspb.Delivery
				for _, batch := range o.ask("all", int32(min(left, 50)), time.Minute) {
					leased = append(leased, batch.GetDeliveries()...)
				}
				o.finish(leased...)
				left -= len(leased)
			}
		})
	}
}

// BenchmarkSmallGroup works on a group of ten calls behind a backlog of another group. No time may grow with that backlog.
func BenchmarkSmallGroup(b *testing.B) {
	for _, backlog := range []int{1000, 1_000_000} {
		b.Run(fmt.Sprint("backlog=", backlog), func(b *testing.B) {
			o := newOffice(b, benchPolicy)
			o.fillQueue(backlog, func(int) string { return "big" })
			small := func(int) string { return "small" }
			list := func() (seqs []uint64) {
				page, err := o.browse(b.Context(), &eventspb.BrowseRequest{Queue: placedQueue, Group: "small", Max: 1000})
				if len(page.GetMessages()) != 10 {
					b.Fatalf("listed %d calls: %v", len(page.GetMessages()), err)
				}
				for _, s := range page.GetMessages() {
					seqs = append(seqs, s.GetSeq())
				}
				return seqs
			}
			b.Run("begin", func(b *testing.B) {
				for b.Loop() {
					o.fillQueue(1, small)
					d := o.ask("all", 1, time.Minute)[0].GetDeliveries()[0]
					if d.GetMessage().GetGroup() != "small" { // it was served last, so the large group has one turn
						o.do(&eventspb.Txn{Settles: []*eventspb.Settle{{Lease: d.GetLease(), Verdict: eventspb.Verdict_VERDICT_RELEASE}}})
						d = o.ask("all", 1, time.Minute)[0].GetDeliveries()[0]
					}
					if d.GetMessage().GetGroup() != "small" {
						b.Fatal("the small group has waited for two places")
					}
					o.finish(d)
				}
			})
			b.Run("send and cancel", func(b *testing.B) {
				for b.Loop() {
					o.fillQueue(10, small)
					result := &eventspb.Put{Keyspace: "result/app/", Value: []byte("{}")}
					o.do(&eventspb.Txn{Purges: []*eventspb.Purge{{Queue: placedQueue, Seqs: list(), Result: result}}})
				}
			})
			o.fillQueue(10, small)
			b.Run("list", func(b *testing.B) {
				for b.Loop() {
					list()
				}
			})
			b.Run("count", func(b *testing.B) {
				for b.Loop() {
					o.count("small", 0)
				}
			})
		})
	}
}
