package store

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

func TestMessageKeepsItsPiecesUntilItIsGone(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	m := &eventspb.Message{Id: "video", BlobBytes: 3 << 30}
	for _, b := range []byte{0x11, 0x22, 0x11} {
		m.Pieces = append(m.Pieces, &eventspb.Piece{Digest: bytes.Repeat([]byte{b}, 32), Bytes: 1 << 30})
	}
	if Admit(&eventspb.Txn{Appends: []*eventspb.Append{{Stream: "s", Message: events.Encode(m)}}}) == nil {
		t.Error("a stream, which would not keep the pieces, took the message")
	}
	step := func(txn *eventspb.Txn, blobs, referrers int) {
		t.Helper()
		l.do(txn)
		if found, _, err := l.Blobs("", 10); err != nil || len(found) != blobs {
			t.Fatalf("after %v, the store references %v, %v", txn, found, err)
		}
		if found, err := l.Referrers(&eventspb.ReferrersRequest{Blobs: []string{strings.Repeat("2", 64)}}); err != nil || len(found.GetReferrers()) != referrers {
			t.Fatalf("after %v, the second piece has the referrers %v, %v", txn, found, err)
		}
	}
	step(&eventspb.Txn{Appends: []*eventspb.Append{{Queue: "q", Message: events.Encode(m)}}}, 2, 1)
	step(&eventspb.Txn{Settles: []*eventspb.Settle{settle("q", 1, 1, eventspb.Verdict_VERDICT_DEAD)}}, 2, 1)
	step(&eventspb.Txn{Redrives: []*eventspb.Redrive{{Queue: "q"}}}, 2, 1)
	step(&eventspb.Txn{Purges: []*eventspb.Purge{{Queue: "q", Seqs: []uint64{2}}}}, 0, 0)
}

func TestBlobIsTransientWhileAllItsReferencesAre(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	digest := strings.Repeat("1", 64)
	step := func(txn *eventspb.Txn, want ...bool) {
		t.Helper()
		l.do(txn)
		if _, transient, err := l.Blobs("", 10); err != nil || !slices.Equal(transient, want) {
			t.Fatalf("after %v: %v, %v", txn, transient, err)
		}
	}
	put := func(key string, transient bool) *eventspb.Txn {
		return &eventspb.Txn{Puts: []*eventspb.Put{{Keyspace: "k", Key: key, Blobs: []string{digest}, Transient: transient}}}
	}
	step(&eventspb.Txn{Appends: []*eventspb.Append{{Queue: "q", Message: events.Encode(&eventspb.Message{Id: "m", Blob: digest}), Transient: true}}}, true)
	step(put("item", false), false)
	step(&eventspb.Txn{Settles: []*eventspb.Settle{settle("q", 1, 1, eventspb.Verdict_VERDICT_DONE)}}, false)
	step(put("item", true), true)
	step(&eventspb.Txn{Deletes: []*eventspb.Delete{{Keyspace: "k", Key: "item"}}})
}
