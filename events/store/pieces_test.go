package store

import (
	"bytes"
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
		if found, err := l.Blobs("", 10); err != nil || len(found) != blobs {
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
