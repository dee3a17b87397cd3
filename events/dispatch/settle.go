package dispatch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/backoff"
)

// stopGrace is how long a stopping node keeps trying to settle. After that, its leases
// simply expire.
const stopGrace = 3 * time.Second

// withGrace returns a context that ends stopGrace after ctx does.
func withGrace(ctx context.Context) (_ context.Context, release func()) {
	writing, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(stopGrace, cancel) })
	return writing, func() {
		stop()
		cancel()
	}
}

// finish settles a batch that has run. A node that stops still stores the results, or finished calls would run again.
// Each batch has its own grace, because a call may take longer than that to stop.
func (b *batch) finish(ctx context.Context) {
	ctx, release := withGrace(ctx)
	defer release()
	// The write must end before its context, or the quota would take it for one that may still commit.
	ctx, write := events.BeginWrite(blob.Patient(ctx), b.rule.App)
	defer write.End()
	b.d.settleInGroup(ctx, b.holding, b.queue, b.settlements(ctx), b.tasks[0].GetUnhurried())
}

// settle settles a batch in one transaction. If that is refused, it settles each
// message separately. It reports whether all were settled.
func (d *Dispatcher) settle(ctx context.Context, queue string, all []settlement) bool {
	if len(all) == 0 {
		return true
	}
	err := d.commit(ctx, all)
	if len(all) > 1 && (errors.Is(err, events.ErrLeaseLost) || isRefusal(err)) {
		waiting := keySet{}
		for _, one := range all {
			if waiting[one.key] { // it must run again after the earlier one
				one = settlement{revoked: one.revoked, settle: &eventspb.Settle{Lease: one.settle.GetLease(), Verdict: eventspb.Verdict_VERDICT_RELEASE}}
			}
			if !d.settle(ctx, queue, []settlement{one}) {
				waiting.add(one.key)
			}
		}
		return len(waiting) == 0
	}
	switch {
	case err == nil:
		var counts verdictCounts
		for i, c := range all {
			counts[c.settle.GetVerdict()]++
			own := c.settle.GetLease().GetQueue() // the tasks of a function share commits
			if i+1 == len(all) || all[i+1].settle.GetLease().GetQueue() != own {
				d.metrics.countSettled(cmp.Or(own, queue), &counts)
				counts = verdictCounts{}
			}
		}
	case errors.Is(err, events.ErrLeaseLost):
		d.metrics.lost.WithLabelValues(events.Plain(queue)).Inc()
	case isRefusal(err) && final(all[0].settle) && len(all[0].appends)+len(all[0].puts) > 0:
		// The follow-up writes will never be accepted, so dead-letter the message
		// without them.
		d.log.Error().Err(err).Str("queue", queue).Msg("the broker refused an event's result or destination record")
		return d.settle(ctx, queue, []settlement{{settle: refusedFollowUp(all[0].settle, err), revoked: all[0].revoked}})
	default:
		d.log.Warn().Err(err).Str("queue", queue).Int("messages", len(all)).Msg("events could not be settled")
	}
	return err == nil
}

// isRefusal reports whether the broker will never accept a transaction's writes.
func isRefusal(err error) bool {
	return errors.Is(err, events.ErrInvalid) || errors.Is(err, events.ErrDeleted) || errors.Is(err, events.ErrUploadLost)
}

func refusedFollowUp(s *eventspb.Settle, err error) *eventspb.Settle {
	return &eventspb.Settle{Lease: s.GetLease(), Verdict: eventspb.Verdict_VERDICT_DEAD, Reason: "its result or destination record was refused: " + err.Error()}
}

// commit retries while the leases may still be valid, because giving up would repeat
// finished work.
func (d *Dispatcher) commit(ctx context.Context, all []settlement) error {
	txn := &eventspb.Txn{}
	for _, c := range all {
		if c.settle != nil { // see Process
			txn.Settles = append(txn.Settles, c.settle)
		}
		txn.Appends = append(txn.Appends, c.appends...)
		txn.Puts = append(txn.Puts, c.puts...)
		txn.Conditions = append(txn.Conditions, c.conditions...)
		if c.cause != nil { // only an asynchronous call has one, and it is alone in its batch
			txn.Cause = c.cause
		}
	}
	for n := uint32(1); ; n++ {
		err := d.apply(ctx, txn, all)
		switch {
		case err == nil, isRefusal(err):
			return err
		case errors.Is(err, events.ErrLeaseLost):
			if n > 1 && len(all) == 1 {
				// An earlier attempt probably succeeded and its response was lost.
				return nil
			}
			return err
		case allLost(all):
			return err
		}
		if !backoff.Sleep(ctx, brokerBackoff(n)) {
			return err
		}
	}
}

// apply commits txn once. That may take long on a slow link, so it gives up only if the leases are lost.
func (d *Dispatcher) apply(ctx context.Context, txn *eventspb.Txn, all []settlement) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer time.AfterFunc(events.MaxWait, func() { // ends with ctx
		for !allLost(all) && backoff.Sleep(ctx, time.Second) {
		}
		cancel()
	}).Stop()
	if len(txn.GetAppends())+len(txn.GetPuts()) == 0 {
		return d.cfg.Log.Settle(ctx, txn.GetSettles()...)
	}
	_, err := d.cfg.Store.Commit(ctx, txn)
	if errors.As(err, new(*events.ConditionError)) {
		return fmt.Errorf("store the output in its bucket: %w", events.ErrDeleted)
	}
	return err
}

// allLost reports whether every lease is known to be lost.
func allLost(all []settlement) bool {
	for _, c := range all {
		if o, ended := revokedOutcome(c.revoked); !ended || o.kind != leaseLost {
			return false
		}
	}
	return true
}
