// Package quota limits the bytes that each app stores: code, objects, messages, results, stream
// records and table items. Replicas are not counted. The apps under a pattern such as "pr-*"
// share one account.
//
// The node that accepts a write checks it against the app's last measured usage plus its
// own writes since then, including uploads in progress. It measures again before it
// refuses, so a delete makes room at once. Concurrent writes through several nodes can
// overshoot the quota by what they have in flight.
//
// Upkeep is a write that keeps stored data usable, and so may exceed the quota. A budget is how much an app may spend
// in a month.
package quota

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"math"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/errdefs"
)

const (
	// maxAge is how long a measurement is used.
	maxAge = time.Second
	// measureParts makes a node measure again after writing this fraction of a quota.
	measureParts = 16
	// lateCommit is how long the transaction of a canceled write may still be applied.
	lateCommit = 30 * time.Second
	// refusalInterval is the least time between measurements for writes that do not fit.
	refusalInterval = 100 * time.Millisecond
	// maxUploads limits an app's unfinished multipart uploads that have parts. Each has a
	// keyspace, which every measurement reads.
	maxUploads = 2000
	// churnWindow is about how long deleted blobs stay on a low disk.
	churnWindow = 10 * time.Second
	// freeChurn is the churn up to which an app is never slowed down.
	freeChurn = 1 << 20
	// minOverdraft is the usage up to which running work is never stopped, however small its quota.
	minOverdraft = 64 << 20
	// maxAccounts is the number of accounts at which a node forgets the idle ones.
	maxAccounts = 10_000
)

// Broker is the part of the event broker that Quotas uses.
type Broker interface {
	events.Store
	Inspect(ctx context.Context, prefix string) (*eventspb.InspectResponse, error)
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
	// Measuring code takes memory, so deploys take turns. Images take longer, and have their own line.
	zipTurn, layerTurn chan struct{}

	mu       sync.Mutex // guards the map and its accounts
	accounts map[string]*account
}

// account estimates an app's usage as stored + (finished - counted) + pending.
type account struct {
	stored   uint64    // the last measurement
	results  uint64    // the part of it that the results of calls take
	measured time.Time // when it began
	finished uint64    // all bytes of this node's finished writes
	counted  uint64    // the value of finished when the measurement began
	pending  uint64    // bytes of writes in progress
	scratch  uint64    // bytes of scratch disks, which are limited separately

	measuring *measurement    // nil if none is in progress
	waiting   int             // writes that wait for a measurement
	uploads   map[string]bool // the keyspaces of parts

	readers map[blob.Digest]int
	reading uint64 // the size of the blobs in readers

	churn     float64 // blob bytes stored recently, which decay over churnWindow
	churnTime time.Time
}

// New returns Quotas and registers its metric.
func New(cfg Config) (*Quotas, error) {
	q := &Quotas{cfg: cfg, accounts: map[string]*account{}, refused: prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "covey_quota_refused_total", Help: "Writes refused because they would exceed the app's storage quota.",
	}, []string{"app"})}
	q.zipTurn = make(chan struct{}, 1)
	q.layerTurn = make(chan struct{}, 1)
	return q, cfg.Registerer.Register(q.refused)
}

func (q *Quotas) accountLocked(app string) *account {
	if q.accounts[app] == nil {
		if len(q.accounts) >= maxAccounts {
			maps.DeleteFunc(q.accounts, func(_ string, a *account) bool { return a.idle() })
		}
		q.accounts[app] = &account{uploads: map[string]bool{}, readers: map[blob.Digest]int{}}
	}
	return q.accounts[app]
}

// idle reports whether a new measurement could replace the account.
func (a *account) idle() bool {
	inUse := a.pending+a.scratch > 0 || len(a.readers) > 0
	return !inUse && a.measuring == nil && a.waiting == 0
}

// used includes deleted objects while they are being read, because they stay on disk.
func (a *account) used() uint64 { return max(a.stored+a.finished-a.counted, a.reading) + a.pending }

// check returns [events.ErrQuota] if a write of n bytes does not fit.
func (a *account) check(app, keyspace string, n, limit, extra uint64) error {
	if used := a.used(); used+n-min(used+n, extra) > limit {
		cause := events.ErrQuota
		if used/2 > limit && used > minOverdraft {
			cause = events.ErrOverdrawn
		}
		return fmt.Errorf("%w: app %s uses %d of %d bytes and needs %d more; %sdelete data, shorten the retention that `covey status` names, or run `covey app limits '%[2]s' --max-storage SIZE`",
			cause, app, used, limit, n, ResultRemedy(app, a.results, used))
	}
	if len(a.uploads) >= maxUploads && events.HoldsParts(keyspace) && !a.uploads[keyspace] {
		return fmt.Errorf("%w: app %s has reached the limit of %d unfinished multipart uploads; complete or abort some", events.ErrQuota, app, maxUploads)
	}
	return nil
}

// reserve adds n pending bytes to an account's usage, or returns [events.ErrQuota]. The
// keyspace is optional.
func (q *Quotas) reserve(ctx context.Context, app, keyspace string, n uint64) error {
	var extra uint64
	if events.IsUpkeep(ctx) {
		limit := q.Limit(app)
		extra = max(limit, minOverdraft-min(limit, minOverdraft))
	}
	return q.reserveBeyond(ctx, app, keyspace, n, extra)
}

// reserveBeyond is like reserve, but allows extra bytes beyond the quota.
func (q *Quotas) reserveBeyond(ctx context.Context, app, keyspace string, n, extra uint64) error {
	limit := q.Limit(app)
	arrived := time.Now()
	q.mu.Lock()
	defer q.mu.Unlock()
	a := q.accountLocked(app)
	for a.measured.Before(arrived) {
		var delay time.Duration
		if a.check(app, keyspace, n, limit, extra) != nil {
			delay = refusalInterval - time.Since(a.measured)
		} else if arrived.Sub(a.measured) <= maxAge && a.finished-a.counted <= limit/measureParts {
			break
		}
		if err := q.measureLocked(ctx, app, delay); err != nil {
			return err
		}
	}
	if err := a.check(app, keyspace, n, limit, extra); err != nil {
		q.refused.WithLabelValues(app).Inc()
		return err
	}
	if events.HoldsParts(keyspace) {
		a.uploads[keyspace] = true
	}
	a.pending += n
	return nil
}

// measureLocked updates an account after a delay, or waits for the measurement in
// progress. It releases q.mu meanwhile.
func (q *Quotas) measureLocked(ctx context.Context, app string, delay time.Duration) error {
	a := q.accounts[app]
	m := q.beginMeasureLocked(ctx, app, delay)
	a.waiting++
	defer func() { a.waiting-- }()
	q.mu.Unlock()
	defer q.mu.Lock()
	select {
	case <-m.done:
		return m.err
	case <-ctx.Done():
		return fmt.Errorf("%w: measure the storage of app %s: %w", events.ErrUnavailable, app, ctx.Err())
	}
}

// beginMeasureLocked returns the measurement in progress, or begins one after a delay.
func (q *Quotas) beginMeasureLocked(ctx context.Context, app string, delay time.Duration) *measurement {
	a := q.accounts[app]
	if a.measuring == nil {
		a.measuring = &measurement{done: make(chan struct{})}
		time.AfterFunc(delay, func() { q.measure(context.WithoutCancel(ctx), app, a) })
	}
	return a.measuring
}

// measurement is shared by the writes that wait for it, so they also fail together.
type measurement struct {
	done chan struct{}
	err  error
}

// measure completes a.measuring.
func (q *Quotas) measure(ctx context.Context, app string, a *account) {
	ctx, cancel := context.WithTimeout(ctx, lateCommit)
	defer cancel()
	q.mu.Lock()
	begun := time.Now()
	counted := a.finished
	q.mu.Unlock()
	sizes, err := q.sizes(ctx, app)
	usage := q.usageOf(app, sizes)
	uploads := map[string]bool{}
	for name := range sizes {
		if events.HoldsParts(name) {
			uploads[name] = true
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if err == nil {
		a.stored = usage.UsedBytes
		a.results = usage.ResultBytes
		a.measured = begun
		a.counted = counted
		a.uploads = uploads
	}
	a.measuring.err = err
	close(a.measuring.done)
	a.measuring = nil
}

// finish ends a reservation. The next measurement shows whether the write succeeded.
func (q *Quotas) finish(app string, n uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	a := q.accountLocked(app)
	a.pending = a.pending - n
	a.finished = a.finished + n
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
	app = q.accountOf(app)
	if err := q.reserve(ctx, app, name, size); err != nil {
		return nil, err
	}
	return func() { q.finish(app, size) }, nil
}

// Room implements [events.Room]. Accepted work may exceed the quota by half. Otherwise senders could
// take all the room, and the backlog would never drain.
func (q *Quotas) Room(ctx context.Context, app string, bytes uint64) (done func(), err error) {
	app = q.accountOf(app)
	if err := q.reserveBeyond(ctx, app, "", bytes, q.Limit(app)/2); err != nil {
		return nil, err
	}
	return func() { q.finish(app, bytes) }, nil
}

// Fits returns an error unless an app has room for a payload now. It wraps errdefs.ErrTooLarge if
// deleting data would not help, and otherwise [events.ErrQuota]. It reserves nothing.
func (q *Quotas) Fits(ctx context.Context, app string, bytes uint64) error {
	app = q.accountOf(app)
	if u := q.usageOf(app, nil); bytes > u.QuotaBytes-min(u.QuotaBytes, u.CodeBytes) {
		return errdefs.New(errdefs.ErrTooLarge, fmt.Sprintf("the payload has %d bytes, but app %s may store %d, of which its code takes %d; run `covey app limits '%[2]s' --max-storage SIZE`",
			bytes, app, u.QuotaBytes, u.CodeBytes))
	}
	if err := q.reserve(ctx, app, "", bytes); err != nil {
		return err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.accountLocked(app).pending -= bytes
	return nil
}

// Account implements broker.AccountFunc, with the limit of Room. It answers from the last
// measurement, and renews that in the background.
func (q *Quotas) Account(app string) (account string, full bool) {
	used, limit := q.Estimate(app)
	return q.accountOf(app), used/3*2 > limit
}

// Put stores a blob for the [events.Write] in ctx, and charges its bytes as they arrive.
func (q *Quotas) Put(ctx context.Context, r io.Reader) (blob.Digest, int64, error) {
	w := events.WriteOf(ctx)
	if w == nil { // the end is unknown
		d, size, err := q.cfg.Blobs.PutPinned(ctx, r)
		if err == nil {
			time.AfterFunc(unownedTTL, func() { q.cfg.Blobs.Unpin(d) })
		}
		return d, size, err
	}
	metered := &meteredReader{quotas: q, ctx: ctx, app: q.accountOf(w.App), inner: r}
	if !events.Exempt(ctx) {
		r = metered
	}
	d, size, err := q.cfg.Blobs.PutPinned(ctx, r)
	charged := metered.charged
	if err != nil {
		q.finish(metered.app, charged)
		return d, size, err
	}
	end := func() {
		q.finish(metered.app, charged)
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

// Stream reads a blob. With Put and Pin, it implements bucket.Blobs.
func (q *Quotas) Stream(ctx context.Context, d blob.Digest, offset int64) (io.ReadCloser, error) {
	return q.cfg.Blobs.Stream(ctx, d, offset)
}

// Pin protects the pieces of an object while an app reads it.
func (q *Quotas) Pin(app string, pieces []*eventspb.Piece) (unpin func()) {
	app = q.accountOf(app)
	count := func(delta int, apply func(blob.Digest)) {
		for _, piece := range pieces {
			d := blob.Digest(piece.GetDigest())
			apply(d)
			q.mu.Lock()
			a := q.accountLocked(app)
			if a.readers[d] == 0 {
				a.reading += uint64(piece.GetBytes())
			}
			a.readers[d] += delta
			if a.readers[d] == 0 {
				a.reading -= uint64(piece.GetBytes())
				delete(a.readers, d)
			}
			q.mu.Unlock()
		}
	}
	count(1, q.cfg.Blobs.Pin)
	return func() { count(-1, q.cfg.Blobs.Unpin) }
}

// admitChurn reports whether an app may store n more blob bytes now. Overwritten blobs
// leave the quota at once but the disk only later, so an app's recent writes may take only
// as much space as they leave to others. On a full disk the write proceeds, and fails.
func (q *Quotas) admitChurn(app string, n int) bool {
	spare := q.cfg.Blobs.Spare()
	q.mu.Lock()
	defer q.mu.Unlock()
	a := q.accountLocked(app)
	now := time.Now()
	a.churn = a.churn * math.Exp(-now.Sub(a.churnTime).Seconds()/churnWindow.Seconds())
	a.churnTime = now
	if spare > 0 && a.churn > float64(max(spare, freeChurn)) {
		return false
	}
	a.churn += float64(n)
	return true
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
	if err := q.reserve(m.ctx, m.app, "", uint64(n)); err != nil {
		return 0, err
	}
	m.charged += uint64(n)
	for !q.admitChurn(m.app, n) {
		if !backoff.Sleep(m.ctx, churnWindow/100) {
			return 0, m.ctx.Err()
		}
	}
	return n, err
}
