package store

import (
	"strings"
	"testing"

	"github.com/covey-dev/covey/events/eventspb"
)

func stamped(b *eventspb.Bounds, txn *eventspb.Txn) *eventspb.Txn {
	Stamp([]*eventspb.Txn{txn}, b)
	return txn
}

func TestReplicaStoresWhatItsLeaderAdmitted(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	key := strings.Repeat("k", maxKeyPart+1)
	l.do(stamped(nil, &eventspb.Txn{Puts: []*eventspb.Put{{Keyspace: "s", Key: key}}}))
	if item, err := l.Item("s", key); item == nil || err != nil {
		t.Errorf("the item is missing: %v", err)
	}
}

func TestReplicaUsesTheBoundsOfEachTransaction(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	b := &eventspb.Bounds{DedupMs: 100, Sweep: 1, Bulk: 2}
	duplicate := func(id string) bool {
		dead := to("q", id)
		dead.Dedup = id
		dead.DeadReason = "failed"
		return l.do(stamped(b, &eventspb.Txn{Appends: []*eventspb.Append{dead}})).GetReceipts()[0].GetDuplicate()
	}
	duplicate("a")
	duplicate("b")
	l.ms += b.GetDedupMs()
	if !duplicate("b") {
		t.Error("one entry has expired two keys")
	}
	if duplicate("a") {
		t.Error("a key has outlived the leader's window")
	}
	if moved := l.do(stamped(b, &eventspb.Txn{Redrives: []*eventspb.Redrive{{Queue: "q"}}})).GetMoved(); moved != 2 {
		t.Errorf("a redrive has moved %d of 3 messages, want 2", moved)
	}
}
