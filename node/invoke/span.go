package invoke

import (
	"cmp"
	"errors"
	"strconv"

	"github.com/covey-dev/covey/node/telemetry/otlp"
	"github.com/covey-dev/covey/plugins"
)

// endSpan finishes the invocation's span, if it has one.
func (r *run) endSpan(rec *Record, resp *plugins.Result, err error) {
	if r.span == nil {
		return
	}
	o := otlp.Outcome{Took: rec.Took, Attempts: len(rec.Attempts), Error: rec.Error}
	if o.Attempts > 0 {
		last := rec.Attempts[o.Attempts-1]
		o.Node, o.Cold, o.Steps = string(last.Node), last.Cold, last.Steps
		if last.Started { // a failed attempt has no steps, but the function's spans need their parent
			o.Steps = []plugins.Step{{Name: plugins.StepPlace, Took: rec.Took - last.Took}, {Name: plugins.StepRun, Took: last.Took}}
		}
	}
	switch _, busy := errors.AsType[*plugins.BusyError](err); {
	case busy:
		o.ErrorType = "throttled"
	case errors.Is(err, plugins.ErrTimeout):
		o.ErrorType = "timeout"
	case err != nil:
		o.ErrorType = "platform_error"
	case resp.FunctionError != nil:
		o.ErrorType = cmp.Or(resp.FunctionError.Type, "function_error")
	case rec.Outcome == OutcomeStatus:
		o.ErrorType = strconv.Itoa(rec.Status)
	}
	r.span.End(o)
}
