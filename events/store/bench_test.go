package store

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// BenchmarkApply appends and settles 1 KiB messages in the batches of a busy group: 16
// entries of 64 transactions each.
func BenchmarkApply(b *testing.B) {
	const perEntry, entries = 64, 16
	for _, backlog := range []int{0, 200_000} {
		b.Run(fmt.Sprintf("backlog=%d", backlog), func(b *testing.B) {
			l := newFixture(b)
			body := bytes.Repeat([]byte("x"), 1024)
			n := 0
			batch := func(txn func() *eventspb.Txn) [][]*eventspb.TxnResult {
				log := make([]Entry, entries)
				for i := range log {
					l.index++
					log[i] = Entry{Index: l.index, Txns: make([]*eventspb.Txn, perEntry)}
					for j := range log[i].Txns {
						log[i].Txns[j] = txn()
					}
				}
				res, err := l.Apply(log)
				if err != nil {
					b.Fatal(err)
				}
				return res
			}
			add := func() *eventspb.Txn {
				n++
				return &eventspb.Txn{TimeUnixMs: int64(n), Appends: []*eventspb.Append{{
					Queue: "async/default/thumbnail", Message: events.Encode(&eventspb.Message{Id: fmt.Sprintf("01JZ%022d", n), Body: body}),
				}}}
			}
			for n < backlog {
				batch(add)
			}
			b.ReportAllocs()
			done := 0
			for b.Loop() {
				var seqs []uint64
				for _, results := range batch(add) {
					for _, r := range results {
						seqs = append(seqs, r.GetOutcome().GetReceipts()[0].GetSeq())
					}
				}
				batch(func() *eventspb.Txn {
					seq := seqs[0]
					seqs = seqs[1:]
					return &eventspb.Txn{TimeUnixMs: int64(n), Settles: []*eventspb.Settle{
						settle("async/default/thumbnail", seq, 1, eventspb.Verdict_VERDICT_DONE),
					}}
				})
				done += perEntry * entries
			}
			b.ReportMetric(float64(done)/b.Elapsed().Seconds(), "messages/s")
		})
	}
}
