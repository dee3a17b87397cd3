package store

import (
	"fmt"
	"path/filepath"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// fixture is a store whose log the test writes.
type fixture struct {
	*Store
	t     testing.TB
	index uint64
	ms    int64
}

func newFixture(t testing.TB) *fixture {
	t.Helper()
	m, err := Open(filepath.Join(t.TempDir(), "state.db"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	return &fixture{Store: m, t: t, ms: 1_000_000}
}

// apply applies one entry and returns its results.
func (l *fixture) apply(txns ...*eventspb.Txn) []*eventspb.TxnResult {
	l.t.Helper()
	l.index++
	l.ms++
	for _, txn := range txns {
		txn.TimeUnixMs, txn.ClockMs = l.ms, l.ms
	}
	res, err := l.Apply([]Entry{{Index: l.index, Txns: txns}})
	if err != nil {
		l.t.Fatal(err)
	}
	return res[0]
}

// do applies one transaction that must be accepted.
func (l *fixture) do(txn *eventspb.Txn) *eventspb.Outcome {
	l.t.Helper()
	res := l.apply(txn)[0]
	if res.GetOutcome() == nil {
		l.t.Fatalf("refused: %v", res.GetRefusal())
	}
	return res.GetOutcome()
}

func to(queue, id string) *eventspb.Append {
	return &eventspb.Append{Queue: queue, Message: events.Encode(&eventspb.Message{Id: id, Body: []byte("body of " + id)})}
}

func settle(queue string, seq uint64, attempt uint32, v eventspb.Verdict) *eventspb.Settle {
	return &eventspb.Settle{Lease: &eventspb.Lease{Queue: queue, Seq: seq, Attempt: attempt}, Verdict: v, Reason: "because"}
}

func TestMessageWaitsUntilItIsSettled(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	out := l.do(&eventspb.Txn{Appends: []*eventspb.Append{to("q", "a"), to("q", "b")}})
	first := out.GetReceipts()[0].GetSeq()
	got, err := l.Waiting("q", 0, 10)
	if err != nil || len(got) != 2 || got[0].GetSeq() != first || string(got[1].GetMessage().GetBody()) != "body of b" {
		t.Fatalf("waiting: %v, %v", got, err)
	}
	l.do(&eventspb.Txn{Settles: []*eventspb.Settle{settle("q", first, 1, eventspb.Verdict_VERDICT_DONE)}})
	if got, err = l.Waiting("q", 0, 10); err != nil || len(got) != 1 || got[0].GetMessage().GetId() != "b" {
		t.Fatalf("after settling: %v, %v", got, err)
	}
}

func TestPagesCountKeysAsWellAsValues(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	for batch := range 10 {
		txn := &eventspb.Txn{}
		for i := range 100 {
			txn.Puts = append(txn.Puts, &eventspb.Put{Keyspace: "table/a/t", Key: fmt.Sprintf("%01000d", batch*100+i), Value: make([]byte, 500)})
		}
		f.do(txn)
	}
	page, err := f.Range(&eventspb.RangeRequest{Keyspace: "table/a/t", Max: 1000})
	if size := proto.Size(page); err != nil || !page.GetMore() || size > 1<<20+8<<10 {
		t.Errorf("the page has %d items and %d bytes: %v", len(page.GetItems()), size, err)
	}
}
