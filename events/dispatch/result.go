package dispatch

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/plugins"
)

// The final states of an asynchronous call.
const (
	StatusSucceeded = "succeeded"
	StatusFailed    = "failed"
	StatusCancelled = "cancelled"
)

// Result describes a finished asynchronous call. It is stored under the call's ID in
// the app's result keyspace.
type Result struct {
	Function string `json:"function"`
	// Version is the version that ran last, or 0 if none ran.
	Version  uint64 `json:"version,omitempty"`
	Status   string `json:"status"`
	Attempts uint32 `json:"attempts"`
	// Qualifier, Group, Priority and OrderKey are those of the Submission.
	Qualifier string `json:"qualifier,omitempty"`
	Group     string `json:"group,omitempty"`
	Priority  string `json:"priority,omitempty"`
	OrderKey  string `json:"order_key,omitempty"`
	// ReplacedBy is the ID of the call that has taken the place of a cancelled one.
	ReplacedBy string `json:"replaced_by,omitempty"`
	// LostNodes counts the deliveries that ended with the loss of their node. They are not among the attempts.
	LostNodes uint32    `json:"lost_nodes,omitempty"`
	Accepted  time.Time `json:"accepted"`
	Finished  time.Time `json:"finished"`
	// Reason explains why the call did not succeed.
	Reason string `json:"reason,omitempty"`
	// Final means that the call has failed, and should not be made again: its error was final, or it may run only once.
	Final bool `json:"final,omitempty"`
	// Node and Took are the node and duration of the last attempt.
	Node string        `json:"node,omitempty"`
	Took time.Duration `json:"took_ns,omitempty"`
	// Input is the SHA-256 of the payload in hex, if the function has responded to it.
	Input string `json:"input,omitempty"`
	// Job marks the call of a job. ExitCode is 0 if it succeeded, and nil unless it exited.
	Job      bool `json:"job,omitempty"`
	ExitCode *int `json:"exit_code,omitempty"`
	// HTTPStatus is the status that the function set, if any.
	HTTPStatus  int    `json:"http_status,omitempty"`
	ContentType string `json:"content_type,omitempty"`
	// Name is the name that the function has given its response, if any.
	Name string `json:"name,omitempty"`
	// StartedExecution means that the response only names the durable execution that the call has started.
	StartedExecution bool `json:"started_execution,omitempty"`
	// Error is the function's error, as JSON.
	Error json.RawMessage `json:"error,omitempty"`
	// Body holds a small response, and Blob is the digest of a large one.
	Body  []byte `json:"body,omitempty"`
	Blob  string `json:"blob,omitempty"`
	Bytes int64  `json:"bytes,omitempty"`
	// Pieces replaces Blob for a response that needs several, and SHA256 is then its digest in hex.
	Pieces []*eventspb.Piece `json:"pieces,omitempty"`
	SHA256 string            `json:"sha256,omitempty"`
	// Output is the object that has the response instead.
	Output *Output `json:"output,omitempty"`
	// Dropped means that the response did not fit in the app's storage quota.
	Dropped bool `json:"dropped,omitempty"`
}

// Output is the object that a call has written.
type Output struct {
	Bucket string `json:"bucket"`
	Key    string `json:"key"`
	ETag   string `json:"etag"`
}

// Digest returns the SHA-256 of the response in hex, unless that is dropped or in an object.
func (r *Result) Digest() string {
	if digest := cmp.Or(r.SHA256, r.Blob); digest != "" {
		return digest
	}
	return fmt.Sprintf("%x", sha256.Sum256(r.Body))
}

// drop records that the quota has refused the response. The message is still done: a retry would repeat
// the function's effects, and meet the same quota.
func (r *Result) drop(cause error) {
	r.Dropped = true
	if r.Status == StatusSucceeded {
		r.Status = StatusFailed
		r.Reason = fmt.Sprintf("the function has run, but its response of %d bytes was not kept: %v", r.Bytes, cause)
	}
}

// ResultKeyspace returns the keyspace for an app's call results.
func ResultKeyspace(app string) string { return events.Name(events.KindResult, app, "") }

// ReadResult decodes a stored result.
func ReadResult(item *eventspb.Item) (*Result, error) {
	r := new(Result)
	if err := json.Unmarshal(item.GetValue(), r); err != nil {
		return nil, fmt.Errorf("read result %s: %w", item.GetKey(), err)
	}
	if m := item.GetRemoved(); m != nil { // one value has served for several calls, and the store has added what differs
		r.Describe(&eventspb.Message{TimeUnixMs: m.GetTimeUnixMs(), Key: m.GetKey(), Group: m.GetGroup(), Priority: m.GetPriority()})
		r.Attempts = m.GetAttempt() - m.GetLost() - 1
		r.LostNodes = m.GetLost()
	}
	return r, nil
}

// Describe sets the fields that come from the call's message.
func (r *Result) Describe(m *eventspb.Message) {
	r.Accepted = time.UnixMilli(m.GetTimeUnixMs()).UTC()
	r.Group = m.GetGroup()
	r.Priority = events.PriorityName(m.GetPriority())
	r.OrderKey = m.GetKey()
	r.Qualifier = cmp.Or(m.GetAttributes()[attrQualifier], r.Qualifier)
}

// Succeeded reports whether a stored result has StatusSucceeded, without decoding the response. item may be empty.
func Succeeded(item *eventspb.Item) bool {
	// JSON escapes the quotes within a string, and no object precedes the status.
	_, status, _ := bytes.Cut(item.GetValue(), []byte(`"status":"`))
	return bytes.HasPrefix(status, []byte(StatusSucceeded+`"`))
}

// maxInlineResult is the largest response stored inline. It leaves room for base64 and
// the other fields within events.MaxInlineBody.
const maxInlineResult = events.MaxInlineBody / 2

func resultOf(r *Rule, t *eventspb.Delivery, o *outcome, now time.Time) *Result {
	m := t.GetMessage()
	res := &Result{
		Function: r.Function, Status: StatusFailed, Attempts: o.attempts(t), LostNodes: t.GetLost(), Reason: o.reason, Node: o.node,
		Finished: now.UTC(),
	}
	res.Describe(m)
	if r.Job {
		res.Job = true
		res.ExitCode = o.exitCode()
	}
	switch o.kind {
	case succeeded:
		res.Status = StatusSucceeded
	case cancelled:
		res.Status = StatusCancelled
	}
	if a := o.response; a != nil {
		res.Input = inputDigest(m)
		res.Version = a.version
		res.Node = a.node
		res.Took = a.took
		res.HTTPStatus = a.status
		res.ContentType = a.contentType
		res.Name = a.name
		res.StartedExecution = a.execution
		if a.failure != nil {
			res.Error = failureBody(a.failure)
		}
	}
	return res
}

// MaxRetention is the longest time for which a result is kept.
const MaxRetention = 24 * time.Hour

// retention returns how long the result of a call is kept. A map collects its results by itself, and may be resumed within a day.
func (r *Rule) retention(watched bool) time.Duration {
	if watched || r.ResultRetention <= 0 {
		return MaxRetention
	}
	return r.ResultRetention
}

// Cancelled returns the Purge.result for the calls in a queue that name a qualifier. replacedBy is empty unless a call takes their place.
func (r *Rule) Cancelled(queue, qualifier, replacedBy string, now time.Time) *eventspb.Put {
	result := Result{
		Function: r.Function, Job: r.Job, Qualifier: qualifier, Status: StatusCancelled, Reason: "it was cancelled", ReplacedBy: replacedBy, Finished: now.UTC(),
	}
	if replacedBy != "" {
		result.Reason = "it was replaced by " + replacedBy
	}
	value, _ := json.Marshal(&result) // it has only strings and the present time
	return &eventspb.Put{Keyspace: ResultKeyspace(r.App), Key: CallID(queue, ""), Value: value, TtlMs: r.retention(false).Milliseconds()}
}

// CancelledEarly returns the result of a call that was cancelled before it reached its queue.
func (r *Rule) CancelledEarly(m *eventspb.Message, now time.Time) *eventspb.Put {
	result := Result{Function: r.Function, Job: r.Job, Status: StatusCancelled, Reason: "it was cancelled", Finished: now.UTC()}
	result.Describe(m)
	value, _ := json.Marshal(&result) // it has only strings and the present time
	return &eventspb.Put{Keyspace: ResultKeyspace(r.App), Key: m.GetId(), Value: value, TtlMs: r.retention(false).Milliseconds()}
}

// recordOf returns the destination record for a finished message, in AWS Lambda's
// format.
func recordOf(r *Rule, t *eventspb.Delivery, o *outcome, now time.Time) ([]byte, error) {
	m := t.GetMessage()
	out := format.Outcome{
		RequestID: m.GetId(), Function: r.recipient(), Version: r.Qualifier, Condition: o.condition,
		Attempts: int(o.attempts(t)), Time: now, Payload: m.GetBody(),
	}
	if byReference(m) && len(m.GetBody()) == 0 {
		out.Payload = standIn(m.GetBlobBytes(), m.GetInput())
	}
	if r.Internal {
		out.Payload = nil // the record is still worth sending if the event cannot be encoded
		if p, err := r.Payload("", []*eventspb.Delivery{t}); err == nil {
			out.Payload = p.Body
		}
	}
	if q := m.GetAttributes()[attrQualifier]; q != "" && (out.Version == "" || r.Payload == nil) {
		out.Version = q
	}
	if out.Version == "" {
		out.Version = "$LATEST"
	}
	if a := o.response; a != nil {
		out.Status = 200
		out.Executed = strconv.FormatUint(a.version, 10)
		out.Response = a.body
		if s := a.stored; s != nil && s.dropped != nil {
			out.Response = standIn(s.bytes, nil)
		} else if s != nil {
			to := m.GetOutput()
			if s.output == nil {
				to = nil
			}
			out.Response = standIn(s.bytes, to)
		}
		if a.status != 0 {
			out.Status = a.status
		}
		if a.failure != nil {
			out.Error = "Unhandled"
			out.Response = failureBody(a.failure)
		}
	}
	return format.Destination(out)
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
