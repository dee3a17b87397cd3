package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/backoff"
)

const (
	// linger is how long events wait for more, so that they share a commit.
	linger = 2 * time.Millisecond
	// watchInterval is how often the copier looks at the catalog. A look that is slow, because there are
	// many tables, is followed by a pause that is watchPause times as long, up to maxWatchInterval.
	watchInterval, maxWatchInterval, watchPause = time.Second, 10 * time.Second, 10
	// sessionAge is how long the copier keeps an ordinary session, which the server's smart shutdown waits for.
	sessionAge = 10 * time.Second
)

// errRestart ends a replication that has to start at another position.
var errRestart = errors.New("restart")

// copier reads one slot.
type copier struct {
	client client
	feed   *connector.Feed
	sink   connector.Sink

	checkpoint        // with the pending events
	revision   uint64 // of the stored checkpoint; it fences earlier leaders
	pending    []*eventspb.Message
	size       int  // of pending
	repack     bool // a pending event has changed the checkpoint's tables

	stream    *stream
	relations map[uint32]*relation
	tx        *record  // begins the open transaction, or is nil
	at        position // of the last event read
	read      lsn      // all transactions before it are durable or pending
	// replaying means that the server has yet to send the transaction of Last again. Until then the
	// copier cannot tell a replay from the log of a restored database, so it confirms nothing.
	replaying bool

	session   session // for the catalog
	connected time.Time
	looked    lsn                  // the last look at the catalog has seen all before it
	harmed    map[uint32]time.Time // since when; see family.harmed
}

// Consume implements connector.Client.
func (c client) Consume(ctx context.Context, f *connector.Feed, sink connector.Sink) error {
	for {
		r := &copier{client: c, feed: f, sink: sink, relations: map[uint32]*relation{}}
		if err := r.run(ctx); !errors.Is(err, errRestart) || !backoff.Sleep(ctx, 100*time.Millisecond) {
			return explain(err)
		}
	}
}

func (r *copier) run(ctx context.Context) error {
	stored, err := r.sink.Checkpoint(ctx)
	if err != nil {
		return err
	}
	if r.checkpoint, err = decodeCheckpoint(stored.Value); err != nil {
		return err
	}
	// Only the latest leader may touch the server.
	r.revision = stored.Revision
	if err := r.commit(ctx); err != nil {
		return err
	}
	if err := r.reconnect(ctx); err != nil {
		return err
	}
	defer func() { r.session.close() }()
	if _, err := r.session.look(ctx, nil); err != nil { // the server would log a refused replication as an error
		return err
	}
	text, err := r.session.charset(ctx)
	if err != nil {
		return err
	}
	return r.client.with(ctx, true, func(s session) error {
		if err := r.prepare(ctx, s); err != nil {
			return err
		}
		return s.replicate(ctx, r.feed.Group, r.Skip, text, func(st *stream) error {
			r.stream = st
			st.confirmed.Store(uint64(r.read))
			return r.copy(ctx)
		})
	})
}

// copy reads the slot until ctx is done or something fails.
func (r *copier) copy(ctx context.Context) (err error) {
	var flush <-chan time.Time
	watch := time.After(watchInterval)
	for err == nil {
		if len(r.pending) == 0 {
			flush = nil
		} else if flush == nil {
			flush = time.After(linger)
		}
		select {
		case <-ctx.Done():
			err = ctx.Err()
		case <-flush:
			err = r.commit(ctx)
		case <-watch:
			began := time.Now()
			err = r.tend(ctx)
			watch = time.After(min(max(watchInterval, watchPause*time.Since(began)), maxWatchInterval))
		case m, ok := <-r.stream.records:
			if !ok {
				return r.stopped(ctx, r.stream.err)
			}
			err = r.receive(ctx, m)
		}
	}
	return err
}

// tend does the periodic work. Changes keep flowing while the server has no connection to spare.
func (r *copier) tend(ctx context.Context) error {
	if uint64(r.read) > r.stream.confirmed.Load() { // changes to other tables must not pile up behind the slot
		if err := r.commit(ctx); err != nil {
			return err
		}
	}
	refused := r.reconnect(ctx)
	if refused == nil {
		if err := r.watch(ctx); err != nil {
			return err
		}
	}
	r.sink.Report("", refused)
	return nil
}

// reconnect makes sure that the copier has a young session.
func (r *copier) reconnect(ctx context.Context) (err error) {
	if time.Since(r.connected) > sessionAge {
		r.session.close()
		if r.session, err = r.client.connect(ctx, false); err == nil {
			r.connected = time.Now()
		}
	}
	return err
}

// stopped handles the end of a replication. If the server can never send the next transaction, it skips that.
func (r *copier) stopped(ctx context.Context, cause error) error {
	server, ok := errors.AsType[*pgconn.PgError](cause)
	switch {
	case !ok:
		return cause
	case server.Code == "42704" && server.Where != "": // the publication did not exist at the time
		if err := r.watch(ctx); err != nil {
			return err
		}
		if r.Published > max(r.Skip, r.read) {
			r.Skip = r.Published
		} else {
			r.Skip = r.looked
		}
	case r.tx != nil && (server.Code == "54000" || server.Code == "XX000" && server.File == "mcxt.c"): // a row or a value of over 1 GiB
		r.Skip = r.tx.lsn + 1
	default:
		return cause
	}
	if err := r.incident(ctx, fmt.Sprintf("the server cannot send its log before %v (%s)", r.Skip, server.Message)); err != nil {
		return err
	}
	if err := r.commit(ctx); err != nil {
		return err
	}
	return errRestart
}

func (r *copier) receive(ctx context.Context, m *record) error {
	reached := m.kind == begin && m.lsn >= r.Last.Commit
	passed := m.kind == keepalive && m.lsn > r.Last.Commit
	if r.replaying && (reached || passed) {
		r.replaying = false
		if m.lsn != r.Last.Commit || m.micros != r.Last.Micros {
			if err := r.rewind(ctx); err != nil {
				return err
			}
			return errRestart
		}
	}
	switch {
	case m.kind == begin:
		r.tx = m
		r.at = position{Commit: m.lsn, Micros: m.micros}
	case m.kind == commit || m.kind == keepalive && r.tx == nil:
		r.tx = nil
		if !r.replaying {
			r.read = max(r.read, m.lsn)
		}
	case m.kind == keepalive:
	case r.tx == nil:
		return errMalformed
	case m.kind == described:
		old := r.relations[m.tables[0]]
		r.relations[m.tables[0]] = m.relation
		m.relation.repeated = old != nil && slices.Equal(old.columns, m.relation.columns)
		if r.tx.lsn >= r.looked {
			return r.watch(ctx)
		}
	default:
		for _, id := range m.tables {
			if err := r.add(ctx, id, m); err != nil {
				return err
			}
		}
	}
	return nil
}

// add makes the events for an operation on a table pending, unless they are already stored. They share
// a position, so that it does not depend on the table's key.
func (r *copier) add(ctx context.Context, id uint32, m *record) error {
	rel := r.relations[id]
	t := cmp.Or(r.tables[id], &table{})
	if rel == nil || m.before != nil && len(m.before) != len(rel.columns) || m.after != nil && len(m.after) != len(rel.columns) {
		return errMalformed
	}
	defer func() { rel.repeated = false }()
	r.at.Event++
	if !r.at.after(r.Last) {
		return nil
	}
	form := t.KeyForm
	eras := len(t.Keys) + len(t.Generated)
	barrier := t.complete(rel, r.tx) || m.kind == emptied
	if t.Files != nil { // the server has looked at the parent's replica identity, but the partition's counts
		m.keyOnly = t.Partial
	}
	t.Emptied = t.Emptied || m.kind == emptied
	keysChanged := form != t.KeyForm || eras != len(t.Keys)+len(t.Generated)
	r.repack = r.repack || barrier || keysChanged
	for i, c := range rel.changes(m) {
		event := c.message(r.at, i)
		event.Barrier = barrier
		r.pending = append(r.pending, event)
		r.size = r.size + max(connector.CommitSize(r.feed, event), len(event.GetBody()))
	}
	r.Last = r.at
	if r.size >= connector.MaxCommit/2 { // the next operation may be two events
		return r.commit(ctx)
	}
	return nil
}

// commit makes the checkpoint and the pending events durable, and then confirms them. After an unknown
// outcome, the next copier finds out from the checkpoint.
func (r *copier) commit(ctx context.Context) (err error) {
	r.Read = max(r.Read, r.read)
	if r.repack {
		r.pack()
	}
	if r.revision, err = r.sink.Commit(ctx, connector.Checkpoint{Value: r.encode(), Revision: r.revision}, r.pending...); err != nil {
		return fmt.Errorf("store changes: %w", err)
	}
	r.pending = nil
	r.size = 0
	r.repack = false
	if r.stream != nil {
		r.stream.confirmed.Store(uint64(r.read))
	}
	return nil
}
