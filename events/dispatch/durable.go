package dispatch

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// Pace runs try once the message's call has a place, which is nil if it needs none on this node, and again after
// ErrSaturated. It returns the error of the last try, or ErrSaturated if it gave up before the first.
type Pace func(ctx context.Context, try func(plugins.Place) error) error

// workDurable passes the messages of durable executions to Config.Durable.
func (d *Dispatcher) workDurable(ctx context.Context, w *events.Work, h *holding) {
	for _, t := range w.Tasks {
		d.cfg.Durable(ctx, t, func(ctx context.Context, try func(plugins.Place) error) error {
			err := ErrSaturated
			d.inPlace(ctx, h, claim{call: durableCall(t), patience: briefWait}, func(place plugins.Place, _ func()) outcome {
				d.calls.Add(1)
				defer d.calls.Add(-1)
				err = try(place)
				if errors.Is(err, ErrSaturated) {
					return classify(nil, err)
				}
				return outcome{}
			})
			return err
		})
	}
}

// Runs returns the version that an execution's message calls. All are empty if it calls none.
func Runs(m *eventspb.Message) (app, function, version string) {
	app, rest, _ := strings.Cut(m.GetAttributes()[events.AttrRuns], "/")
	function, version, _ = strings.Cut(rest, ":")
	return app, function, version
}

// durableCall returns a call like the one that an execution's message leads to, or nil if it leads to none.
func durableCall(t *events.Task) *plugins.Call {
	app, function, version := Runs(t.GetMessage())
	if version == "" {
		return nil
	}
	queue := t.GetLease().GetQueue()
	kind, _, _, _ := events.Split(queue)
	return &plugins.Call{
		Invoke: frame.Invoke{App: app, Function: function}, Qualifier: version, Replay: kind == events.KindRun,
		Event: &plugins.Event{Queue: queue, Leased: true},
	}
}

// Ending is the end of a durable execution that an event from Queue has started.
type Ending struct {
	Queue, Execution, Trace string
	Version                 uint64
	Depth                   uint8
	// Failure is nil if the execution has succeeded.
	Failure *plugins.FunctionError
	// Payloads is called only if there is a destination.
	Payloads func() (input, result []byte, err error)
}

// Report returns the destination record for an execution's end, if the queue's trigger has a destination. The
// caller commits it with that end. It goes through the send queue, because the destination may be on another engine.
func (d *Dispatcher) Report(ctx context.Context, end Ending) ([]*eventspb.Append, error) {
	rule := d.cfg.Rules(end.Queue)
	if rule == nil {
		return nil, nil
	}
	to := rule.OnSuccess
	o := outcome{kind: succeeded, condition: format.Success}
	if end.Failure != nil {
		to = rule.OnFailure
		o = outcome{kind: permanent, condition: format.RetriesExhausted}
	}
	if to == nil {
		return nil, nil
	}
	input, result, err := end.Payloads()
	if err != nil {
		return nil, err
	}
	o.response = &response{version: end.Version, body: result, failure: end.Failure}
	event := &eventspb.Message{Id: end.Execution, Body: input, Attributes: map[string]string{events.AttrTrace: end.Trace, events.AttrDepth: depthText(end.Depth)}}
	encoded := *rule
	encoded.Internal = false // the input is the event already
	m, err := d.recordMessage(ctx, &encoded, &eventspb.Delivery{Message: event, Lease: &eventspb.Lease{Attempt: 1}}, &o, d.cfg.Clock.Now())
	if err != nil {
		return nil, err
	}
	return []*eventspb.Append{sendLater(rule, *to, m)}, nil
}

// NotStarted reports whether an Invoker's error, which must not be nil, means that the call has not
// started and may succeed later.
func NotStarted(err error) bool {
	kind := classify(nil, err).kind
	return kind == notStarted || kind == heldBack
}

// ExecutionName derives the name of a durable execution from what identifies its cause.
func ExecutionName(id string, body []byte) string {
	return fmt.Sprintf("%.16x", sha256.Sum256(fmt.Appendf(nil, "%x%s", sha256.Sum256(body), id)))
}
