package store

import (
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

// Item returns an item, or nil.
func (m *Store) Item(keyspace, key string) (found *eventspb.Item, err error) {
	err = m.read(func(v *view) {
		found = v.item(v.keyspace(keyspace).GetId(), key).GetItem()
	})
	return found, err
}

// Range returns items in key order, up to 1,000 items or about 4 MiB.
func (m *Store) Range(req *eventspb.RangeRequest) (*eventspb.RangeResponse, error) {
	res, bytes := &eventspb.RangeResponse{}, 0
	err := m.read(func(v *view) {
		id := v.keyspace(req.GetKeyspace()).GetId()
		// Appending a zero byte gives the smallest key after a given one.
		from := scopedKey(id, "")
		if req.GetAfter() != "" {
			from = append(scopedKey(id, req.GetAfter()), 0)
		}
		v.each(items, scopedKey(id, req.GetPrefix()), from, func(key, value []byte) bool {
			if len(res.GetItems()) >= min(max(int(req.GetMax()), 1), 1000) || bytes > 4<<20 {
				res.More = true
				return false
			}
			i := &storepb.Item{}
			v.read(items, key, i)
			if req.GetKeysOnly() {
				i.Item.Value = nil
			}
			bytes += len(i.GetItem().GetValue())
			res.Items = append(res.Items, i.GetItem())
			return true
		})
	})
	return res, err
}

// NextExpiry returns the next time at which there is something to expire or sweep. Any
// entry at or after that time does the work, so the leader commits an empty
// transaction.
func (m *Store) NextExpiry() (ms int64, ok bool, err error) {
	err = m.read(func(v *view) {
		v.each(garbage, nil, nil, func(_, _ []byte) bool {
			ms, ok = v.state().GetTimeUnixMs(), true
			return false
		})
		v.each(expiry, nil, nil, func(key, _ []byte) bool {
			if n, _ := cutNumber(key); !ok || int64(n) < ms {
				ms, ok = int64(n), true
			}
			return false
		})
	})
	return ms, ok, err
}

// HasBlob reports whether any message or item references the blob with this hex
// SHA-256.
func (m *Store) HasBlob(digest string) (ok bool, err error) {
	err = m.read(func(v *view) { ok = v.has(blobs, []byte(digest)) })
	return ok, err
}

// Blobs returns the sorted hex digests of referenced blobs, starting after the given
// one.
func (m *Store) Blobs(after string, max int) (found []string, err error) {
	from := append([]byte(after), 0)
	if after == "" {
		from = nil
	}
	err = m.read(func(v *view) {
		v.each(blobs, nil, from, func(key, _ []byte) bool {
			found = append(found, string(key))
			return len(found) < max
		})
	})
	return found, err
}
