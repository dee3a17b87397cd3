package caller

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// Table reads and writes a table whose values are of the type T, as JSON. To read, the token also needs the scope read.
//
// In a typed table, a key is a JSON object such as {"buyer":"ann","placed":3}, or the bare value if there is no
// sort key. Such a table has no revisions, times to live or prefixes.
type Table[T any] struct {
	c         *Client
	app, name string
}

// NewTable returns a table of c's cluster. name is [APP/]NAME.
func NewTable[T any](c *Client, name string) *Table[T] {
	t := &Table[T]{c: c}
	t.app, t.name = c.split(name)
	return t
}

// Item is an entry of a table.
type Item[T any] struct {
	Key   string
	Value T
	// Revision increases with each write to the key. See [IfRevision].
	Revision uint64
}

// ItemOption changes a write.
type ItemOption func(*client.ItemWrite)

// IfRevision makes a write conditional on the item's revision; 0 means that the item must not exist. On a mismatch
// the write fails with [ErrConflict].
func IfRevision(revision uint64) ItemOption {
	return func(w *client.ItemWrite) {
		w.Revision = revision
		w.New = revision == 0
	}
}

// WithTTL makes an item expire after d.
func WithTTL(d time.Duration) ItemOption { return func(w *client.ItemWrite) { w.TTL = d } }

func writeOf(opts []ItemOption) (w client.ItemWrite) {
	for _, opt := range opts {
		opt(&w)
	}
	return w
}

// Get returns an item, or an error that matches [ErrNotFound]. A missing table is [ErrInvalid].
func (t *Table[T]) Get(ctx context.Context, key string) (Item[T], error) {
	if key == "" {
		return Item[T]{}, t.wrap("read", errNoKey)
	}
	value, revision, err := t.c.api.ItemOfExistingTable(ctx, t.app, t.name, key)
	if err != nil {
		return Item[T]{}, t.wrap("read", err)
	}
	return t.itemOf(key, value, revision)
}

func (t *Table[T]) itemOf(key string, value []byte, revision uint64) (Item[T], error) {
	item := Item[T]{Key: key, Revision: revision}
	if err := unmarshal(value, &item.Value); err != nil {
		return item, t.wrap("read", fmt.Errorf("the item %.80q is no %T: %w", key, item.Value, err))
	}
	return item, nil
}

// Put writes an item of up to 64 KiB, and returns its revision.
func (t *Table[T]) Put(ctx context.Context, key string, value T, opts ...ItemOption) (revision uint64, _ error) {
	if key == "" {
		return 0, t.wrap("write", errNoKey)
	}
	body, err := json.Marshal(value)
	if err == nil {
		revision, err = t.c.api.PutItem(ctx, t.app, t.name, key, body, writeOf(opts))
	}
	return revision, t.wrap("write", err)
}

// Delete removes an item. Deleting a missing item is not an error.
func (t *Table[T]) Delete(ctx context.Context, key string, opts ...ItemOption) error {
	if key == "" {
		return t.wrap("write", errNoKey)
	}
	return t.wrap("write", t.c.api.DeleteItem(ctx, t.app, t.name, key, writeOf(opts)))
}

// List iterates in key order over the items whose keys start with prefix. It stops after an error.
func (t *Table[T]) List(ctx context.Context, prefix string) iter.Seq2[Item[T], error] {
	pages := client.Pages(client.All, func(after string, size int) (*wire.Items, error) {
		return t.c.api.ItemPage(ctx, t.app, t.name, prefix, after, size)
	})
	return func(yield func(Item[T], error) bool) {
		for page, err := range pages {
			if err != nil {
				yield(Item[T]{}, t.wrap("list", err))
				return
			}
			for _, stored := range page.Items {
				if item, err := t.itemOf(stored.Key, stored.Value(), stored.Revision); !yield(item, err) || err != nil {
					return
				}
			}
		}
	}
}

func (t *Table[T]) wrap(action string, err error) error {
	return wrap(action+" table", t.name, translate(err))
}
