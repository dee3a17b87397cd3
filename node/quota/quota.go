// Package quota limits the bytes that each app stores: code, objects, messages, stream
// records and table items. Replicas are not counted.
//
// The node that accepts a write checks it against the app's last measured usage plus its
// own writes since then, including uploads in progress. It measures again before it
// refuses, so a delete makes room at once. Concurrent writes through several nodes can
// overshoot the quota by what they have in flight.
package quota

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/blob"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// maxAge is how long a measurement is used.
	maxAge = time.Second
	// measureParts makes a node measure again after writing this fraction of a quota.
	measureParts = 16
	// lateCommit is how long the transaction of a canceled write may still be applied.
	lateCommit = 30 * time.Second
	// churnWindow is about how long deleted blobs stay on a low disk.
	churnWindow = 3 * time.Second
)

// Broker is the part of the event broker that Quotas uses.
type Broker interface {
	events.Store
	Sizes(ctx context.Context, app string) (map[string]uint64, error)
}

// Config configures Quotas. All fields are required.
type Config struct {
	Broker Broker
	Blobs  *blob.Store
	View   func() *state.View
	// Fresh returns a view that includes every acknowledged write.
	Fresh func(ctx context.Context) (*state.View, error)
	// Default is the quota of an app that has none of its own, in bytes.
	Default    uint64
	Registerer prometheus.Registerer
}

// Quotas enforces storage quotas on one node. It is safe for concurrent use.
type Quotas struct {
	cfg     Config
	refused *prometheus.CounterVec

	mu       sync.Mutex // guards the map and its accounts
	accounts map[string]*account
}

// account estimates an app's usage as stored + (finished - counted) + pending.
type account struct {
	stored   uint64    // the last measurement
	measured time.Time // when it began
	finished uint64    // all bytes of this node's finished writes
	counted  uint64    // the value of finished when the measurement began
	pending  uint64    // bytes of writes in progress

	churn      uint64 // blob bytes stored since churnStart
	churnStart time.Time
}

// New returns Quotas and registers its metric.
func New(cfg Config) (*Quotas, error) {
	q := &Quotas{cfg: cfg, accounts: map[string]*account{}, refused: prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "covey_quota_refused_total", Help: "Writes refused because they would exceed the app's storage quota.",
	}, []string{"app"})}
	return q, cfg.Registerer.Register(q.refused)
}

// Limit returns an app's quota in bytes.
func (q *Quotas) Limit(app string) uint64 {
	if a := q.cfg.View().App(state.AppName(app)); a != nil {
		return cmp.Or(a.Limits.GetStorageBytes(), q.cfg.Default)
	}
	return q.cfg.Default
}

// Usage measures what an app stores.
func (q *Quotas) Usage(ctx context.Context, app string) (*wire.Storage, error) {
	sizes, err := q.cfg.Broker.Sizes(ctx, app)
	if err != nil {
		return nil, err
	}
	u := &wire.Storage{QuotaBytes: q.Limit(app)}
	for _, size := range deployed(q.cfg.View(), app) {
		u.CodeBytes += size
	}
	u.UsedBytes = u.CodeBytes
	for name, size := range sizes {
		u.UsedBytes += size
		switch kind, _, _, _ := events.Split(name); kind {
		case events.KindCode:
			u.CodeBytes += size
		case events.KindBucket, events.KindUpload:
			u.ObjectBytes += size
		case events.KindTable:
			u.TableBytes += size
		case events.KindTopic, events.KindBus, events.KindStream:
			u.StreamBytes += size
		default:
			u.QueueBytes += size
		}
	}
	return u, nil
}

// Drop deletes the app's queues, streams and keyspaces whose names match.
func (q *Quotas) Drop(ctx context.Context, app string, match func(name string) bool) error {
	sizes, err := q.cfg.Broker.Sizes(ctx, app)
	if err != nil {
		return err
	}
	var drops []*eventspb.Drop
	for name := range sizes {
		if match(name) {
			drops = append(drops, &eventspb.Drop{Queue: name, Stream: name, Keyspace: name})
		}
	}
	for batch := range slices.Chunk(drops, 100) {
		if _, err := q.cfg.Broker.Commit(ctx, &eventspb.Txn{Drops: batch}); err != nil {
			return err
		}
	}
	return nil
}

func (q *Quotas) accountLocked(app string) *account {
	if q.accounts[app] == nil {
		q.accounts[app] = new(account)
	}
	return q.accounts[app]
}

// reserve adds n pending bytes to an app's usage, or returns [events.ErrQuota].
func (q *Quotas) reserve(ctx context.Context, app string, n uint64) error {
	limit := q.Limit(app)
	q.mu.Lock()
	defer q.mu.Unlock()
	a := q.accountLocked(app)
	used := func() uint64 { return a.stored + a.finished - a.counted + a.pending }
	if used()+n > limit || time.Since(a.measured) > maxAge || a.finished-a.counted > limit/measureParts {
		begun, counted := time.Now(), a.finished
		q.mu.Unlock()
		u, err := q.Usage(ctx, app)
		q.mu.Lock()
		if err != nil {
			return err
		}
		if !begun.Before(a.measured) {
			a.stored, a.measured, a.counted = u.UsedBytes, begun, counted
		}
	}
	if used()+n > limit {
		q.refused.WithLabelValues(app).Inc()
		return fmt.Errorf("%w: app %s uses %d of %d bytes and needs %d more; delete data, or run `covey app limits %[2]s --max-storage SIZE`",
			events.ErrQuota, app, used(), limit, n)
	}
	a.pending += n
	return nil
}

// finish ends a reservation. The next measurement shows whether the write succeeded.
func (q *Quotas) finish(app string, n uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	a := q.accountLocked(app)
	a.pending, a.finished = a.pending-n, a.finished+n
}

// Admit charges a transaction to the app that it writes to. It implements broker.AdmitFunc.
func (q *Quotas) Admit(ctx context.Context, txn *eventspb.Txn) (done func(), err error) {
	var name string
	var size uint64
	for _, a := range txn.GetAppends() {
		name = cmp.Or(a.GetQueue(), a.GetStream())
		size += uint64(len(a.GetMessage())) + events.EntryOverhead
	}
	for _, p := range txn.GetPuts() {
		name = p.GetKeyspace()
		size += uint64(len(p.GetKey())+len(p.GetValue())) + events.EntryOverhead
		if events.WriteOf(ctx) == nil { // a copy; otherwise Put has charged the blobs
			size += p.GetBlobBytes()
		}
	}
	// Schedules keep running, because one of them may be what cleans up.
	kind, app, _, _ := events.Split(name)
	if app == "" || kind == events.KindLastRun || events.Exempt(ctx) {
		return func() {}, nil
	}
	if err := q.reserve(ctx, app, size); err != nil {
		return nil, err
	}
	return func() { q.finish(app, size) }, nil
}

// Put stores a blob for the [events.Write] in ctx, and charges its bytes as they arrive.
func (q *Quotas) Put(ctx context.Context, r io.Reader) (blob.Digest, int64, error) {
	w := events.WriteOf(ctx)
	if w == nil { // the end is unknown
		d, size, err := q.cfg.Blobs.PutPinned(ctx, r)
		if err == nil {
			time.AfterFunc(uploadTTL, func() { q.cfg.Blobs.Unpin(d) })
		}
		return d, size, err
	}
	metered := &meteredReader{quotas: q, ctx: ctx, app: w.App, inner: r}
	if !events.Exempt(ctx) {
		r = metered
	}
	d, size, err := q.cfg.Blobs.PutPinned(ctx, r)
	charged := metered.charged
	if err != nil {
		q.finish(w.App, charged)
		return d, size, err
	}
	q.churned(w.App, charged)
	end := func() {
		q.finish(w.App, charged)
		q.cfg.Blobs.Unpin(d)
	}
	w.OnEnd(func() {
		if ctx.Err() != nil {
			time.AfterFunc(lateCommit, end)
		} else {
			end()
		}
	})
	return d, size, nil
}

// Stream reads a blob. With Put, it implements bucket.Blobs.
func (q *Quotas) Stream(ctx context.Context, d blob.Digest, offset int64) (io.ReadCloser, error) {
	return q.cfg.Blobs.Stream(ctx, d, offset)
}

// churned adds n to the blob bytes that an app has stored recently, and returns the sum.
func (q *Quotas) churned(app string, n uint64) uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	a := q.accountLocked(app)
	if time.Since(a.churnStart) > churnWindow {
		a.churn, a.churnStart = 0, time.Now()
	}
	a.churn += n
	return a.churn
}

// meteredReader reserves quota for the bytes that it returns.
type meteredReader struct {
	quotas  *Quotas
	ctx     context.Context
	app     string
	inner   io.Reader
	charged uint64
}

// Read also slows down an app that overwrites its data faster than a low disk is cleaned.
func (m *meteredReader) Read(p []byte) (int, error) {
	q := m.quotas
	n, err := m.inner.Read(p)
	if n == 0 {
		return 0, err
	}
	if err := q.reserve(m.ctx, m.app, uint64(n)); err != nil {
		return 0, err
	}
	m.charged += uint64(n)
	for q.churned(m.app, 0) > q.Limit(m.app)/2 && q.cfg.Blobs.LowOnSpace() {
		if !backoff.Sleep(m.ctx, churnWindow/10) {
			return 0, m.ctx.Err()
		}
	}
	return n, err
}
