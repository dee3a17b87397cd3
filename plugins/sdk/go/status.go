package covey

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"strconv"
	"time"

	"github.com/covey-dev/covey/plugins/frame"
)

// Wait returns these for a submitted call that has not succeeded.
var (
	// ErrFailed means that the call has failed for good. If its function returned an error, that is an *[Error] too.
	ErrFailed = errors.New("the call has failed")
	// ErrCancelled means that the call was cancelled or replaced.
	ErrCancelled = errors.New("the call was cancelled")
)

// longestWait is how long one host call waits at most.
const longestWait = 30 * time.Second

// CallStatus is the present state of a submitted call.
type CallStatus struct {
	ID       string `json:"id"`
	Function string `json:"function"`
	// Status is "waiting", "running", "succeeded", "failed" or "cancelled".
	Status   string `json:"status"`
	Attempts int    `json:"attempts"`
	// WaitReason is "delayed" or "retrying" while a waiting call is not due.
	WaitReason string `json:"wait_reason,omitempty"`
	// After is the group for whose end a delayed call waits.
	After string `json:"after,omitempty"`
	// Cancelling means that the running call has been cancelled, and ends as "cancelled" once its handler has stopped.
	Cancelling bool `json:"cancelling,omitempty"`
	// Group, Priority and Key are the call's options. Priority is empty if it is Normal.
	Group    string   `json:"group,omitempty"`
	Priority Priority `json:"priority,omitempty"`
	Key      string   `json:"order_key,omitempty"`
	// Progress is the JSON that the handler has passed to [Progress] last. A list omits it.
	Progress json.RawMessage `json:"progress,omitempty"`
	// Reason says why the last attempt failed, and Error is the function's own error, if it has ended the call.
	Reason string     `json:"reason,omitempty"`
	Error  *CallError `json:"error,omitempty"`
	// ReplacedBy is the ID of the call that has taken this one's place.
	ReplacedBy string `json:"replaced_by,omitempty"`
	// Next is when a delay or a backoff ends.
	Accepted time.Time `json:"accepted"`
	Next     time.Time `json:"next,omitzero"`
	Finished time.Time `json:"finished,omitzero"`
	// StartedExecution means that the function is durable, so the call has only started an execution.
	StartedExecution bool `json:"started_execution,omitempty"`
}

// CallError is the error with which a function has ended a submitted call.
type CallError struct {
	Type    string `json:"errorType"`
	Message string `json:"errorMessage"`
}

// Done reports whether the call has ended.
func (s *CallStatus) Done() bool { return s.Status != "waiting" && s.Status != "running" }

// CallOption says where submitted calls are.
type CallOption func(*frame.HostRequest)

// InApp names the app of calls that were submitted to NAME@APP.
func InApp(app string) CallOption { return CallOption(WithAttribute(frame.OptionApp, app)) }

func requestAbout(op, target string, options []CallOption, attributes ...frame.Attribute) *frame.HostRequest {
	request := &frame.HostRequest{Op: op, Target: target, Attributes: attributes}
	for _, option := range options {
		option(request)
	}
	return request
}

var waitLong = frame.Attribute{Name: frame.OptionWait, Value: strconv.FormatInt(longestWait.Milliseconds(), 10)}

// Progress puts value, as JSON of up to 4 KiB, in the status of the running call. It costs as much as a write to a table.
// It has no effect unless the call was submitted or is a job.
func Progress(ctx context.Context, value any) error {
	body, err := json.Marshal(value)
	if err != nil {
		return fmt.Errorf("encode progress: %w", err)
	}
	_, err = callHost(ctx, &frame.HostRequest{Op: frame.OpProgress}, body)
	return err
}

// Status returns the state of a submitted call. The error matches [ErrNotFound] from a day after the call has ended.
func Status(ctx context.Context, id string, options ...CallOption) (*CallStatus, error) {
	s := new(CallStatus)
	return s, callJSON(ctx, requestAbout(frame.OpStatus, id, options), nil, s)
}

// Wait returns the output of a submitted call once that has ended, or [ErrFailed] or [ErrCancelled]. The waiting call keeps
// its place and its timeout, so a handler that waits for calls of itself can starve them. The end of ctx cancels nothing.
func Wait(ctx context.Context, id string, options ...CallOption) ([]byte, error) {
	s := CallStatus{Status: "waiting"}
	for !s.Done() {
		s = CallStatus{}
		if err := callJSON(ctx, requestAbout(frame.OpStatus, id, options, waitLong), nil, &s); err != nil {
			return nil, err
		}
	}
	switch {
	case s.Status == "cancelled":
		return nil, fmt.Errorf("wait for %s: %w", id, ErrCancelled)
	case s.Status == "failed" && s.Error != nil:
		return nil, fmt.Errorf("wait for %s: %w: %w", id, ErrFailed, &Error{Type: s.Error.Type, Message: s.Error.Message})
	case s.Status == "failed":
		return nil, fmt.Errorf("wait for %s: %w: %s", id, ErrFailed, s.Reason)
	case s.StartedExecution:
		return nil, fmt.Errorf("wait for %s: the function is durable, so the call has only started an execution", id)
	}
	reply, err := callHost(ctx, requestAbout(frame.OpResult, id, options), nil)
	if err != nil {
		return nil, err
	}
	return reply.body, nil
}

// Cancel removes a submitted call that waits, or stops one that runs. If it returns nil, the call ends as cancelled.
// The error matches [ErrNotFound] if the call had already ended.
func Cancel(ctx context.Context, id string, options ...CallOption) error {
	_, err := callHost(ctx, requestAbout(frame.OpCancel, id, options), nil)
	return err
}

// Selector selects the submitted calls that match all of its fields. The zero value selects all of the app's.
type Selector struct {
	// Function is a name as for [Submit], so it may name another app.
	Function string `json:"function,omitempty"`
	Group    string `json:"group,omitempty"`
	// Status is as in [CallStatus].
	Status string `json:"status,omitempty"`
	// ErrorType is the type of the error with which the handler has failed last.
	ErrorType string `json:"error_type,omitempty"`
	// Since and Until bound the time at which a call was accepted.
	Since time.Time `json:"since,omitzero"`
	Until time.Time `json:"until,omitzero"`
}

// Selection is the calls that a [Selector] matches at the time of each request.
type Selection struct {
	selector Selector
	options  []CallOption
	// unnamed marks a group without a name, which must not select all of an app's calls.
	unnamed bool
}

var errUnnamed = &Error{Type: frame.ErrorInvalid, Message: "the group's name is empty", Platform: true}

func (s Selection) ask(ctx context.Context, op string, reply any, attributes ...frame.Attribute) error {
	if s.unnamed {
		return errUnnamed
	}
	return callJSON(ctx, requestAbout(op, "", s.options, attributes...), s.selector, reply)
}

// Select returns a selection of calls.
func Select(s Selector, options ...CallOption) Selection {
	return Selection{selector: s, options: options}
}

// List iterates over the calls, the unfinished ones first. It stops after an error.
func (s Selection) List(ctx context.Context) iter.Seq2[*CallStatus, error] {
	return func(yield func(*CallStatus, error) bool) {
		for after := ""; ; {
			var page struct {
				Items []*CallStatus
				Next  string
			}
			if err := s.ask(ctx, frame.OpListCalls, &page, frame.Attribute{Name: frame.OptionAfter, Value: after}); err != nil {
				yield(nil, err)
				return
			}
			for _, call := range page.Items {
				if !yield(call, nil) {
					return
				}
			}
			if after = page.Next; after == "" {
				return
			}
		}
	}
}

// Cancel cancels the calls that wait or run, and returns their number.
func (s Selection) Cancel(ctx context.Context) (int, error) {
	return s.change(ctx, frame.OpCancelCalls)
}

// Redrive gives the calls that have failed new attempts, and returns their number.
func (s Selection) Redrive(ctx context.Context) (int, error) {
	return s.change(ctx, frame.OpRedriveCalls)
}

// Delete deletes the results of the calls that have ended, and returns their number. Dead letters stay. The selector must not be empty.
func (s Selection) Delete(ctx context.Context) (int, error) {
	return s.change(ctx, frame.OpDeleteCalls)
}

func (s Selection) change(ctx context.Context, op string) (int, error) {
	var reply struct{ Affected int }
	err := s.ask(ctx, op, &reply)
	return reply.Affected, err
}

// CallGroup is the calls and messages that were submitted with one [WithGroup].
type CallGroup struct{ Selection }

// Group returns a group. It exists while it has calls or results; nothing creates it.
func Group(name string, options ...CallOption) CallGroup {
	return CallGroup{Selection{selector: Selector{Group: name}, options: options, unnamed: name == ""}}
}

// Counts says how many of a group's calls and messages are in each state.
type Counts struct {
	Waiting   int `json:"waiting"`
	Running   int `json:"running"`
	Succeeded int `json:"succeeded"`
	Failed    int `json:"failed"`
	Cancelled int `json:"cancelled"`
	Total     int `json:"total"`
}

// Counts returns the group's present counts.
func (g CallGroup) Counts(ctx context.Context) (n Counts, err error) {
	err = callJSON(ctx, requestAbout(frame.OpGroup, g.selector.Group, g.options), nil, &n)
	return n, err
}

// Wait returns the counts once none of the group's calls waits or runs. A call may wait for its own group,
// because the calls that are waiting for others do not count as running.
func (g CallGroup) Wait(ctx context.Context) (n Counts, err error) {
	for first := true; err == nil && (first || n.Waiting+n.Running > 0); first = false {
		err = callJSON(ctx, requestAbout(frame.OpGroup, g.selector.Group, g.options, waitLong), nil, &n)
	}
	return n, err
}
