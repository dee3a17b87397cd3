// Package buckettest provides in-memory item and blob stores for testing buckets and
// tables.
package buckettest

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// Items is an in-memory [events.Store] that records changes. It supports conditions,
// puts, deletes and drops.
type Items struct {
	// Before, if set, runs before each transaction without the lock held. Tests use it
	// to inject a concurrent write or a failure.
	Before func(*eventspb.Txn) error

	mu        sync.Mutex
	revision  uint64
	keyspaces map[string]map[string]*stored
	records   map[string][]*eventspb.Record
	changed   chan struct{} // closed and replaced with each transaction
}

type stored struct {
	item  *eventspb.Item
	blobs []string
}

var _ events.Store = (*Items)(nil)

// NewItems returns an empty store.
func NewItems() *Items {
	return &Items{keyspaces: map[string]map[string]*stored{}, records: map[string][]*eventspb.Record{}, changed: make(chan struct{})}
}

// Commit implements [events.Store].
func (s *Items) Commit(ctx context.Context, txn *eventspb.Txn) (*eventspb.Outcome, error) {
	if s.Before != nil {
		if err := s.Before(txn); err != nil {
			return nil, err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, c := range txn.GetConditions() {
		item := s.itemLocked(c.GetKeyspace(), c.GetKey())
		ok := false
		switch test := c.GetTest().(type) {
		case *eventspb.Condition_Revision:
			ok = item.GetRevision() == test.Revision
		case *eventspb.Condition_Exists:
			ok = (item != nil) == test.Exists
		case *eventspb.Condition_Fewer:
			ok = uint64(len(s.keyspaces[c.GetKeyspace()])) < test.Fewer
		case *eventspb.Condition_Below:
			ok = item == nil || bytes.Compare(item.GetValue(), test.Below) < 0
		}
		if !ok {
			return nil, &events.ConditionError{Index: i, Item: item}
		}
	}
	s.revision++
	for _, p := range txn.GetPuts() {
		s.putLocked(p)
	}
	for _, d := range txn.GetDeletes() {
		if old := s.itemLocked(d.GetKeyspace(), d.GetKey()); old != nil {
			delete(s.keyspaces[d.GetKeyspace()], d.GetKey())
			s.emitLocked(d.GetEmit(), &eventspb.Change{Keyspace: d.GetKeyspace(), Key: d.GetKey(), Old: old})
		}
	}
	for _, d := range txn.GetDrops() {
		delete(s.keyspaces, d.GetKeyspace())
	}
	close(s.changed)
	s.changed = make(chan struct{})
	return &eventspb.Outcome{Revision: s.revision}, ctx.Err()
}

func (s *Items) putLocked(p *eventspb.Put) {
	old := s.itemLocked(p.GetKeyspace(), p.GetKey())
	item := &eventspb.Item{
		Key: p.GetKey(), Value: p.GetValue(), Revision: s.revision, Created: s.revision,
		ModifiedUnixMs: time.Now().UnixMilli(), DeadlineMs: max(p.GetTtlMs(), p.GetDeadlineMs()), Emit: p.GetEmit(),
	}
	if old != nil {
		item.Created = old.GetCreated()
	}
	if s.keyspaces[p.GetKeyspace()] == nil {
		s.keyspaces[p.GetKeyspace()] = map[string]*stored{}
	}
	s.keyspaces[p.GetKeyspace()][p.GetKey()] = &stored{item: item, blobs: p.GetBlobs()}
	s.emitLocked(p.GetEmit(), &eventspb.Change{Keyspace: p.GetKeyspace(), Key: p.GetKey(), Old: old, New: item})
}

func (s *Items) itemLocked(keyspace, key string) *eventspb.Item {
	if found := s.keyspaces[keyspace][key]; found != nil {
		return found.item
	}
	return nil
}

func (s *Items) emitLocked(stream string, change *eventspb.Change) {
	if stream == "" {
		return
	}
	body, err := proto.Marshal(change)
	if err != nil {
		panic(err) // a valid Change always encodes
	}
	s.records[stream] = append(s.records[stream], &eventspb.Record{
		Position: uint64(len(s.records[stream])) + 1,
		Message:  &eventspb.Message{Key: change.GetKey(), ContentType: "application/x-covey-change", Body: body, TimeUnixMs: time.Now().UnixMilli()},
	})
}

// Get implements [events.Store].
func (s *Items) Get(_ context.Context, keyspace, key string) (*eventspb.Item, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.itemLocked(keyspace, key), nil
}

// Range implements [events.Store].
func (s *Items) Range(_ context.Context, req *eventspb.RangeRequest) (*eventspb.RangeResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := &eventspb.RangeResponse{}
	for _, key := range slices.Sorted(maps.Keys(s.keyspaces[req.GetKeyspace()])) {
		if key <= req.GetAfter() || !strings.HasPrefix(key, req.GetPrefix()) {
			continue
		}
		if req.GetMax() > 0 && len(out.GetItems()) == int(req.GetMax()) {
			out.More = true
			break
		}
		out.Items = append(out.Items, s.itemLocked(req.GetKeyspace(), key))
	}
	return out, nil
}

// Read returns records of a stream as [events.Log] does.
func (s *Items) Read(ctx context.Context, req *eventspb.ReadRequest) (*eventspb.ReadResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(req.GetWaitMs())*time.Millisecond)
	defer cancel()
	for {
		s.mu.Lock()
		all := s.records[req.GetStream()]
		changed := s.changed
		s.mu.Unlock()
		from := max(req.GetFrom(), 1)
		if int(from) <= len(all) {
			found := all[from-1:]
			if req.GetMax() > 0 {
				found = found[:min(len(found), int(req.GetMax()))]
			}
			return &eventspb.ReadResponse{Records: found, Next: from + uint64(len(found))}, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return &eventspb.ReadResponse{Next: from}, nil
		}
	}
}

// Changes returns the change records in a stream.
func (s *Items) Changes(stream string) []*eventspb.Change {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []*eventspb.Change
	for _, r := range s.records[stream] {
		c := &eventspb.Change{}
		if err := proto.Unmarshal(r.GetMessage().GetBody(), c); err != nil {
			panic(err) // emitLocked encoded it
		}
		all = append(all, c)
	}
	return all
}

// Referenced returns the set of blobs that items reference.
func (s *Items) Referenced() map[string]bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	named := map[string]bool{}
	for _, keyspace := range s.keyspaces {
		for _, item := range keyspace {
			for _, b := range item.blobs {
				named[b] = true
			}
		}
	}
	return named
}
