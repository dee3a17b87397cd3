package durable

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/durable/durablepb"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/errdefs"
)

const (
	// changesKept is the length of Execution.changes.
	changesKept = 8
	// attrGeneration holds Execution.generation in a message of the run queue.
	attrGeneration = "covey-generation"
)

// update applies a rule to an execution and commits the change. If another node was faster, it
// applies the rule again.
func (e *Engine) update(ctx context.Context, ref Ref, apply rule) (*change, error) {
	ctx, limit := withTimeLimit(events.WithoutQuota(ctx))
	defer limit.release()
	s, err := e.cache.acquire(ctx, ref)
	if err != nil {
		return nil, err
	}
	defer e.cache.release(ref, s)
	var sent *change // a retried commit can conflict with its own first attempt
	for fresh := s.revision == 0; ; fresh = true {
		if fresh {
			resume := limit.pause()
			err := e.refresh(ctx, ref, s)
			resume()
			if err != nil {
				return nil, err
			}
			if sent != nil && slices.Contains(s.head.Changes, sent.head.Changes[0]) {
				e.observe(sent)
				return sent, nil
			}
		}
		c, err := e.decide(ctx, s.snapshot, apply)
		if err != nil || c.changesNothing(s.head) {
			if !fresh {
				continue // the cached snapshot may be stale, and without a commit no condition checks it
			}
			if err == nil && c.settle != nil {
				err = e.settle(ctx, c.settle)
			}
			return c, err
		}
		conditions := []*eventspb.Condition{atRevision(ref.keyspace(), headPrefix+ref.ID, s.revision)}
		if c.head.Trial != nil && !slices.Contains(openKeys(s.head), openKey(c.head)) {
			conditions = append(conditions, atRevision(ref.keyspace(), sealKey(c.head.Version), 0))
		}
		revision, err := e.commit(ctx, limit, c, conditions...)
		if refusal, ok := errors.AsType[*events.ConditionError](err); ok && refusal.Index == 1 {
			return nil, conflict("version %d of %s is being deleted", c.head.Version, ref.Function)
		}
		if err == nil {
			s.snapshot = c.snapshot
			s.revision = revision
		}
		sent = c
		if !isConflict(err) {
			return c, err
		}
	}
}

// changesNothing reports whether c has nothing to write, given the stored head.
func (c *change) changesNothing(stored *durablepb.Execution) bool {
	return len(c.entries) == 0 && c.heartbeat == nil && proto.Equal(c.head, stored)
}

// decide applies a rule now, within the app's limits.
func (e *Engine) decide(ctx context.Context, before snapshot, apply rule) (*change, error) {
	now, err := e.now(ctx)
	if err != nil {
		return nil, err
	}
	return decide(before, now, cmp.Or(e.limits(before.head.App).GetHistoryBytes(), state.DefaultHistoryBytes), apply)
}

func atRevision(keyspace, key string, revision uint64) *eventspb.Condition {
	return &eventspb.Condition{Keyspace: keyspace, Key: key, Test: &eventspb.Condition_Revision{Revision: revision}}
}

func isConflict(err error) bool {
	_, ok := errors.AsType[*events.ConditionError](err)
	return ok
}

// commit writes a change and returns the head's revision. The conditions must fail once it is
// written, because it is sent again while its outcome is unknown.
func (e *Engine) commit(ctx context.Context, limit *timeLimit, c *change, conditions ...*eventspb.Condition) (revision uint64, err error) {
	writing, abandon := context.WithCancel(ctx)
	defer abandon()
	ctx, write := events.BeginWrite(writing, c.head.App)
	defer write.End()
	var records []*eventspb.Append
	var purges []*eventspb.Purge
	if !c.late() {
		if records, err = e.destinationRecord(ctx, c); err != nil {
			return 0, fmt.Errorf("report the end of execution %s: %w", c.head.Name, err)
		}
		if purges, err = e.withdraw(ctx, c.before); err != nil {
			return 0, fmt.Errorf("find the dead letter of execution %s: %w", c.head.Name, err)
		}
	}
	resume := limit.pause()
	blob, err := e.spill(ctx, c)
	resume()
	if err != nil {
		return 0, err
	}
	if err := e.checkSeal(c.head, conditions); err != nil {
		return 0, err
	}
	c.head.Changes = append([]uint32{rand.Uint32()}, c.head.Changes[:min(len(c.head.Changes), changesKept-1)]...)
	txn, err := c.txn(blob)
	if err != nil {
		return 0, fmt.Errorf("encode execution %s: %w", c.head.Name, err)
	}
	txn.Conditions = conditions
	txn.Purges = purges
	txn.Appends = append(txn.Appends, records...)
	retries := backoff.New(10*time.Millisecond, time.Second)
	unknown := false // some attempt may have been applied
	for {
		out, err := e.cfg.Broker.Commit(ctx, txn)
		unknown = unknown || errors.Is(err, errdefs.ErrOutcomeUnknown)
		if err == nil {
			e.observe(c)
			return out.GetRevision(), nil
		}
		if !unknown || isConflict(err) || errors.Is(err, events.ErrLeaseLost) {
			return 0, err
		}
		if !errors.Is(err, errdefs.ErrOutcomeUnknown) || !retries.Wait(ctx) {
			abandon() // keeps the blob for a late commit
			return 0, fmt.Errorf("%w: %w", errdefs.ErrOutcomeUnknown, err)
		}
	}
}

// checkSeal fails the condition on a version's seal, if there is one, once the version is deleted. A slow
// transfer can outlast the seal itself.
func (e *Engine) checkSeal(h *durablepb.Execution, conditions []*eventspb.Condition) error {
	i := slices.IndexFunc(conditions, func(c *eventspb.Condition) bool { return c.GetKey() == sealKey(h.Version) })
	if i >= 0 && e.cfg.Control.View().Version(versionKey(h.App, h.Function, h.Version)) == nil {
		return &events.ConditionError{Index: i}
	}
	return nil
}

// txn returns the transaction of a change, and adds its size to the head. blob is the result of spill.
func (c *change) txn(blob *eventspb.Put) (*eventspb.Txn, error) {
	ref := RefOf(c.head)
	h := c.head
	b := &builder{Txn: &eventspb.Txn{}, keyspace: ref.keyspace(), now: c.now}
	if blob != nil {
		b.Puts = append(b.Puts, blob)
	}
	if len(c.entries) > 0 {
		record := b.put(ref.recordKey(h.Events, h.Entries), b.encode(&durablepb.Record{Entries: c.entries}))
		h.InlineBytes += uint64(len(record.Value))
		h.Bytes += uint64(len(record.Value)) + blob.GetBlobBytes()
	}
	for _, entry := range c.entries {
		if op := entry.Operation; op.GetTarget().GetVersion() != 0 && op.Status == Started && op.Held == "" {
			queue, group := placeCall(h, op.Target)
			// With the key, a call that a repair repeats waits for its earlier run, and is dropped if that has an outcome.
			m := &eventspb.Message{
				Body: b.encode(&durablepb.Operation{Id: op.Id}), Key: h.Id + "/" + op.Id, Group: group, Priority: events.ParsePriority(h.Priority),
			}
			if to := op.Target; to.Execution == "" { // any node can start an execution
				m.Attributes = map[string]string{events.AttrRuns: versionKey(to.App, to.Function, to.Version).String()}
			}
			b.append(ref, events.KindChain, m).Queue = queue
		} else if op.GetHeartbeatMs() != 0 {
			b.Deletes = append(b.Deletes, &eventspb.Delete{Keyspace: b.keyspace, Key: ref.heartbeats() + op.Id})
		}
	}
	if op := c.heartbeat; op != nil {
		b.put(ref.heartbeats()+op.Id, strconv.AppendInt(nil, op.HeartbeatMs, 10))
	}
	if c.enqueue {
		runs := versionKey(h.App, h.Function, h.Version).String()
		b.append(ref, events.KindRun, &eventspb.Message{
			Attributes: map[string]string{attrGeneration: generation(h), events.AttrRuns: runs}, Group: h.Group, Priority: events.ParsePriority(h.Priority),
		})
	}
	if c.settle != nil {
		b.Settles = append(b.Settles, c.settle)
	}
	b.index(c.before, h)
	head := b.put(headPrefix+h.Id, b.encode(h))
	head.Owns = ref.history()
	if h.Parent == nil { // see CountGroups
		head.Group = h.Group
	}
	if c.ended() {
		head.TtlMs = h.RetentionMs
	} else if at := c.timer(); at != 0 {
		head.Timer = &eventspb.Timer{UnixMs: at, Queue: ref.name(events.KindTimer)}
	}
	if c.ended() && !c.late() {
		b.close(c)
	}
	return b.Txn, b.err
}

// builder collects a transaction and the first error.
type builder struct {
	*eventspb.Txn
	keyspace string
	now      int64
	err      error
}

func (b *builder) encode(m proto.Message) []byte {
	data, err := events.EncodeValue(b.Txn, m)
	if b.err == nil {
		b.err = err
	}
	return data
}

func (b *builder) put(key string, value []byte) *eventspb.Put {
	p := &eventspb.Put{Keyspace: b.keyspace, Key: key, Value: value}
	b.Puts = append(b.Puts, p)
	return p
}

// append sends an execution a message. Like a timer's, it has the key of the head as its ID.
func (b *builder) append(to Ref, kind events.Kind, m *eventspb.Message) *eventspb.Append {
	m.Id = headPrefix + to.ID
	m.TimeUnixMs = b.now
	a := &eventspb.Append{Queue: to.name(kind), Message: events.Encode(m)}
	b.Appends = append(b.Appends, a)
	return a
}

// recipient returns the ID of the execution that a message is for.
func recipient(m *eventspb.Message) string {
	_, rest, _ := strings.Cut(m.GetId(), "/")
	id, _, _ := strings.Cut(rest, "/")
	return id
}

// generation returns the value of attrGeneration.
func generation(h *durablepb.Execution) string {
	if h.Generation == 0 {
		return ""
	}
	return fmt.Sprint(h.Generation)
}

// index updates an execution's name and its keys among the open executions.
func (b *builder) index(before, h *durablepb.Execution) {
	old := openKeys(before)
	current := openKeys(h)
	if h.EndMs != 0 {
		b.put(namePrefix+h.Name, []byte(h.Id)).TtlMs = h.RetentionMs
	} else if len(old) == 0 {
		b.put(namePrefix+h.Name, []byte(h.Id))
	}
	for _, key := range current {
		if !slices.Contains(old, key) {
			b.put(key, nil).Keyspace = openKeyspace(h.App)
		}
	}
	for _, key := range old {
		if !slices.Contains(current, key) {
			b.Deletes = append(b.Deletes, &eventspb.Delete{Keyspace: openKeyspace(h.App), Key: key})
		}
	}
}

// close reports an execution's end to its caller, or else its failure as a dead letter.
func (b *builder) close(c *change) {
	if p := c.head.Parent; p != nil {
		// The message carries the outcome, because the execution may be deleted before it arrives.
		outcome := c.outcomeFor(p.Operation)
		b.append(Ref{p.App, p.Function, p.Id}, events.KindChain, &eventspb.Message{Body: b.encode(outcome), Blob: cmp.Or(outcome.Result, outcome.Error).GetBlob()})
	} else if hasFailed(c.head.Status) {
		b.Appends = append(b.Appends, c.deadLetter())
	}
}
