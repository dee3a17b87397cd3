package vm

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// Each store takes at least minWrites before the power fails, and is offered at most maxWrites.
const minWrites, maxWrites = 20, 50_000

// store is a table, bucket or queue, with the writes that it has acknowledged.
type store struct {
	kind  string
	write func(ctx context.Context, key string) error
	read  func(ctx context.Context, key string) (string, error)

	keys  []string // owned by the writer until it ends
	count atomic.Int32
}

func value(key string) string { return strings.Repeat(key+".", 2000) }

func stores(c *client.Client) []*store {
	const app, name = "default", "store"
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
			messages, err := c.Receive(ctx, app, name, wire.ReceiveRequest{Max: 100})
			for _, m := range messages {
				received[m.ID] = string(m.Content())
			}
			return received[key], err
		},
	}}
}

// survivePowerCut cuts the power of all guests during writes, right after a deploy. It restores
// the power, and reads back every write that was acknowledged.
func (l *laptop) survivePowerCut(guests ...*guest) {
	t, c := l.t, l.client(guests...)
	all := stores(c)
	writing, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	for _, s := range all {
		l.covey(s.kind, "create", "store")
	}
	for _, s := range all {
		writers.Go(func() {
			for i := 0; i < maxWrites && writing.Err() == nil; i++ {
				if key := fmt.Sprint("key-", i); s.write(writing, key) == nil {
					s.keys = append(s.keys, key)
					s.count.Add(1)
				}
			}
		})
	}
	for _, s := range all {
		await(t, "write to the "+s.kind, func() error {
			if n := s.count.Load(); n < minWrites {
				return fmt.Errorf("it has acknowledged %d writes", n)
			}
			return nil
		})
	}
	l.deploy("last", folder(t, "run", "#!/bin/sh\necho last\n"), "--no-check")
	cutPower(guests...)
	stop()
	writers.Wait()
	c.Close() // its connections are dead

	for _, g := range guests {
		g.powerOn()
	}
	l.awaitHealthy(guests...)
	for _, s := range all {
		for _, key := range s.keys {
			await(t, "read "+key+" from the "+s.kind, func() error {
				got, err := s.read(t.Context(), key)
				if err == nil && got != value(key) {
					return fmt.Errorf("got %d bytes: %.40q", len(got), got)
				}
				return err
			})
		}
		t.Logf("ok a power cut loses none of the %d writes that a %s acknowledged", len(s.keys), s.kind)
	}
	expect(t, "nor the last deploy", l.invoke("last", "{}"), "last")
}
