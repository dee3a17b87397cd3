package submission

import (
	"bytes"
	"cmp"
	"encoding/json"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/connector/connectorpb"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
)

// maxTrace is the length of the longest traceparent that a call keeps.
const maxTrace = 128

// FromRow returns the call that a row of an outbox describes. If the row is invalid, the call has its payload, and Refused is set.
func FromRow(outbox *clusterpb.Source, row *connectorpb.Row) *dispatch.Submission {
	function, qualifier, _ := strings.Cut(row.GetName(), ":")
	call := &dispatch.Submission{Call: plugins.NewCall(row.GetId(), outbox.GetApp(), function, "application/json", row.GetPayload())}
	call.Qualifier = qualifier
	call.Caller = "outbox/" + outbox.GetName()
	call.Refused = applyRow(call, row)
	return call
}

func applyRow(call *dispatch.Submission, row *connectorpb.Row) error {
	var o wire.OutboxOptions
	options := json.NewDecoder(bytes.NewReader(row.GetOptions()))
	options.DisallowUnknownFields() // it could be an option that this node would not honor
	if err := options.Decode(&o); err != nil {
		return invalid("read its options: %v", err)
	}
	if !httpguts.ValidHeaderFieldValue(o.ContentType + o.Trace) {
		return invalid("its content type or its trace is not valid in a header")
	}
	call.ContentType = cmp.Or(o.ContentType, call.ContentType)
	if len(o.Trace) <= maxTrace {
		call.Trace = o.Trace
	}
	call.Depth = min(o.Depth, plugins.MaxDepth)
	// A task that schedules its own next run keeps its depth, as outside a transaction.
	isSuccessor := o.Parent == call.Function && o.DelayMS >= events.MinSuccessorDelay.Milliseconds()
	if o.Parent != "" && !isSuccessor {
		call.Depth++
	}
	attributes, err := headerAttributes(o.Attributes)
	if err != nil {
		return err
	}
	call.Supply(attributes)
	if err := apply(call, o.CallOptions); err != nil {
		return err
	}
	call.Delay = max(call.Delay-row.Age(), 0) // the delay began with the submission
	return nil
}
