package dispatch

import (
	"context"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/prefetch"
	"github.com/covey-dev/covey/plugins"
)

// batch holds the leased tasks that this node processes together.
type batch struct {
	d     *Dispatcher
	queue string
	kind  events.Kind
	rule  *Rule
	// holding counts the node's batches of the queue. patience is how long this one waits for a place.
	holding  *holding
	patience time.Duration
	// leased is false if an engine outside the cluster holds the messages.
	leased bool
	tasks  []*events.Task
	// outcomes is parallel to tasks.
	outcomes []outcome
	room     room
	// began counts the calls that may have reached the handler.
	began int32
	// input is an asynchronous call's payload, if that is too large for memory.
	input *plugins.Input
	// fetch is set once the batch has asked to fetch stored payloads. offerAt is from when another node may have them.
	fetch   *fetch
	offerAt time.Time
	// leavePlace gives the running call's place to the next one. ended is set once callsEnded has run.
	leavePlace func()
	ended      bool
	// storing is the context for storing responses. It has no budget, whose refusal would waste a finished call.
	storing context.Context
	// onEnd releases the inputs and the stored responses.
	onEnd []func()
}

// newBatch returns the batch for some work, which is leased unless an engine outside the cluster holds it.
// The caller must run the batch, and end it.
func (d *Dispatcher) newBatch(w *events.Work, h *holding, leased bool) *batch {
	kind, _, _, _ := events.Split(w.Queue) // a bad name has no rule
	b := &batch{
		d: d, queue: w.Queue, kind: kind, rule: d.cfg.Rules(w.Queue), holding: h, patience: briefWait, leased: leased,
		tasks: w.Tasks, outcomes: make([]outcome, len(w.Tasks)),
	}
	switch {
	case !leased || b.rule == nil:
		b.patience = longWait
	case b.retryOf(b.tasks[0].GetMessage()).Attempts == 1:
		b.patience = noWait
	case w.Transit >= prefetch.LookAhead/2: // on a slow link, even messages are costly to send again
		b.patience = untilWanted
		b.offerAt = time.Now().Add(w.Transit)
	}
	h.update(func() { h.SingleAttempt = b.patience == noWait })
	return b
}

// typicalCall returns the call of the batch's first message without its payload, or nil if the batch calls no function.
func (b *batch) typicalCall() *plugins.Call {
	if b.rule == nil || b.rule.Function == "" {
		return nil
	}
	return b.callOf(b.tasks[0].Delivery)
}

// end releases what the batch has kept for its settlements.
func (b *batch) end() {
	for _, f := range b.onEnd {
		f()
	}
}

// setAll gives every task the same outcome.
func (b *batch) setAll(o outcome) {
	for i := range b.outcomes {
		b.outcomes[i] = o
	}
}

// run determines each task's outcome. It rejects ineligible messages and invokes the
// function with the rest.
func (b *batch) run(ctx context.Context) {
	b.storing = ctx
	if b.rule == nil {
		_, app, _, _ := events.Split(b.queue)
		b.rule = &Rule{App: app}
		b.setAll(outcome{kind: notStarted, reason: "this node has no trigger for the queue"})
		return
	}
	ctx, hold := b.d.cfg.Budget.Hold(ctx, budget.Share{Kind: budget.Event, Name: b.rule.App})
	defer hold.Release()
	indexes := make([]int, 0, len(b.tasks)) // of the tasks to deliver
	for i, t := range b.tasks {
		if o, ok := b.admit(ctx, t); ok {
			indexes = append(indexes, i)
		} else {
			b.outcomes[i] = o
		}
	}
	b.endFetch()
	b.deliverInTurn(ctx, b.calls(indexes), maxTurn)
	for _, i := range indexes { // a lost lease or a cancellation overrides any outcome
		if o, revoked := revokedOutcome(b.tasks[i].Revoked); revoked {
			b.outcomes[i] = o
		}
	}
}
