package durable

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/durable/durablepb"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
)

// letterPrefix begins the ID of a failed execution's dead letter in its run queue.
const letterPrefix = "failed/"

// letterID differs for each failure of an execution.
func letterID(h *durablepb.Execution) string {
	return fmt.Sprintf("%s%s/%d", letterPrefix, h.Id, h.Generation)
}

func isLetter(m *eventspb.Message) bool { return strings.HasPrefix(m.GetId(), letterPrefix) }

// deadLetter returns the append that reports a failed execution.
func (c *change) deadLetter() *eventspb.Append {
	h := c.head
	m := &eventspb.Message{
		Id: letterID(h), TimeUnixMs: c.now, ContentType: "application/json",
		Body: fmt.Appendf(nil, `{"execution":%q,"version":%d}`, h.Name, h.Version),
	}
	reason := clip(cmp.Or(c.failure.String(), "the execution has failed"), maxReason)
	return &eventspb.Append{Queue: RefOf(h).name(events.KindRun), Message: events.Encode(m), DeadReason: reason}
}

// withdraw returns the purge of an execution's dead letter, if it has one.
func (e *Engine) withdraw(ctx context.Context, h *durablepb.Execution) (purges []*eventspb.Purge, _ error) {
	if !hasFailed(h.Status) {
		return nil, nil
	}
	found, err := e.cfg.Broker.Browse(ctx, &eventspb.BrowseRequest{Prefix: RefOf(h).name(events.KindRun), Id: letterID(h)})
	for _, m := range found.GetMessages() {
		purges = append(purges, &eventspb.Purge{Queue: m.GetQueue(), Seqs: []uint64{m.GetSeq()}, Dead: true})
	}
	return purges, err
}

// purgeExpired removes a page of a function's oldest dead letters, up to the first whose execution still exists.
func (e *Engine) purgeExpired(ctx context.Context, ref Ref) error {
	purge := &eventspb.Purge{Queue: ref.name(events.KindRun), Dead: true}
	oldest, err := e.cfg.Broker.Browse(ctx, &eventspb.BrowseRequest{Queue: purge.Queue, Dead: true, Max: maxPage})
	for _, m := range oldest.GetMessages() {
		ref.ID = recipient(m.GetMessage())
		if _, _, err = e.head(ctx, ref); !errors.Is(err, ErrNotFound) {
			break
		}
		purge.Seqs = append(purge.Seqs, m.GetSeq())
	}
	if len(purge.Seqs) == 0 {
		return err
	}
	_, err = e.cfg.Broker.Commit(ctx, &eventspb.Txn{Purges: []*eventspb.Purge{purge}})
	return err
}

// redrive repairs the execution of a dead letter that has returned to its queue.
func (w *worker) redrive(ctx context.Context) error {
	view, err := w.cfg.Control.Consistent(ctx)
	if err != nil {
		return err
	}
	lease := w.task.GetLease()
	risk, err := w.RepairRisk(ctx, w.ref, "")
	if err != nil && !errors.Is(err, ErrNotFound) { // the update finds that too
		return err
	}
	blamed, err := w.culpritsOf(ctx, w.ref)
	if orUnknown(err, nil) != nil {
		return err
	}
	_, err = w.update(ctx, w.ref, func(c *change) error {
		c.settle = w.done()
		if w.task.GetMessage().GetId() != letterID(c.head) {
			return nil // it has been resumed meanwhile
		}
		if risk != "" {
			return conflict("a redrive would %s; to confirm that, run `covey execution resume %s/%s %s --yes`", risk, c.head.App, c.head.Function, c.head.Name)
		}
		v, err := successor(view, c.head, "")
		if err != nil {
			return err
		}
		return c.repair(v, blamed, "its dead letter was redriven")
	})
	if errors.Is(err, ErrNotFound) {
		err = conflict("the execution cannot be resumed, because its retention has passed")
	}
	if errors.Is(err, errdefs.ErrConflict) {
		return w.settle(ctx, settlement(lease, eventspb.Verdict_VERDICT_DEAD, 0, err.Error()))
	}
	return err
}

// destinationRecord returns what the trigger of an execution that has just ended sends to its onSuccess or onFailure.
func (e *Engine) destinationRecord(ctx context.Context, c *change) ([]*eventspb.Append, error) {
	h := c.head
	root := c.operations[0]
	if !c.ended() || h.Status == Stopped || h.Queue == "" {
		return nil, nil
	}
	reported := hasFailed(c.before.Status) || hasFailed(c.before.GetTrial().GetStatus())
	if reported && h.Refusal != "" { // a refused repair is no new failure
		return nil, nil
	}
	end := dispatch.Ending{Queue: h.Queue, Execution: h.Name, Version: h.Version, Trace: h.Trace, Depth: uint8(h.Depth)}
	if hasFailed(h.Status) {
		end.Failure = functionError(h, c.failure)
	}
	end.Payloads = func() (input, result []byte, err error) {
		if input, err = e.Payload(ctx, root.Input); err != nil && !errors.Is(err, blob.ErrLost) {
			return nil, nil, err
		}
		result, err = e.Payload(ctx, root.Result)
		return input, result, err
	}
	return e.cfg.Report(ctx, end)
}
