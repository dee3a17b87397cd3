package store

import (
	"bytes"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

func TestLargeSnapshotIsCopiedCompletely(t *testing.T) {
	t.Parallel()
	from, to := newFixture(t), newFixture(t)
	large := events.Encode(&eventspb.Message{Id: "large", Body: make([]byte, 1<<20)})
	for range 9 {
		from.do(&eventspb.Txn{Appends: []*eventspb.Append{{Queue: "q", Message: large}}})
	}
	var state bytes.Buffer
	if _, err := from.WriteTo(&state); err != nil {
		t.Fatal(err)
	}
	if err := replace(to.Store, from.Applied(), &state); err != nil {
		t.Fatal(err)
	}
	waiting, err := to.Waiting("q", 0, 100)
	if err != nil || len(waiting) != 9 || to.Applied() != from.Applied() {
		t.Errorf("%d of 9 messages arrived, applied %d of %d: %v", len(waiting), to.Applied(), from.Applied(), err)
	}
}

func TestSnapshotHoldsNoDeletedData(t *testing.T) {
	t.Parallel()
	from, to := newFixture(t), newFixture(t)
	secret := []byte("card-4111")
	for i := range filledItems { // small values share pages with those that stay, and large ones overflow
		txn := putOf(i)
		txn.Puts = append(txn.Puts, &eventspb.Put{Keyspace: "t", Key: itemKey(i) + string(secret), Value: bytes.Repeat(secret, i*i/20), TtlMs: 1000})
		from.do(txn)
	}
	check(t, from.Sync())
	from.ms += 1000
	from.do(&eventspb.Txn{})
	var state bytes.Buffer
	size, err := from.WriteTo(&state)
	check(t, err)
	if left := bytes.Count(state.Bytes(), secret); left > 0 || size > 512<<10 || size != int64(state.Len()) {
		t.Errorf("the snapshot has %d of %d bytes, with %d deleted values", state.Len(), size, left)
	}
	check(t, replace(to.Store, from.Applied(), &state))
	want, _ := from.Hash(from.Applied())
	if got, ok := to.Hash(from.Applied()); !ok || got != want {
		t.Errorf("the copy has the hash %x, want %x", got, want)
	}
}

func TestChangeRecordsHoldNoDataOfObjects(t *testing.T) {
	t.Parallel()
	f, name := newFixture(t), events.Name(events.KindBucket, "default", "b")
	secret, etag := []byte("card-4111"), "the-etag"
	value, err := proto.Marshal(&eventspb.Object{Body: secret, Etag: etag})
	check(t, err)
	f.do(&eventspb.Txn{Puts: []*eventspb.Put{{Keyspace: name, Key: "k", Value: value, Emit: name}}})
	if item, err := f.Item(name, "k"); err != nil || !bytes.Equal(item.GetValue(), value) {
		t.Fatalf("the object is %v: %v", item, err)
	}
	f.do(&eventspb.Txn{Deletes: []*eventspb.Delete{{Keyspace: name, Key: "k", Emit: name}}})
	var state bytes.Buffer
	_, err = f.WriteTo(&state)
	check(t, err)
	if data, tags := bytes.Count(state.Bytes(), secret), bytes.Count(state.Bytes(), []byte(etag)); data != 0 || tags != 2 {
		t.Errorf("the snapshot holds the data %d times and the ETag %d times, want 0 and 2", data, tags)
	}
}
