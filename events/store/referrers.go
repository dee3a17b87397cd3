package store

import (
	"slices"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

const (
	// referrersPage limits the results of one call to Referrers, and referrersScan the entries that it reads.
	referrersPage, referrersScan = 500, 100_000
	// scanStep is how many entries are read at a time, during which nothing is applied.
	scanStep = 1000
)

// Referrers returns a page of the items, queued messages and stream records that reference any of
// the given blobs. No index leads there, so all pages together read the whole store.
func (st *Store) Referrers(req *eventspb.ReferrersRequest) (*eventspb.ReferrersResponse, error) {
	wanted := map[string]bool{}
	for _, digest := range req.GetBlobs() {
		wanted[digest] = true
	}
	scanned := []bucket{items, messages, records}
	res := &eventspb.ReferrersResponse{Next: req.GetFrom()} // an index into scanned, and a key
	if len(res.Next) == 0 {
		res.Next = []byte{0}
	}
	for read := 0; read < referrersScan && len(res.Referrers) < referrersPage; {
		at := res.Next[0]
		from := res.Next[1:]
		if int(at) >= len(scanned) {
			res.Next = nil
			break
		}
		err := st.read(func(v *view) {
			res.Next = []byte{at + 1}
			v.each(scanned[at], nil, from, func(key, value []byte) bool {
				read++
				if read%scanStep == 0 || len(res.Referrers) == referrersPage {
					res.Next = append([]byte{at}, key...)
					return false
				}
				if r := v.referrer(scanned[at], key, value, wanted); r != nil {
					res.Referrers = append(res.Referrers, r)
				}
				return true
			})
		})
		if err != nil {
			return nil, err
		}
	}
	return res, nil
}

// referrer describes an entry that references a wanted blob. It returns nil for any other, and for
// garbage that awaits the sweep.
func (v *view) referrer(b bucket, key, value []byte, wanted map[string]bool) *eventspb.Referrer {
	id, rest := cutNumber(key)
	owner := &storepb.Owner{}
	if b == items {
		item := &storepb.Item{}
		v.read(items, key, item)
		i := slices.IndexFunc(item.GetBlobs(), func(digest string) bool { return wanted[digest] })
		if i < 0 || !v.read(owners, number(nil, id), owner) {
			return nil
		}
		return &eventspb.Referrer{Blob: item.GetBlobs()[i], Keyspace: owner.GetKeyspace(), Key: string(rest), Number: item.GetItem().GetRevision()}
	}
	h, _ := v.unpack(b, value)
	if h.GetStream() != 0 {
		h, _ = v.recordAt(h.GetStream(), h.GetPosition())
	}
	blob := h.GetBlob()
	if i := slices.IndexFunc(h.GetPieces(), func(digest string) bool { return wanted[digest] }); i >= 0 {
		blob = h.GetPieces()[i]
	}
	if !wanted[blob] {
		return nil
	}
	r := &eventspb.Referrer{Blob: blob, Key: h.GetId()}
	r.Number, _ = cutNumber(rest)
	if b == records {
		r.Stream = v.streamOf(id, r.GetNumber())
	} else if v.read(owners, number(nil, id), owner) {
		r.Queue = owner.GetQueue()
		r.Dead = owner.GetDead()
	}
	if r.GetStream()+r.GetQueue() == "" {
		return nil
	}
	return r
}

// streamOf returns the name of the stream that retains a record, or "".
func (v *view) streamOf(id, position uint64) (name string) {
	v.each(streams, nil, nil, func(key, _ []byte) bool {
		if s := v.stream(string(key)); s.GetId() == id && position >= s.GetFirst() {
			name = string(key)
		}
		return name == ""
	})
	return name
}

// forget drops a record's reference to its blob. Its message still names the blob, so a reader
// learns that the payload is lost.
func (w *writeTxn) forget(f *eventspb.Forget) {
	id := w.findStream(f.GetStream()).GetId()
	h, msg := w.recordAt(id, f.GetPosition())
	if h.GetBlob() == "" {
		return
	}
	digest := h.GetBlob()
	h.Blob = ""
	w.put(records, seqKey(id, f.GetPosition()), append(w.withHeader(h, len(msg)), msg...))
	w.releaseBlobs(false, digest)
}
