package durable

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/durable/durablepb"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/budget"
)

// cacheBytes limits the memory of the snapshots that a node keeps.
const cacheBytes = 32 << 20

// cache keeps the snapshots that a node has used last, so that a checkpoint needs no read. They may
// be stale: every write is conditional, and every other answer follows a refresh.
type cache struct {
	mu    sync.Mutex
	slots *simplelru.LRU[Ref, *slot]
	bytes int64
}

// slot holds one execution. Its lock also keeps a node's changes from conflicting with each other.
type slot struct {
	bytes int64 // guarded by cache.mu

	lock chan struct{} // guards the fields below
	snapshot
	revision uint64 // of the head; 0 until it has been read
}

func newCache() *cache {
	c := &cache{}
	c.slots, _ = simplelru.NewLRU(math.MaxInt, func(_ Ref, s *slot) { c.bytes -= s.bytes }) // the size is positive
	return c
}

// acquire locks an execution's slot. The caller must release it.
func (c *cache) acquire(ctx context.Context, ref Ref) (*slot, error) {
	c.mu.Lock()
	s, ok := c.slots.Get(ref)
	if !ok {
		s = &slot{lock: make(chan struct{}, 1)}
		s.lock <- struct{}{}
		c.slots.Add(ref, s)
	}
	c.mu.Unlock()
	if !ok {
		return s, nil
	}
	select {
	case s.lock <- struct{}{}:
		return s, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: wait for other changes of the execution: %w", events.ErrUnavailable, context.Cause(ctx))
	}
}

func (c *cache) release(ref Ref, s *slot) {
	defer func() { <-s.lock }()
	c.mu.Lock()
	defer c.mu.Unlock()
	if kept, _ := c.slots.Peek(ref); kept != s {
		return
	} else if s.revision == 0 || s.ended() {
		c.slots.Remove(ref)
		return
	}
	c.bytes = c.bytes - s.bytes + memoryOf(s.head)
	s.bytes = memoryOf(s.head)
	for c.bytes > cacheBytes {
		c.slots.RemoveOldest()
	}
}

// memoryOf estimates the size of a snapshot.
func memoryOf(head *durablepb.Execution) int64 {
	return 1<<10 + int64(head.GetInlineBytes()) + 200*int64(head.GetEntries())
}

// load returns an execution's current snapshot.
func (e *Engine) load(ctx context.Context, ref Ref) (snapshot, error) {
	s, err := e.cache.acquire(ctx, ref)
	if err != nil {
		return snapshot{}, err
	}
	defer e.cache.release(ref, s)
	err = e.refresh(ctx, ref, s)
	return s.snapshot, err
}

// head reads an execution's head and its revision.
func (e *Engine) head(ctx context.Context, ref Ref) (*durablepb.Execution, uint64, error) {
	item, err := e.cfg.Broker.Get(ctx, ref.keyspace(), headPrefix+ref.ID)
	if err != nil {
		return nil, 0, err
	} else if item == nil {
		return nil, 0, ErrNotFound
	}
	head := &durablepb.Execution{}
	return head, item.GetRevision(), decode(item, head)
}

func decode(item *eventspb.Item, into proto.Message) error {
	if err := proto.Unmarshal(item.GetValue(), into); err != nil {
		return fmt.Errorf("decode item %s of an execution: %w", item.GetKey(), err)
	}
	return nil
}

// refresh brings a locked slot up to date. It reads only the part of the history that is new.
func (e *Engine) refresh(ctx context.Context, ref Ref, s *slot) error {
	head, revision, err := e.head(ctx, ref)
	if err != nil || revision == s.revision {
		return err
	}
	release, err := e.cfg.Budget.Reserve(budget.Share{Kind: budget.App, Name: ref.App}, max(memoryOf(head)-memoryOf(s.head), 0))
	if err != nil {
		return err
	}
	defer release()
	f := newFold(s.snapshot, head)
	req := &eventspb.RangeRequest{Keyspace: ref.keyspace(), Prefix: ref.history(), After: ref.recordKey(s.head.GetEvents(), f.entries), Max: maxPage}
	for more := f.entries < head.Entries || slices.ContainsFunc(f.operations, beats); more; {
		page, err := e.cfg.Broker.Range(ctx, req)
		if err != nil {
			return err
		}
		for _, item := range page.GetItems() {
			if err := f.add(item); err != nil {
				return err
			}
			req.After = item.GetKey()
		}
		more = page.GetMore()
	}
	if f.entries != head.Entries || len(f.operations) == 0 {
		return fmt.Errorf("the history of execution %s has %d of %d entries; it may just have been deleted", head.Name, f.entries, head.Entries)
	}
	s.snapshot = f.snapshot
	s.revision = revision
	return nil
}

// beats reports whether an operation can get heartbeats.
func beats(op *durablepb.Operation) bool { return op.Type == TypeCallback && op.EndMs == 0 }

// fold builds a snapshot from an earlier one and the items since.
type fold struct {
	snapshot
	entries uint32
	index   map[string]int // of the operations that can still change
}

func newFold(from snapshot, head *durablepb.Execution) *fold {
	f := &fold{snapshot{head, slices.Clone(from.operations)}, from.head.GetEntries(), map[string]int{}}
	for i, op := range f.operations {
		if op.Status != Succeeded { // a repair may reopen it
			f.index[op.Id] = i
		}
	}
	return f
}

func (f *fold) add(item *eventspb.Item) (err error) {
	if id, ok := strings.CutPrefix(item.GetKey(), RefOf(f.head).heartbeats()); ok {
		if i, ok := f.index[id]; ok {
			f.operations[i] = proto.CloneOf(f.operations[i])
			f.operations[i].HeartbeatMs, err = strconv.ParseInt(string(item.GetValue()), 10, 64)
		}
		return err
	} else if f.entries >= f.head.Entries {
		return nil // it is newer than the head
	}
	record := &durablepb.Record{}
	err = decode(item, record)
	for _, entry := range record.GetEntries() {
		f.entries++
		if op := entry.GetOperation(); op == nil {
			continue
		} else if i, ok := f.index[op.Id]; ok {
			f.operations[i] = op
		} else {
			f.index[op.Id] = len(f.operations)
			f.operations = append(f.operations, op)
		}
	}
	return err
}
