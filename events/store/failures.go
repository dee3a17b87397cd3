package store

import (
	"bytes"
	"cmp"
	"strings"
	"sync"

	"github.com/google/btree"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

// failureIndex names the results of failed calls, so that listing those reads no others. It is kept in memory,
// because an index in the file would lack the results of earlier builds. It follows all writes, and reads the
// results that the file had when it was opened once, if they are asked for. It may name some that are gone.
type failureIndex struct {
	mu   sync.Mutex
	keys *btree.BTreeG[failure]
	// openedAt is the last ID that the file had when it was opened. scanned holds the keyspaces up to it that have been read.
	openedAt uint64
	scanned  map[uint64]bool
}

// failure is the result of a failed call. gone marks a change that removes it.
type failure struct {
	keyspace, group uint64
	key             string
	gone            bool
}

func (x *failureIndex) reset(lastID uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.keys = btree.NewG(32, func(a, b failure) bool {
		return cmp.Or(cmp.Compare(a.keyspace, b.keyspace), strings.Compare(a.key, b.key)) < 0
	})
	x.openedAt = lastID
	x.scanned = map[uint64]bool{}
}

func (x *failureIndex) apply(changes []failure) {
	if len(changes) == 0 {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, f := range changes {
		if f.gone {
			x.keys.Delete(f)
		} else {
			x.keys.ReplaceOrInsert(f)
		}
	}
}

// hasFailed reports whether a value is a dispatch.Result with the status "failed", without decoding it.
func hasFailed(value []byte) bool {
	if !bytes.HasPrefix(value, []byte(`{"function":`)) {
		return false
	}
	_, status, _ := bytes.Cut(value, []byte(`"status":`)) // JSON escapes the quotes within a string
	return bytes.HasPrefix(status, []byte(`"failed"`))
}

// noteFailure records a written item for the index, if it is the result of a failed call.
func (w *writeTxn) noteFailure(p *eventspb.Put, keyspace, group uint64) {
	if hasFailed(p.GetValue()) && strings.HasPrefix(p.GetKeyspace(), string(events.KindResult)+"/") {
		w.failures = append(w.failures, failure{keyspace: keyspace, group: group, key: p.GetKey()})
	}
}

// scan adds the failures that a keyspace had when the file was opened, unless it has done so before.
func (x *failureIndex) scan(v *view, keyspace uint64) {
	x.mu.Lock()
	known := keyspace > x.openedAt || x.scanned[keyspace]
	scanned := x.scanned // a reset during the scan replaces it
	x.mu.Unlock()
	if known {
		return
	}
	var found []failure
	v.each(items, number(nil, keyspace), nil, func(key, value []byte) bool {
		stored := &storepb.Item{}
		if bytes.Contains(value, []byte(`"status":"failed"`)) && proto.Unmarshal(value, stored) == nil {
			found = append(found, failure{keyspace: keyspace, group: stored.GetGroup(), key: string(key[8:])})
		}
		return true
	})
	x.apply(found)
	x.mu.Lock()
	defer x.mu.Unlock()
	scanned[keyspace] = v.err == nil
}

// each is eachItem for RangeRequest.failed.
func (x *failureIndex) each(v *view, keyspace uint64, req *eventspb.RangeRequest, visit func(*eventspb.Item) bool) {
	var group uint64
	if req.GetGroup() != "" {
		if group = v.groupID(req.GetKeyspace(), req.GetGroup()); group == 0 {
			return
		}
	}
	x.scan(v, keyspace)
	x.mu.Lock()
	keys := x.keys.Clone()
	x.mu.Unlock()
	keys.AscendRange(failure{keyspace: keyspace, key: req.GetAfter() + "\x00"}, failure{keyspace: keyspace + 1}, func(f failure) bool {
		if group != 0 && f.group != group {
			return true
		}
		item := v.item(keyspace, f.key).GetItem()
		return !hasFailed(item.GetValue()) || visit(item)
	})
}
