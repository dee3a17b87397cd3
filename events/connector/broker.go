package connector

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
)

// Producer is a Client whose server can back a queue or a stream.
type Producer interface {
	// Append returns once the server has stored the messages, which hold their payloads. It has stored
	// none after an error that is [Declined] or events.ErrInvalid, and may have stored some after any
	// other. txn has only appends, which are parallel to messages.
	// Its Dedup is the same if a client repeats the request.
	Append(ctx context.Context, f *Feed, txn *eventspb.Txn, messages []*eventspb.Message) ([]*eventspb.Receipt, error)
}

// Receiver is a Producer whose queues clients can poll. Its leases have a Token, with which
// any node can settle them. Lease returns at most one Work.
type Receiver interface {
	Lease(ctx context.Context, f *Feed, req *eventspb.LeaseRequest, sink Sink) ([]*events.Work, error)
	Extend(ctx context.Context, f *Feed, lease *eventspb.Lease, timeout time.Duration) error
	Settle(ctx context.Context, f *Feed, s *eventspb.Settle, sink Sink) error
}

// Builtin is the event system within the cluster.
type Builtin interface {
	events.Log
	events.Store
	events.Inspector
}

// Broker is a Builtin that sends the operations on backed queues and streams to their
// engines. A transaction's messages go there first, so it may publish them and still fail.
type Broker struct {
	Builtin
	Manager *Manager
}

// backing returns the feed of a backed queue or stream, or nil.
func (b Broker) backing(name string) *Feed {
	if !strings.HasPrefix(name, "queue/") && !strings.HasPrefix(name, "stream/") {
		return nil
	}
	view := b.Manager.cfg.View()
	kind, app, rest, _ := events.Split(name) // the broker refuses a bad name
	if s := view.Source(state.SourceKey{Kind: state.SourceKind(kind), App: state.AppName(app), Name: rest}); s.GetConnection() != "" && events.SourceName(s) == name {
		return sourceFeed(view, s)
	}
	return nil
}

// consumesRemotely reports whether a queue is that of a trigger whose backlog is on a server.
func (b Broker) consumesRemotely(queue string) bool {
	_, app, _, err := events.Split(queue)
	return err == nil && slices.ContainsFunc(b.Manager.feeds(b.Manager.cfg.View(), app), func(f *Feed) bool { return f.StoredName() == queue })
}

// with calls do with a feed's client, whose engine may lack the operation.
func with[T any](ctx context.Context, b Broker, f *Feed, operation string, do func(T) error) error {
	err := b.Manager.use(ctx, f.App, f.Connection, func(c Client) error { return do(c.(T)) })
	if errors.Is(err, errUnable) {
		return unable(f, operation)
	}
	return err
}

func unable(f *Feed, operation string) error {
	return fmt.Errorf("%w: %s is backed by connection %s, which cannot %s", ErrRefused, f.Name, f.Connection, operation)
}

// Append implements [events.Log].
func (b Broker) Append(ctx context.Context, appends ...*eventspb.Append) ([]*eventspb.Receipt, error) {
	if !slices.ContainsFunc(appends, b.backed) {
		return b.Builtin.Append(ctx, appends...)
	}
	outcome, err := b.Commit(ctx, &eventspb.Txn{Appends: appends})
	return outcome.GetReceipts(), err
}

func (b Broker) backed(a *eventspb.Append) bool {
	return a.GetDeadReason() == "" && b.backing(a.GetQueue()+a.GetStream()) != nil
}

// Commit implements [events.Store].
func (b Broker) Commit(ctx context.Context, txn *eventspb.Txn) (*eventspb.Outcome, error) {
	for _, p := range txn.GetPurges() {
		whole := !p.GetDead() && len(p.GetSeqs()) == 0
		if whole && (b.backing(p.GetQueue()) != nil || b.consumesRemotely(p.GetQueue())) {
			return nil, fmt.Errorf("%w: purge %s on the server of its connection", ErrRefused, p.GetQueue())
		}
	}
	for _, s := range txn.GetSubscribes() {
		if s.GetReplay() && b.backing(s.GetStream()) != nil {
			return nil, fmt.Errorf("replay is %w for %s, which has a connection; create a trigger with --set start=all", ErrRefused, s.GetStream())
		}
	}
	if !slices.ContainsFunc(txn.GetAppends(), b.backed) {
		return b.Builtin.Commit(ctx, txn)
	}
	appends := txn.GetAppends()
	rest := proto.CloneOf(txn)
	rest.Appends = nil
	rest.Dedup = "" // the built-in store would remember only some receipts
	receipts := make([]*eventspb.Receipt, len(appends))
	byName := map[string][]int{}
	var local []int
	for i, a := range appends {
		if name := a.GetQueue() + a.GetStream(); b.backed(a) {
			byName[name] = append(byName[name], i)
		} else {
			local = append(local, i)
			rest.Appends = append(rest.Appends, a)
		}
	}
	for name, indexes := range byName {
		some := &eventspb.Txn{Dedup: txn.GetDedup()}
		for _, i := range indexes {
			some.Appends = append(some.Appends, proto.CloneOf(appends[i]))
		}
		events.AddCause(ctx, some)
		stored, err := b.publish(ctx, b.backing(name), some)
		if err != nil {
			return nil, err
		}
		for k, i := range indexes {
			receipts[i] = stored[k]
		}
	}
	outcome := new(eventspb.Outcome)
	if proto.Size(rest) > 0 {
		var err error
		if outcome, err = b.Builtin.Commit(ctx, rest); err != nil {
			return nil, err
		}
		for k, i := range local {
			receipts[i] = outcome.GetReceipts()[k]
		}
	}
	outcome.Receipts = receipts
	return outcome, nil
}

// publish sends messages to an engine, with the payloads that are in the blob store.
func (b Broker) publish(ctx context.Context, f *Feed, txn *eventspb.Txn) (receipts []*eventspb.Receipt, err error) {
	if f == nil {
		return nil, fmt.Errorf("%w: the source has just changed", errdefs.ErrOverloaded)
	}
	messages := make([]*eventspb.Message, len(txn.GetAppends()))
	for i, a := range txn.GetAppends() {
		m := new(eventspb.Message)
		if err := proto.Unmarshal(a.GetMessage(), m); err != nil {
			return nil, fmt.Errorf("%w: %w", events.ErrInvalid, err)
		}
		if m.GetGroup() != "" || m.GetPriority() != eventspb.Priority_PRIORITY_NORMAL || a.GetReplace() != nil {
			return nil, unable(f, "keep a message's group or priority, or replace a message")
		}
		messages[i] = m
		if m.GetBlob() != "" {
			r, err := b.Manager.cfg.Blobs.Open(ctx, m.GetBlob())
			if err != nil {
				return nil, err
			}
			m.Body, err = io.ReadAll(r)
			if err := errors.Join(err, r.Close()); err != nil {
				return nil, fmt.Errorf("read the payload of %s: %w", m.GetId(), err)
			}
			m.Blob = ""
			m.BlobBytes = 0
		}
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	err = with(ctx, b, f, "store messages", func(p Producer) (err error) {
		receipts, err = p.Append(ctx, f, txn, messages)
		return err
	})
	if errors.Is(err, errdefs.ErrConflict) { // it is paused, or see Declined
		err = fmt.Errorf("connection %s stored nothing: %w", f.Connection, err)
	} else if err != nil && !errors.Is(err, events.ErrInvalid) {
		err = fmt.Errorf("publish to connection %s: %w: %w", f.Connection, errdefs.ErrOutcomeUnknown, err)
	}
	return receipts, err
}

// Read implements [events.Log].
func (b Broker) Read(ctx context.Context, req *eventspb.ReadRequest) (*eventspb.ReadResponse, error) {
	if f := b.backing(req.GetStream()); f != nil {
		return nil, unable(f, "be read by position; use a trigger, or the engine's own client")
	}
	return b.Builtin.Read(ctx, req)
}

// Lease implements [events.Log]. A backed queue's redriven dead letters come first, from the
// built-in queue.
func (b Broker) Lease(ctx context.Context, req *eventspb.LeaseRequest) (works []*events.Work, err error) {
	f := b.backing(req.GetQueue())
	if f == nil {
		return b.Builtin.Lease(ctx, req)
	}
	now := proto.CloneOf(req)
	now.WaitMs = 0
	if works, err = b.Builtin.Lease(ctx, now); len(works) > 0 {
		return works, err
	}
	err = with(ctx, b, f, "be polled", func(r Receiver) (err error) {
		works, err = r.Lease(ctx, f, req, b.Manager.sink(ctx, f))
		return err
	})
	return works, err
}

// remote returns the feed whose engine has granted a lease, or nil.
func (b Broker) remote(lease *eventspb.Lease) *Feed {
	if lease.GetToken() == "" {
		return nil
	}
	return b.backing(lease.GetQueue())
}

// Extend implements [events.Log].
func (b Broker) Extend(ctx context.Context, lease *eventspb.Lease, timeout time.Duration) error {
	if f := b.remote(lease); f != nil {
		return with(ctx, b, f, "be polled", func(r Receiver) error { return r.Extend(ctx, f, lease, timeout) })
	}
	return b.Builtin.Extend(ctx, lease, timeout)
}

// Settle implements [events.Log], except that it may settle only some leases of a backed queue.
func (b Broker) Settle(ctx context.Context, settles ...*eventspb.Settle) error {
	var local []*eventspb.Settle
	for _, s := range settles {
		f := b.remote(s.GetLease())
		if f == nil {
			local = append(local, s)
		} else if err := with(ctx, b, f, "be polled", func(r Receiver) error { return r.Settle(ctx, f, s, b.Manager.sink(ctx, f)) }); err != nil {
			return err
		}
	}
	if len(local) == 0 {
		return nil
	}
	return b.Builtin.Settle(ctx, local...)
}

// Inspect implements [events.Inspector]. It counts a feed's lag among its queue's ready messages.
func (b Broker) Inspect(ctx context.Context, prefix string) (*eventspb.InspectResponse, error) {
	found, err := b.Builtin.Inspect(ctx, prefix)
	kind, app, _, _ := events.Split(prefix)
	if err != nil || kind != events.KindQueue && kind != events.KindTrigger {
		return found, err
	}
	for _, s := range b.Manager.serverStatuses(ctx, app) {
		for _, f := range s.Feeds {
			if !strings.HasPrefix(f.StoredName(), prefix) {
				continue
			}
			i, known := slices.BinarySearchFunc(found.Queues, f.StoredName(), func(q *eventspb.QueueInfo, name string) int { return strings.Compare(q.GetQueue(), name) })
			if !known {
				found.Queues = slices.Insert(found.Queues, i, &eventspb.QueueInfo{Queue: f.StoredName()})
			}
			found.Queues[i].Ready += f.Lag
		}
	}
	return found, nil
}
