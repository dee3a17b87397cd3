package durable

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/durable/durablepb"
	"github.com/covey-dev/covey/events/eventspb"
)

const (
	// An execution is stalled once this many invocations in a row have failed, or once its work has
	// waited this long.
	stalledFailures = 3
	stalledAfter    = time.Minute
	// problemsPerQueue is how many stalled executions Problems finds in one queue.
	problemsPerQueue = 3
)

// Problem is an execution that makes no progress, or else the dead letters of a function.
type Problem struct {
	Execution *durablepb.Execution
	// Failed counts the dead letters of Function, which has no ID.
	Function Ref
	Failed   uint64
	// Oldest is the execution of the oldest dead letter, or nil if its retention has passed. Way says what can resume it.
	Oldest *durablepb.Execution
	Way    Way
	// NeedsCode means that a resumption would repeat nothing, or that its last one was refused, so only new code can help.
	NeedsCode bool
	// Reason may quote the function, so it can hold control characters. Of dead letters, it is the oldest one's.
	Reason string
}

// Way is how a failed execution can be resumed.
type Way int

// The ways.
const (
	// ByRedrive means that a redrive or Repair resumes it, once the cause is gone.
	ByRedrive Way = iota
	// ByConfirmation means that only Repair moves it to new code, because that has a risk; see [Engine.RepairRisk].
	ByConfirmation
	// ByAnotherVersion means that it was started on a version by number, or that its call would not reach a durable version now.
	ByAnotherVersion
	// ByLargerHistory means that the app's limit on a history must be raised first.
	ByLargerHistory
	// NoWay means that it is gone, or has too many events to go on.
	NoWay
)

// describeOldest adds to p what it takes to resume the execution of a dead letter.
func (e *Engine) describeOldest(ctx context.Context, p *Problem, letter *eventspb.Message) error {
	ref := p.Function
	ref.ID = recipient(letter)
	s, err := e.load(ctx, ref)
	if err != nil {
		p.Way = NoWay
		return orUnknown(err, nil)
	}
	blamed, err := e.culpritsOf(ctx, ref)
	if err != nil {
		p.Way = NoWay
		return orUnknown(err, nil)
	}
	trial := &change{snapshot: snapshot{proto.CloneOf(s.head), slices.Clone(s.operations)}}
	trial.reopen(blamed)
	p.NeedsCode = s.head.Refusal != "" || s.head.Status == Failed && len(trial.entries) == 1 // only the execution itself
	_, unreachable := successor(e.cfg.Control.View(), s.head, "")
	_, notNumber := strconv.ParseUint(s.head.Qualifier, 10, 64)
	switch {
	case s.head.Events > maxEvents:
		p.Way = NoWay
	case s.head.Bytes > cmp.Or(e.limits(ref.App).GetHistoryBytes(), state.DefaultHistoryBytes):
		p.Way = ByLargerHistory
	case unreachable != nil, notNumber == nil && p.NeedsCode:
		p.Way = ByAnotherVersion
	case hasUnnamedResults(s.operations):
		p.Way = ByConfirmation
	}
	p.Oldest = s.head
	return nil
}

// Problems returns a few of each function's stalled executions, and counts its failed ones. Waiting for
// a timer or a callback is no problem.
func (e *Engine) Problems(ctx context.Context) (found []Problem, err error) {
	for _, kind := range []events.Kind{events.KindRun, events.KindChain, events.KindTimer} {
		functions, queues, err := e.queues(ctx, string(kind)+"/")
		if err != nil || len(functions) == 0 && kind == events.KindRun {
			return found, err
		}
		for i, f := range functions {
			if q := queues[i]; q.GetReady()+q.GetDelayed()+q.GetLeased() > 0 {
				found, err = e.addStalled(ctx, found, f, q)
			}
			if q := queues[i]; q.GetDead() > 0 && err == nil {
				var oldest *eventspb.BrowseResponse
				oldest, err = e.cfg.Broker.Browse(ctx, &eventspb.BrowseRequest{Queue: q.GetQueue(), Dead: true, Max: 1})
				for _, m := range oldest.GetMessages() {
					p := Problem{Function: f, Failed: q.GetDead(), Reason: m.GetReason()}
					if err = e.describeOldest(ctx, &p, m.GetMessage()); err == nil {
						found = append(found, p)
					}
				}
			}
			if err != nil {
				return found, err
			}
		}
	}
	return found, nil
}

// addStalled looks at a queue's oldest messages. One stays there for as long as it is retried.
func (e *Engine) addStalled(ctx context.Context, found []Problem, ref Ref, q *eventspb.QueueInfo) ([]Problem, error) {
	oldest, err := e.cfg.Broker.Browse(ctx, &eventspb.BrowseRequest{Queue: q.GetQueue(), Max: defaultPage})
	now, _ := e.cfg.Dates()
	cutoff := now.Add(-stalledAfter).UnixMilli()
	limit := len(found) + problemsPerQueue
	for _, m := range oldest.GetMessages() {
		ref.ID = recipient(m.GetMessage())
		waiting := m.GetState() != eventspb.State_STATE_LEASED && m.GetMessage().GetTimeUnixMs() < cutoff
		progressing := !waiting && m.GetAttempt() <= stalledFailures
		if len(found) == limit || progressing || slices.ContainsFunc(found, func(p Problem) bool { return RefOf(p.Execution) == ref }) {
			continue
		}
		switch x, _, err := e.head(ctx, ref); {
		case orUnknown(err, nil) != nil:
			return found, err
		case x.GetStatus() != Running:
		case x.Failures >= stalledFailures:
			found = append(found, Problem{Execution: x, Reason: fmt.Sprintf("%d invocations in a row have failed, the last with %s", x.Failures, m.GetReason())})
		case waiting && x.ProgressMs < cutoff:
			found = append(found, Problem{Execution: x, Reason: cmp.Or(m.GetReason(), "it has waited for a free instance for over a minute")})
		}
	}
	return found, err
}
