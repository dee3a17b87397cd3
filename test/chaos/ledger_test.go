package chaos

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/chaos/history"
	"github.com/covey-dev/covey/test/testenv"
)

// ledger writes one kind of value under new keys, and reads the acknowledged ones back.
type ledger struct {
	name  string
	size  int
	pause time.Duration
	write func(ctx context.Context, key string, value []byte) error
	read  func(ctx context.Context, key string) ([]byte, error)

	acknowledged []string
}

// ledgers returns one ledger each for the events group, the blob store, deploys and the
// control group.
func (c *cluster) ledgers(cl *client.Client) []*ledger {
	const app, name = "default", "ledger"
	for _, kind := range []string{"table", "bucket"} {
		if _, err := cl.PutSource(c.t.Context(), app, kind, name, wire.SourceSpec{}, 0); err != nil {
			c.t.Fatal(err)
		}
	}
	return []*ledger{{
		name: "items", size: 200, pause: pause,
		write: func(ctx context.Context, key string, value []byte) error {
			_, err := cl.PutItem(ctx, app, name, key, value, client.ItemWrite{TTL: 72 * time.Hour})
			return err
		},
		read: func(ctx context.Context, key string) ([]byte, error) {
			value, _, err := cl.Item(ctx, app, name, key)
			return value, err
		},
	}, {
		name: "objects", size: 80 << 10, pause: 500 * time.Millisecond,
		write: func(ctx context.Context, key string, value []byte) error {
			open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(value)), nil }
			return cl.PutObject(ctx, app, name, key, "", open, int64(len(value)))
		},
		read: func(ctx context.Context, key string) ([]byte, error) {
			var value bytes.Buffer
			err := cl.GetObject(ctx, app, name, key, &value)
			return value.Bytes(), err
		},
	}, {
		name: "versions", size: 10 << 10, pause: 5 * time.Second,
		write: func(ctx context.Context, key string, value []byte) error {
			up, err := cl.Upload(ctx, func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(value)), nil }, int64(len(value)))
			if err == nil { // the code is never run
				spec := wire.FunctionSpec{Artifacts: []wire.Artifact{{OS: runtime.GOOS, Arch: runtime.GOARCH, Digest: up.Digest, Size: uint64(up.Size)}}}
				_, err = cl.Deploy(ctx, app, key, wire.DeployRequest{FunctionSpec: spec, NoCheck: true})
			}
			return err
		},
		read: func(ctx context.Context, key string) ([]byte, error) {
			var value bytes.Buffer
			err := cl.Download(ctx, &wire.Version{App: app, Function: key, Number: 1}, "", &value)
			if errors.Is(err, client.ErrNotFound) { // a plain read may be stale, so only the audit decides
				err = errors.New(err.Error())
			}
			return value.Bytes(), err
		},
	}, {
		name: "sources", pause: 5 * time.Second,
		write: func(ctx context.Context, key string, _ []byte) error {
			_, err := cl.PutSource(ctx, app, "topic", key, wire.SourceSpec{}, 0)
			return err
		},
		read: func(ctx context.Context, key string) ([]byte, error) {
			// Publishing checks consistently that the topic exists; a plain read may be stale.
			_, err := cl.Publish(ctx, app, "topic", key, wire.Publication{Event: wire.Event{Text: "x"}})
			return nil, err
		},
	}}
}

func (l *ledger) value(key string) []byte {
	value := make([]byte, l.size)
	_, _ = rand.NewChaCha8(sha256.Sum256([]byte(key))).Read(value) // never fails
	return value
}

// run writes until stop is done. After each write it verifies a random earlier one.
func (l *ledger) run(stop context.Context, c *cluster) {
	for n := 0; stop.Err() == nil; n++ {
		key := fmt.Sprintf("%s-%d", l.name, n)
		ctx, cancel := context.WithTimeout(stop, publishTimeout)
		if l.write(ctx, key, l.value(key)) == nil {
			l.acknowledged = append(l.acknowledged, key)
			_ = l.verify(c, l.acknowledged[rand.IntN(len(l.acknowledged))]) // the cluster may be down
		}
		cancel()
		wait(stop, l.pause)
	}
}

// verify fails the test if a value is lost or wrong. It returns an error if it cannot tell.
func (l *ledger) verify(c *cluster, key string) error {
	ctx, cancel := context.WithTimeout(context.Background(), publishTimeout)
	defer cancel()
	got, err := l.read(ctx, key)
	if errors.Is(err, client.ErrNotFound) || strings.Contains(fmt.Sprint(err), "the data is lost") || err == nil && !bytes.Equal(got, l.value(key)) {
		c.t.Errorf("%s: %s was acknowledged, but is lost or wrong: %d bytes, %v", time.Now().Format(clock), key, len(got), err)
		return nil
	}
	return err
}

// audit verifies every acknowledged write.
func (l *ledger) audit(c *cluster) {
	for _, key := range l.acknowledged {
		testenv.Within(c.t, waitTimeout, "read "+key, func() error { return l.verify(c, key) })
	}
	c.t.Logf("%d %s read back", len(l.acknowledged), l.name)
}

// contend competes through every node for two locks until stop is done, and returns the
// acquisitions. The locks are never released: one expires often and the other must not.
func (c *cluster) contend(stop context.Context) (won []history.Lock) {
	var mu sync.Mutex
	var contenders sync.WaitGroup
	for _, m := range c.nodes {
		cl := c.client(m)
		contenders.Go(func() {
			for n := 0; stop.Err() == nil; n++ {
				l := history.Lock{TTL: []time.Duration{5 * time.Second, 24 * time.Hour}[n%2], Began: time.Now()}
				l.Name = fmt.Sprint("lock-", l.TTL)
				ctx, cancel := context.WithTimeout(stop, publishTimeout)
				revision, err := cl.PutItem(ctx, "default", "ledger", l.Name, []byte(m.name), client.ItemWrite{New: true, TTL: l.TTL})
				if cancel(); err == nil {
					l.Revision, l.Ended = revision, time.Now()
					mu.Lock()
					won = append(won, l)
					mu.Unlock()
				}
				wait(stop, 2*pause)
			}
		})
	}
	contenders.Wait()
	return won
}
