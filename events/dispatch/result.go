package dispatch

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// The states that an asynchronous call ends in.
const (
	StatusSucceeded = "succeeded"
	StatusFailed    = "failed"
	StatusCancelled = "cancelled"
)

// Result is what became of an asynchronous call. It is kept as an item of the app's
// result space, under the call's id.
type Result struct {
	Function string `json:"function"`
	// Version is the one that ran last; 0 if none did.
	Version  uint64    `json:"version,omitempty"`
	Status   string    `json:"status"`
	Attempts uint32    `json:"attempts"`
	Accepted time.Time `json:"accepted"`
	Finished time.Time `json:"finished"`
	// Reason says why the call was given up.
	Reason string `json:"reason,omitempty"`
	// Node ran the last attempt, and Took is how long that was.
	Node string        `json:"node,omitempty"`
	Took time.Duration `json:"took_ns,omitempty"`
	// HTTPStatus is the one that the function asked for, if it did.
	HTTPStatus  int    `json:"http_status,omitempty"`
	ContentType string `json:"content_type,omitempty"`
	// Error is the function's own failure, as JSON.
	Error json.RawMessage `json:"error,omitempty"`
	// Body is the answer if it is small, else Blob names it.
	Body  []byte `json:"body,omitempty"`
	Blob  string `json:"blob,omitempty"`
	Bytes int64  `json:"bytes,omitempty"`
}

// ResultSpace is where the results of an app's calls are kept.
func ResultSpace(app string) string { return events.Name(events.KindResult, app, "") }

// ReadResult is the inverse of what the dispatcher stores.
func ReadResult(item *eventspb.Item) (*Result, error) {
	r := new(Result)
	if err := json.Unmarshal(item.GetValue(), r); err != nil {
		return nil, fmt.Errorf("read result %s: %w", item.GetKey(), err)
	}
	return r, nil
}

// resultInline is the largest answer that an item holds itself. It leaves room for
// base64 and the rest within events.BodyMax.
const resultInline = events.MaxInlineBody / 2

func resultOf(r *Rule, t *eventspb.Delivery, o *outcome, now time.Time) *Result {
	m := t.GetMessage()
	res := &Result{
		Function: r.Function, Status: StatusFailed, Attempts: o.attempts(t), Reason: o.reason,
		Accepted: time.UnixMilli(m.GetTimeUnixMs()).UTC(), Finished: now.UTC(),
	}
	switch o.kind {
	case succeeded:
		res.Status = StatusSucceeded
	case cancelled:
		res.Status = StatusCancelled
	}
	if a := o.answer; a != nil {
		res.Version, res.Node, res.Took, res.HTTPStatus, res.ContentType = a.version, a.node, a.took, a.status, a.contentType
		if a.failure != nil {
			res.Error = failureBody(a.failure)
		}
	}
	return res
}

// KeepCancelled is how long it is known that a call was cancelled before it ran.
const KeepCancelled = 24 * time.Hour

// Cancelled is the result of a call that was taken out of its queue before it ran.
func Cancelled(app, function string, m *eventspb.Stored, now time.Time) (*eventspb.Put, error) {
	d := &eventspb.Delivery{Message: m.GetMessage(), Lease: &eventspb.Lease{Attempt: m.GetAttempt() - 1}}
	res := resultOf(&Rule{Function: function}, d, &outcome{kind: cancelled, reason: "it was cancelled"}, now)
	value, err := json.Marshal(res)
	if err != nil {
		return nil, fmt.Errorf("encode result: %w", err)
	}
	return &eventspb.Put{
		Keyspace: ResultSpace(app), Key: m.GetMessage().GetId(), Value: value, ExpiresUnixMs: now.Add(KeepCancelled).UnixMilli(),
	}, nil
}
