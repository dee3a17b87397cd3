package connector

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
)

// sink returns the Sink of a feed. ctx bounds the events in process.
func (m *Manager) sink(ctx context.Context, f *Feed) Sink {
	return Sink{
		Process: func(w *events.Work) ([]*eventspb.Settle, error) { return m.cfg.Process(ctx, w) },
		Policy:  func() Policy { return m.policy(f) },
		Checkpoint: func(ctx context.Context) (Checkpoint, error) {
			item, err := m.cfg.Store.Get(ctx, f.StoredName(), f.Group)
			return Checkpoint{item.GetValue(), item.GetRevision()}, err
		},
		Commit: func(ctx context.Context, c Checkpoint, messages ...*eventspb.Message) (uint64, error) {
			return m.commit(ctx, f, c, messages)
		},
		Bury: func(ctx context.Context, dead *eventspb.Message, s *eventspb.Settle) error {
			return m.bury(ctx, f, dead, s)
		},
		Report:   func(part string, err error) { m.report(f, part, err) },
		Incident: func(ctx context.Context, err error) error { return m.incident(ctx, f, err) },
	}
}

func (m *Manager) policy(f *Feed) Policy {
	all := m.cfg.Policy(f.StoredName())
	p := Policy{
		Serve: all.Serve, Exclusive: all.Exclusive, Batch: all.Batch, MaxInFlight: all.MaxInFlight, Attempts: all.Attempts,
		Window: all.Window, Lease: all.Lease, Nodes: max(m.cfg.View().MemberCount(), 1), Slots: -1,
	}
	if all.Slots != nil {
		p.Slots = max(all.Slots(string(m.cfg.Self())), 0)
	}
	return p
}

// commit implements [Sink.Commit]. The checkpoint is an item in the feed's keyspace. It has no timeout,
// because the blob store and the broker give up if they make no progress.
func (m *Manager) commit(ctx context.Context, f *Feed, c Checkpoint, messages []*eventspb.Message) (uint64, error) {
	view := m.cfg.View()
	if engine := m.engineOf(view, f); len(messages) > 0 && (engine == nil || !engine.Copies) {
		return 0, fmt.Errorf("copying events is %w for %s", ErrRefused, f.Name)
	} else if len(c.Value) > MaxCheckpoint {
		return 0, fmt.Errorf("a checkpoint of %d bytes is %w", len(c.Value), ErrRefused)
	} else if len(messages) == 0 {
		if !slices.ContainsFunc(m.feeds(view, f.App), func(now *Feed) bool { return now.Group == f.Group }) {
			return 0, errdefs.New(errdefs.ErrNotFound, f.Name+" is deleted") // its checkpoint would stay behind
		}
		ctx = events.WithoutQuota(ctx)
	}
	ctx, write := events.BeginWrite(ctx, f.App)
	defer write.End()
	txn := &eventspb.Txn{
		Conditions: []*eventspb.Condition{{Keyspace: f.StoredName(), Key: f.Group, Test: &eventspb.Condition_Revision{Revision: c.Revision}}},
		Puts:       []*eventspb.Put{{Keyspace: f.StoredName(), Key: f.Group, Value: c.Value}},
	}
	for _, one := range messages {
		if len(one.GetBody()) > events.MaxInlineBody {
			digest, size, err := m.cfg.Blobs.Put(ctx, bytes.NewReader(one.GetBody()))
			if err != nil {
				return 0, fmt.Errorf("store a large event: %w", err)
			}
			one.Body = nil
			one.Blob = digest
			one.BlobBytes = size
		}
		txn.Appends = append(txn.Appends, &eventspb.Append{Stream: f.StoredName(), Message: events.Encode(one)})
	}
	outcome, err := m.cfg.Store.Commit(ctx, txn)
	if _, lost := errors.AsType[*events.ConditionError](err); lost {
		return 0, errdefs.New(errdefs.ErrConflict, "another node has moved the position")
	}
	return outcome.GetRevision(), err
}

// bury implements [Sink.Bury].
func (m *Manager) bury(ctx context.Context, f *Feed, dead *eventspb.Message, s *eventspb.Settle) error {
	ctx, write := events.BeginWrite(ctx, f.App)
	defer write.End()
	letter, err := dispatch.DeadLetter(ctx, m.cfg.Blobs, dead, s)
	if err == nil {
		_, err = m.cfg.Store.Commit(ctx, &eventspb.Txn{Appends: []*eventspb.Append{letter}})
	}
	return err
}
