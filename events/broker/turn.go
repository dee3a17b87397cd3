package broker

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/keylock"
)

const (
	// maxTurn is how long the writers of an item wait for one that has failed during its turn.
	maxTurn = time.Second
	// busyFor is how long an item stays busy after its writers last met.
	busyFor = time.Second
	// maxBusy bounds the busy items that the leader remembers.
	maxBusy = 4096
)

// GetForUpdate is like GetMany, for a caller that will commit on condition that the items are unchanged.
// If they are busy, it waits for its turn. conflicted says that the caller's last attempt has lost a race.
// Unless there is an error, the caller must call done after its commit. names may be empty.
func (c *Client) GetForUpdate(ctx context.Context, names []*eventspb.ItemName, conflicted bool) (_ []*eventspb.Item, done func(), _ error) {
	if len(names) == 0 {
		return nil, func() {}, nil
	}
	var res *eventspb.GetResponse
	err := c.finder.call(ctx, func(attempt context.Context, leader eventspb.EventsClient) (err error) {
		req := &eventspb.GetRequest{Names: names, Writer: rand.Uint64(), Conflicted: conflicted}
		res, err = leader.Get(attempt, req)
		done = func() {
			if res.GetHasTurn() {
				ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), maxTurn)
				defer cancel()
				_, _ = leader.EndTurn(ctx, &eventspb.EndTurnRequest{Writer: req.GetWriter()}) // or it expires
			}
		}
		return err
	})
	if err != nil {
		return nil, nil, fmt.Errorf("get items: %w", err)
	}
	return res.GetItems(), done, nil
}

// getMany reads items from one version of the store, in a writer's turn if they are busy.
func (l *leader) getMany(ctx context.Context, req *eventspb.GetRequest) (*eventspb.GetResponse, error) {
	keyspaces := make([]string, len(req.GetNames()))
	for i, name := range req.GetNames() {
		keyspaces[i] = name.GetKeyspace()
	}
	if err := l.beginRead(ctx, slices.Compact(keyspaces)...); err != nil { // before the turn, which it would only prolong
		return nil, err
	}
	hasTurn, err := l.turns.await(ctx, req)
	if err != nil {
		return nil, err
	}
	items, err := l.store.Items(req.GetNames())
	return &eventspb.GetResponse{Items: items, HasTurn: hasTurn}, err
}

// turns lets the writers of busy items read and commit one after another, in the order of their arrival.
// In a free race, the leader's own node would always win. Correctness does not depend on it: every commit
// is still conditional. The zero value is ready.
type turns struct {
	locks keylock.Set

	mu   sync.Mutex
	busy map[string]*busyItem // guarded by mu
	ends sync.Map             // the function that ends a turn, by writer
}

type busyItem struct {
	until   time.Time
	writers int // that have its turn or wait for it
}

// await blocks until a writer may read its items, and reports whether it has taken a turn.
func (t *turns) await(ctx context.Context, req *eventspb.GetRequest) (bool, error) {
	if req.GetWriter() == 0 {
		return false, nil
	}
	keys := t.enter(req)
	if len(keys) == 0 {
		return false, nil
	}
	unlock, err := t.locks.Lock(ctx, keys)
	if err != nil {
		t.leave(keys)
		return false, err
	}
	end := sync.OnceFunc(func() {
		t.ends.Delete(req.GetWriter())
		t.leave(keys)
		unlock()
	})
	t.ends.Store(req.GetWriter(), end)
	time.AfterFunc(maxTurn, end)
	return true, nil
}

// end ends a writer's turn, if it still has it.
func (t *turns) end(writer uint64) {
	if end, ok := t.ends.Load(writer); ok {
		end.(func())()
	}
}

// enter returns the busy ones among a writer's items, and counts the writer in.
func (t *turns) enter(req *eventspb.GetRequest) (keys []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	if t.busy == nil {
		t.busy = map[string]*busyItem{}
	}
	if req.GetConflicted() && len(t.busy) >= maxBusy {
		maps.DeleteFunc(t.busy, func(_ string, item *busyItem) bool { return item.writers == 0 })
	}
	for _, name := range req.GetNames() {
		key := name.GetKeyspace() + "/" + name.GetKey()
		item := cmp.Or(t.busy[key], new(busyItem))
		if req.GetConflicted() || item.writers > 0 {
			item.until = now.Add(busyFor)
		}
		if now.Before(item.until) {
			item.writers++
			t.busy[key] = item
			keys = append(keys, key)
		}
	}
	return keys
}

func (t *turns) leave(keys []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, key := range keys {
		t.busy[key].writers--
	}
}
