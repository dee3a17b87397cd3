package dispatch

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/plugins"
)

// This file decides which of a batch's messages reach the function.

// admit fetches a message's payload and reports whether to deliver it.
func (b *batch) admit(ctx context.Context, t *events.Task) (outcome, bool) {
	if o, over := revokedOutcome(t.Revoked); over {
		return o, false
	}
	m := t.GetMessage()
	retry := b.retryOf(m)
	refuse := func(condition format.Condition, reason string) (outcome, bool) {
		if last := t.GetLastReason(); last != "" {
			reason += "; last error: " + last
		}
		return outcome{kind: refused, condition: condition, reason: reason}, false
	}
	switch attempt := attemptOf(t.Delivery); {
	case t.GetLost() > 0 && retry.Attempts == 1:
		return refuse(format.RetriesExhausted, "it may have run on a node that was lost, and has only one attempt")
	case t.GetLost() >= MaxLosses:
		return refuse(format.RetriesExhausted, fmt.Sprintf("its node was lost %d times, so it may be what crashes them", t.GetLost()))
	case !retry.allows(attempt-1, t.GetCrashes()):
		return refuse(format.RetriesExhausted, fmt.Sprintf("it was tried %d times", attempt-1))
	case b.kind == events.KindAsync && retry.MaxAge > 0 && b.age(t.Delivery) > retry.MaxAge:
		return refuse(format.EventAgeExceeded, fmt.Sprintf("it is older than %v", retry.MaxAge))
	case b.kind != events.KindSend && depthOf(m) > plugins.MaxDepth:
		return tooDeep(), false
	}
	if o, ok := b.confirmGroup(ctx, t.GetAfter()); !ok {
		return o, false
	}
	if err := b.load(ctx, t); err != nil {
		return loadFailed(t, err), false
	}
	if b.rule.Filter != nil {
		selected, err := b.rule.Filter(m)
		if err != nil {
			return outcome{kind: permanent, reason: err.Error()}, false
		}
		if !selected && !matched(t.Delivery) {
			return outcome{kind: succeeded, filtered: true}, false
		}
	}
	if b.rule.Check != nil {
		// Validation is brief, but may need more memory than the share for events ever has, so charge the app's share.
		ctx, hold := b.d.cfg.Budget.Hold(ctx, budget.Share{Kind: budget.App, Name: b.rule.App})
		defer hold.Release()
		invalid, err := b.rule.Check(ctx, m)
		if err != nil {
			return outcome{kind: notStarted, reason: err.Error()}, false
		}
		if invalid != nil {
			return outcome{kind: permanent, reason: invalid.Error()}, false
		}
	}
	return outcome{}, true
}

// confirmGroup reports whether the group that a call follows has surely finished. In an app with an outbox, some of its calls
// may still have been rows. So the call lets those arrive, and waits for the group again, until the counts stay the same.
func (b *batch) confirmGroup(ctx context.Context, after *eventspb.After) (outcome, bool) {
	if after == nil || after.GetConfirmed() || b.d.cfg.AwaitOutboxes == nil {
		return outcome{}, true
	}
	some, err := b.d.cfg.AwaitOutboxes(ctx, b.rule.App)
	if err != nil {
		return outcome{kind: notStarted, reason: err.Error()}, false
	}
	return outcome{kind: heldBack, followsAgain: true}, !some
}

// matched reports whether an event has passed its trigger's filter before. The filter may have changed
// since. A subscription applies it too, but cannot see a payload in the blob store.
func matched(d *eventspb.Delivery) bool {
	passedSubscription := d.GetPosition() != 0 && d.GetMessage().GetBlob() == ""
	failedBefore := d.GetFailedOn() != ""
	return passedSubscription || failedBefore
}

// age returns how much of its MaxAge a message has used: the time since an asynchronous call was due,
// or since an event's first delivery.
func (b *batch) age(d *eventspb.Delivery) time.Duration {
	if b.kind != events.KindAsync && d.GetLease().GetAttempt() <= 1 && d.GetLastReason() == "" {
		return 0
	}
	age := b.retryOf(d.GetMessage()).ageMs(d)
	if b.kind == events.KindAsync {
		delay, _ := strconv.ParseInt(d.GetMessage().GetAttributes()[attrDelay], 10, 64) // most calls have none
		age = max(0, age-delay)
	}
	return time.Duration(age) * time.Millisecond
}
