package chaos

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// churnApp has the sources that are deleted and created again.
const churnApp = "churn"

// churned is one such source. Each of its incarnations must have all the writes that it has acknowledged.
type churned struct {
	*cluster
	clients    []*client.Client // one for each node
	kind, name string
}

// recreateSources deletes and recreates a source of each built-in kind until ctx is done.
func (c *cluster) recreateSources(ctx context.Context) {
	var clients []*client.Client
	for _, m := range c.nodes {
		clients = append(clients, c.client(m))
	}
	var kinds sync.WaitGroup
	var checked atomic.Int64
	for _, kind := range []string{"queue", "topic", "bus", "stream", "bucket", "table"} {
		kinds.Go(func() {
			// A deletion whose outcome is unknown may still arrive, and then rightly hits the successor. So the name changes.
			for n := 0; ctx.Err() == nil; n++ {
				s := churned{c, clients, kind, fmt.Sprint("source-", n)}
				for round := 0; ctx.Err() == nil && s.replace(round); round++ {
					checked.Add(int64(min(round, 1)))
					wait(ctx, rand.N(3*time.Second))
				}
				wait(ctx, time.Second)
			}
		})
	}
	kinds.Wait()
	c.t.Logf("checked %d recreated sources", checked.Load())
}

func (s churned) anyNode() *client.Client { return s.clients[rand.IntN(len(s.clients))] }

// replace creates and fills a successor while the deletion of its predecessor may still be running, and then checks it.
// It returns false if a fault has left the outcome of the deletion or the creation unknown.
func (s churned) replace(round int) bool {
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Second)
	defer cancel()
	var deleting sync.WaitGroup
	var deletion error
	if round > 0 {
		deleting.Go(func() { deletion = s.anyNode().DeleteSource(ctx, churnApp, s.kind, s.name, false) })
	}
	var spec wire.SourceSpec
	if s.kind != "queue" {
		spec.RetentionMS = uint64(time.Hour.Milliseconds())
	}
	creation := client.ErrConflict
	for errors.Is(creation, client.ErrConflict) && ctx.Err() == nil {
		wait(ctx, 20*time.Millisecond)
		_, creation = s.anyNode().CreateSource(ctx, churnApp, s.kind, s.name, spec)
	}
	var acknowledged []string
	for n := 0; n < 5 && creation == nil; n++ {
		if key := fmt.Sprint(round, "-", n); s.write(ctx, key) == nil {
			acknowledged = append(acknowledged, key)
		}
	}
	deleting.Wait()
	if deletion != nil || creation != nil {
		return false
	}
	s.persist("read the recreated "+s.kind+" "+s.name, func(ctx context.Context) error {
		keys, err := s.keys(ctx)
		for _, key := range acknowledged {
			if err == nil && !slices.Contains(keys, key) {
				err = fmt.Errorf("it has acknowledged %v, and has %v", acknowledged, keys)
			}
		}
		return err
	})
	return true
}

func (s churned) write(ctx context.Context, key string) (err error) {
	switch s.kind {
	case "table":
		_, err = s.anyNode().PutItem(ctx, churnApp, s.name, key, []byte(key), client.ItemWrite{})
	case "bucket":
		open := func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(key)), nil }
		err = s.anyNode().PutObject(ctx, churnApp, s.name, key, "text/plain", open, int64(len(key)))
	default:
		_, err = s.anyNode().Publish(ctx, churnApp, s.kind, s.name, wire.Publication{Event: wire.Event{Key: key, Text: "{}"}})
	}
	return err
}

// keys returns the keys of the source's events, which for a table or a bucket are its changes.
func (s churned) keys(ctx context.Context) (keys []string, _ error) {
	if s.kind == "queue" {
		page, err := s.anyNode().Browse(ctx, churnApp, s.kind, s.name, client.BrowseQuery{})
		if err != nil {
			return nil, err
		}
		for _, m := range page.Items {
			keys = append(keys, m.Key)
		}
		return keys, nil
	}
	page, err := s.anyNode().Read(ctx, churnApp, s.kind, s.name, client.ReadQuery{})
	if err != nil {
		return nil, err
	}
	for _, r := range page.Items {
		keys = append(keys, r.Key)
	}
	return keys, nil
}
