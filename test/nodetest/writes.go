package nodetest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

// maxWrites is the most that each store is offered.
const maxWrites = 50_000

// Writes keeps writing to a table, a bucket and a queue, and remembers what they have acknowledged.
type Writes struct {
	t       testing.TB
	stores  []*store
	stop    context.CancelFunc
	writers sync.WaitGroup
}

// store is a table, bucket or queue. Its writer owns keys and failures until it ends.
type store struct {
	kind  string
	write func(ctx context.Context, key string) error
	read  func(ctx context.Context, key string) (string, error)

	keys     []string
	failures []error
	count    atomic.Int32
}

// StartWrites creates the three stores with the given name, and writes to each with a pause between the writes.
func StartWrites(t testing.TB, c *client.Client, name string, pause time.Duration) *Writes {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	w := &Writes{t: t, stores: stores(c, "default", name), stop: stop}
	t.Cleanup(w.writers.Wait)
	for _, s := range w.stores {
		if _, err := c.PutSource(ctx, "default", s.kind, name, wire.SourceSpec{}, 0); err != nil {
			t.Fatal(err)
		}
	}
	for _, s := range w.stores {
		w.writers.Go(func() { s.keepWriting(ctx, pause) })
	}
	return w
}

func (s *store) keepWriting(ctx context.Context, pause time.Duration) {
	for i := 0; i < maxWrites && backoff.Sleep(ctx, pause); i++ {
		key := fmt.Sprint("key-", i)
		if err := s.write(ctx, key); err == nil {
			s.keys = append(s.keys, key)
			s.count.Add(1)
		} else if ctx.Err() == nil {
			s.failures = append(s.failures, fmt.Errorf("write %s to the %s: %w", key, s.kind, err))
		}
	}
}

// Await blocks until each store has acknowledged n writes in all.
func (w *Writes) Await(n int32, timeout time.Duration) {
	w.t.Helper()
	for _, s := range w.stores {
		testenv.Within(w.t, timeout, "write to the "+s.kind, func() error {
			if count := s.count.Load(); count < n {
				return fmt.Errorf("it has acknowledged %d writes", count)
			}
			return nil
		})
	}
}

// Stop ends the writes, and returns the errors of those that have failed.
func (w *Writes) Stop() error {
	w.stop()
	w.writers.Wait()
	var all []error
	for _, s := range w.stores {
		all = append(all, s.failures...)
	}
	return errors.Join(all...)
}

// ReadBack fails the test unless each acknowledged write can be read within the timeout. Call Stop first.
func (w *Writes) ReadBack(timeout time.Duration) {
	w.t.Helper()
	for _, s := range w.stores {
		for _, key := range s.keys {
			testenv.Within(w.t, timeout, "read "+key+" from the "+s.kind, func() error {
				got, err := s.read(w.t.Context(), key)
				if err == nil && got != value(key) {
					return fmt.Errorf("got %d bytes: %.40q", len(got), got)
				}
				return err
			})
		}
		w.t.Logf("ok the %s has all %d writes that it acknowledged", s.kind, len(s.keys))
	}
}

func value(key string) string { return strings.Repeat(key+".", 2000) }

func stores(c *client.Client, app, name string) []*store {
	received := map[string]string{}
	return []*store{{
		kind: "table",
		write: func(ctx context.Context, key string) error {
			_, err := c.PutItem(ctx, app, name, key, []byte(value(key)), client.ItemWrite{})
			return err
		},
		read: func(ctx context.Context, key string) (string, error) {
			item, _, err := c.Item(ctx, app, name, key)
			return string(item), err
		},
	}, {
		kind: "bucket",
		write: func(ctx context.Context, key string) error {
			open := func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(value(key))), nil }
			return c.PutObject(ctx, app, name, key, "text/plain", open, int64(len(value(key))))
		},
		read: func(ctx context.Context, key string) (string, error) {
			var object strings.Builder
			err := c.GetObject(ctx, app, name, key, &object)
			return object.String(), err
		},
	}, {
		kind: "queue",
		write: func(ctx context.Context, key string) error {
			_, err := c.Publish(ctx, app, "queue", name, wire.Publication{Event: wire.Event{ID: key, Text: value(key)}})
			return err
		},
		read: func(ctx context.Context, key string) (string, error) {
			if received[key] != "" {
				return received[key], nil
			}
			messages, err := c.Receive(ctx, app, name, wire.ReceiveRequest{Max: 100, VisibilityTimeoutMS: time.Hour.Milliseconds()})
			for _, m := range messages {
				received[m.ID] = string(m.Content())
			}
			return received[key], err
		},
	}}
}
