package durable

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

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

// Problem is an execution that makes no progress or, if it has ended, one that has failed.
type Problem struct {
	Execution *durablepb.Execution
	// Reason may quote the function, so it can hold control characters.
	Reason string
}

// Problems returns a few of each function's stalled executions, and the last that failed or timed
// out within an hour, unless another execution called it. Waiting for a timer or a callback is no problem.
func (e *Engine) Problems(ctx context.Context) (found []Problem, err error) {
	for _, kind := range []events.Kind{events.KindRun, events.KindChain, events.KindTimer} {
		functions, queues, err := e.queues(ctx, string(kind)+"/")
		if err != nil || len(functions) == 0 && kind == events.KindRun {
			return found, err
		}
		for i, f := range functions {
			if q := queues[i]; q.GetReady()+q.GetDelayed()+q.GetLeased() > 0 {
				found, err = e.addStalled(ctx, found, f, kind)
			}
			if kind == events.KindRun && err == nil {
				found, err = e.addFailed(ctx, found, f)
			}
			if err != nil {
				return found, err
			}
		}
	}
	return found, nil
}

// addStalled looks at a queue's oldest messages. One stays there for as long as it is retried.
func (e *Engine) addStalled(ctx context.Context, found []Problem, ref Ref, kind events.Kind) ([]Problem, error) {
	oldest, err := e.cfg.Broker.Browse(ctx, &eventspb.BrowseRequest{Queue: ref.name(kind), Max: defaultPage})
	now, _ := e.cfg.Dates()
	cutoff, limit := now.Add(-stalledAfter).UnixMilli(), len(found)+problemsPerQueue
	for _, m := range oldest.GetMessages() {
		ref.ID = recipient(m.GetMessage())
		waiting := m.GetState() != eventspb.State_STATE_LEASED && m.GetMessage().GetTimeUnixMs() < cutoff
		if len(found) == limit || !waiting && m.GetAttempt() <= stalledFailures || slices.ContainsFunc(found, func(p Problem) bool { return RefOf(p.Execution) == ref }) {
			continue
		}
		switch x, _, err := e.head(ctx, ref); {
		case orUnknown(err, nil) != nil:
			return found, err
		case x.GetStatus() != Running:
		case x.Failures >= stalledFailures:
			found = append(found, Problem{x, fmt.Sprintf("%d invocations in a row have failed, the last with %s", x.Failures, m.GetReason())})
		case waiting && x.ProgressMs < cutoff:
			found = append(found, Problem{x, cmp.Or(m.GetReason(), "it has waited for a free instance for over a minute")})
		}
	}
	return found, err
}

func (e *Engine) addFailed(ctx context.Context, found []Problem, function Ref) ([]Problem, error) {
	x, err := e.follow(ctx, function, failedKey)
	if err != nil {
		return found, orUnknown(err, nil)
	}
	last, err := e.events(ctx, RefOf(x), x.Events-1, x.Events) // InvocationCompleted may follow the end
	for _, entry := range last {
		if op := entry.Operation; op.GetType() == TypeExecution && op.EndMs != 0 {
			why, _ := e.Failure(ctx, op.Error) // the status reports lost blobs by itself
			found = append(found, Problem{x, clip(why.String(), maxReason)})
		}
	}
	return found, orUnknown(err, nil)
}
