// Package submission is the service for asynchronous calls. The routes and the host calls of functions only decode
// their requests into it, so both take the same options within the same limits, and show the same status.
package submission

import (
	"context"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/async"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/client/wire"
)

// Calls stores and tracks asynchronous calls. [async.Calls] implements and documents it.
type Calls interface {
	Accept(ctx context.Context, key string, calls ...*dispatch.Submission) error
	Status(ctx context.Context, app, id string) (*async.Status, error)
	Wait(ctx context.Context, app string, from *async.Status, limit time.Duration, failures uint32) (*async.Status, error)
	OpenResponse(ctx context.Context, app string, r *dispatch.Result) (io.ReadCloser, error)
	Cancel(ctx context.Context, app, id string) error
	Group(ctx context.Context, app, group string, wait time.Duration) (*eventspb.GroupInfo, error)
	List(ctx context.Context, app string, q async.Query) (async.Listing, error)
	CancelAll(ctx context.Context, app string, sel async.Selector) (int, error)
	RedriveAll(ctx context.Context, app string, sel async.Selector) (int, error)
	DeleteAll(ctx context.Context, app string, sel async.Selector) (int, error)
	PutSchedule(ctx context.Context, s async.Schedule, dryRun bool) error
	DeleteSchedule(ctx context.Context, app, function, key string) error
	Schedules(ctx context.Context, app, function, marker string, limit int) (async.SchedulePage, error)
}

// One submits a single call, as a batch of one. Afterwards its RequestID is that of the call which will run.
func One(ctx context.Context, calls Calls, call *dispatch.Submission, options wire.CallOptions) error {
	if err := apply(call, options); err != nil {
		return err
	}
	if err := calls.Accept(ctx, "", call); err != nil {
		return err
	}
	return call.Refused
}

// Principal is the caller of an operation on selected calls.
type Principal struct {
	// App is the one that the request names.
	App string
	// May returns an error unless the caller may act on the calls of a function. An empty function stands for all of the app's.
	May func(app, function string) error
}

// Action acts on the calls that a selector matches, as [Calls.CancelAll] does.
type Action func(calls Calls, ctx context.Context, app string, sel async.Selector) (int, error)

// Act applies an action to the calls that a selector matches. After an error, the count says how far it has come.
func (p Principal) Act(ctx context.Context, calls Calls, act Action, in wire.Selector) (wire.Affected, error) {
	app, sel, err := p.resolve(in)
	if err != nil {
		return wire.Affected{}, err
	}
	n, err := act(calls, ctx, app, sel)
	return wire.Affected{Affected: n}, err
}

// List returns a page of the calls that a selector matches. page has the rest of the query.
func (p Principal) List(ctx context.Context, calls Calls, in wire.Selector, page async.Query) (out wire.Invocations, err error) {
	var app string
	if app, page.Selector, err = p.resolve(in); err != nil {
		return out, err
	}
	found, err := calls.List(ctx, app, page)
	out = wire.Invocations{More: found.More, Next: found.Next}
	out.Items = make([]wire.Invocation, len(found.Calls))
	for i := range found.Calls {
		out.Items[i] = Status(state.AppName(app), &found.Calls[i])
	}
	return out, err
}

// resolve authorizes a selector, and returns its app. A function's name is spelled as for
// a submission, as NAME, NAME@APP or APP/NAME, each with an optional :QUALIFIER.
func (p Principal) resolve(in wire.Selector) (app string, _ async.Selector, _ error) {
	name, qualifier, qualified := strings.Cut(in.Function, ":")
	app = p.App
	if before, after, found := strings.Cut(name, "@"); found {
		name, app = before, after
	} else if before, after, found := strings.Cut(name, "/"); found {
		app, name = before, after
	}
	incomplete := name == "" || app == "" || qualified && qualifier == ""
	if in.Function != "" && (incomplete || strings.ContainsAny(app+name, "/@*")) {
		return "", async.Selector{}, invalid("%.80q is not the name of a function; write NAME or NAME@APP, perhaps followed by :QUALIFIER", in.Function)
	}
	in.Function = name
	if qualified {
		in.Function += ":" + qualifier
	}
	return app, async.Selector(in), p.May(app, name)
}

// DecodeSelector parses a selector's JSON. It refuses an empty field: a script's unset
// variable must not select the calls of all customers. An empty text is an empty selector.
func DecodeSelector(text []byte, unmarshal func(text []byte, out any) error) (in wire.Selector, _ error) {
	if len(text) == 0 {
		return in, nil
	}
	var fields map[string]any
	if err := unmarshal(text, &fields); err != nil {
		return in, err
	}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		if value := fields[name]; value == nil || value == "" {
			return in, EmptyField(name)
		}
	}
	err := unmarshal(text, &in)
	return in, err
}

// EmptyField returns the error for a selector's field that is given, but empty.
func EmptyField(name string) error {
	return invalid("the selector's %.40s is empty; give it a value, or leave it out", name)
}

// Counts returns those of a group, after waiting for up to wait until none of its calls waits or runs.
func Counts(ctx context.Context, calls Calls, app, group string, wait time.Duration) (wire.Group, error) {
	if err := wire.CheckGroup(group); err != nil {
		return wire.Group{}, invalid("%v", err)
	}
	info, err := calls.Group(ctx, app, group, wait)
	return Group(group, info), err
}

// OpenResult opens the response of a call that has succeeded. The caller must close it.
func OpenResult(ctx context.Context, calls Calls, app string, s *async.Status) (io.ReadCloser, error) {
	if s.Status != dispatch.StatusSucceeded {
		return nil, errdefs.New(errdefs.ErrConflict, "there is no result: the call is "+s.Status)
	}
	return calls.OpenResponse(ctx, app, &s.Result)
}
