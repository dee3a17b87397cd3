// Package grown gives a node the event store of a cluster in its second year: items and objects
// with random keys, and a backlog. It writes with the store's own code while the node is stopped,
// which takes a minute for a million items. Tests and benchmarks share it.
package grown

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/broker"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// The names of the data. Quiet is a table that Fill leaves empty.
const (
	App    = "grown"
	Table  = "orders"
	Quiet  = "settings"
	Bucket = "photos"
	Queue  = "backlog"
)

const (
	// ValueBytes is the size of each item, object and message.
	ValueBytes = 1000
	// perEntry is about the number of writes that a busy node commits together.
	perEntry = 500
)

// Data counts what a store holds. The nth of each kind has Key(n) and Value(n, 0).
type Data struct{ Items, Objects, Messages int }

// Key returns a key that looks random, like a UUID.
func Key(n int) string {
	sum := sha256.Sum256(fmt.Append(nil, n))
	return hex.EncodeToString(sum[:16])
}

// Value returns a version of the nth value. It does not compress.
func Value(n, version int) []byte {
	value := make([]byte, ValueBytes)
	_, _ = rand.NewChaCha8(sha256.Sum256(fmt.Append(nil, n, version))).Read(value) // never fails
	return value
}

// Declare creates the sources on a running node, and lifts their quota. Table keeps its change
// records for only a second, so that its size is that of its items.
func Declare(ctx context.Context, c *client.Client) error {
	source := func(kind, name string, spec wire.SourceSpec) error {
		_, err := c.PutSource(ctx, App, kind, name, spec, 0)
		return err
	}
	return errors.Join(
		source("table", Table, wire.SourceSpec{RetentionMS: 1000}), source("table", Quiet, wire.SourceSpec{}),
		source("bucket", Bucket, wire.SourceSpec{}), source("queue", Queue, wire.SourceSpec{}),
		c.PutLimits(ctx, App, wire.Limits{MaxStorageBytes: 1 << 40}, 0),
	)
}

// Fill adds the data to a cluster's only node, which must have stopped gracefully after Declare.
func (d Data) Fill(dataDir string) error {
	view, err := cluster.PeekState(dataDir)
	if err != nil {
		return err
	}
	in := func(kind state.SourceKind, name string) string {
		return events.SourceName(view.Source(state.SourceKey{Kind: kind, App: App, Name: name}))
	}
	dir := cluster.GroupDir(dataDir, broker.GroupName)
	st, err := broker.OpenStore(dir)
	if err != nil {
		return err
	}
	err = errors.Join(
		apply(st, in(state.TableSource, Table), d.Items, item),
		apply(st, in(state.BucketSource, Bucket), d.Objects, object),
		apply(st, in(state.QueueSource, Queue), d.Messages, message),
	)
	return errors.Join(err, st.Close(), broker.MarkRestored(dir))
}

func apply(st *store.Store, name string, count int, write func(name string, n int) *eventspb.Txn) error {
	for first := 0; first < count; first += perEntry {
		entry := store.Entry{Index: st.Applied() + 1}
		for n := first; n < min(first+perEntry, count); n++ {
			txn := write(name, n)
			txn.TimeUnixMs = time.Now().UnixMilli()
			entry.Txns = append(entry.Txns, txn)
		}
		results, err := st.Apply([]store.Entry{entry})
		if err != nil {
			return err
		}
		if refusal := results[0][0].GetRefusal(); refusal != nil {
			return errors.New(refusal.GetMessage())
		}
	}
	return nil
}

func item(name string, n int) *eventspb.Txn {
	put := &eventspb.Put{Keyspace: name, Key: Key(n), Value: Value(n, 0)}
	return &eventspb.Txn{Puts: []*eventspb.Put{put}}
}

func object(name string, n int) *eventspb.Txn {
	value, _ := proto.Marshal(&eventspb.Object{Body: Value(n, 0), Bytes: ValueBytes, Etag: Key(n)}) // its strings are valid
	put := &eventspb.Put{Keyspace: name, Key: Key(n), Value: value}
	return &eventspb.Txn{Puts: []*eventspb.Put{put}}
}

func message(name string, n int) *eventspb.Txn {
	m := events.Encode(&eventspb.Message{Id: Key(n), Body: Value(n, 0), TimeUnixMs: time.Now().UnixMilli()})
	return &eventspb.Txn{Appends: []*eventspb.Append{{Queue: name, Message: m}}}
}
