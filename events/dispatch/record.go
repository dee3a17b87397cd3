package dispatch

import (
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/plugins"
)

// recordOf returns the destination record for a finished message, in AWS Lambda's
// format.
func recordOf(r *Rule, t *eventspb.Delivery, o *outcome, now time.Time) ([]byte, error) {
	m := t.GetMessage()
	out := format.Outcome{
		RequestID: m.GetId(), Function: r.Function, Version: r.Qualifier, Condition: o.condition,
		Attempts: int(o.attempts(t)), Time: now, Payload: m.GetBody(),
	}
	if q := m.GetAttributes()[attrQualifier]; out.Version == "" && q != "" {
		out.Version = q
	}
	if out.Version == "" {
		out.Version = "$LATEST"
	}
	if a := o.response; a != nil {
		out.Status, out.Executed, out.Response = 200, strconv.FormatUint(a.version, 10), a.body
		if a.status != 0 {
			out.Status = a.status
		}
		if a.failure != nil {
			out.Error, out.Response = handled(a.failure), failureBody(a.failure)
		}
	}
	return format.Destination(origin(r.App), out)
}

// origin returns the region and account for an app's ARNs.
func origin(app string) format.Origin { return format.Origin{Region: "covey", Account: app} }

// handled returns Lambda's error category: "Handled" if the function returned the
// error, or "Unhandled" if it raised it.
func handled(e *plugins.FunctionError) string {
	if e.Unhandled {
		return "Unhandled"
	}
	return "Handled"
}

// failureBody encodes a function error in Lambda's format.
func failureBody(e *plugins.FunctionError) []byte {
	doc := map[string]any{"errorType": e.Type, "errorMessage": e.Message}
	if e.Stack != "" {
		doc["stackTrace"] = strings.Split(strings.TrimRight(e.Stack, "\n"), "\n")
	}
	body, err := json.Marshal(doc)
	if err != nil {
		return []byte("{}") // strings always encode
	}
	return body
}
