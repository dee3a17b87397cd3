package invocation

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"golang.org/x/net/http/httpguts"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/async"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// Bulk handles many asynchronous calls at a time. [async.Calls] implements it.
type Bulk interface {
	AcceptAll(ctx context.Context, key string, calls []*dispatch.Submission) (refused []error, err error)
	Release(ctx context.Context, app string, ids []string) error
	Backlog(ctx context.Context, f state.FunctionKey, run string, upcoming uint64) (async.Backlog, error)
}

// maxRefusal limits the reason for refusing one call, which may quote its payload.
const maxRefusal = 1 << 10

// submitInvocations serves POST …/functions/{name}/submissions.
func (s *Handler) submitInvocations(c *rest.Request, in wire.Submissions) error {
	// The metrics count each call, as if it had come alone.
	counter := exchange{s: s, begin: time.Now(), app: rest.AppOf(c.R), name: state.FunctionName(c.R.PathValue("name"))}
	refused, err := s.submit(c, in)
	if err != nil {
		counter.countFailure(rest.FailureOf(err).Status)
		return err
	}
	var out wire.Submitted
	for i, why := range refused {
		if why == nil {
			counter.count(http.StatusAccepted)
			continue
		}
		f := rest.FailureOf(why)
		counter.count(f.Status)
		reason := strings.ToValidUTF8(f.Detail[:min(len(f.Detail), maxRefusal)], "")
		out.Refused = append(out.Refused, wire.RefusedSubmission{ID: in.Calls[i].ID, Reason: reason})
	}
	return c.Reply(http.StatusOK, out)
}

// submit stores the calls, and returns why it has refused each, or nil.
func (s *Handler) submit(c *rest.Request, in wire.Submissions) (refused []error, _ error) {
	if s.Drain.Started() {
		return nil, plugins.ErrDraining
	}
	if err := checkSubmissions(in); err != nil {
		return nil, err
	}
	attributes, err := headerAttributes(in.Attributes)
	if err != nil {
		return nil, err
	}
	shared := plugins.NewCall("", string(rest.AppOf(c.R)), c.R.PathValue("name"), "", nil)
	shared.Qualifier = in.Qualifier
	shared.Trace = traceparent(c.R)
	shared.Caller = string(c.Caller.ID)
	shared.Supply(attributes)
	calls := make([]*dispatch.Submission, len(in.Calls))
	for i, one := range in.Calls {
		call := &dispatch.Submission{Call: shared, Watched: in.Watched, InputName: one.Name}
		call.RequestID = one.ID
		call.ContentType = cmp.Or(one.ContentType, "application/json")
		call.Body = one.Body
		if err := s.nameObjects(call, c.Caller, one.Input, one.Output); err != nil {
			return nil, err
		}
		calls[i] = call
	}
	return s.Async.AcceptAll(c.R.Context(), in.Key, calls)
}

// checkSubmissions applies the limits of a request.
func checkSubmissions(in wire.Submissions) error {
	if in.Key == "" {
		return rest.BadRequest("key must be set, so that a retry does not repeat the calls")
	}
	if len(in.Calls) == 0 || len(in.Calls) > wire.MaxSubmissions {
		return rest.BadRequest(fmt.Sprintf("calls must have 1 to %d calls", wire.MaxSubmissions))
	}
	total := 0
	for i, call := range in.Calls {
		total += len(call.Body)
		switch {
		case !wire.ValidRequestID(call.ID):
			return rest.BadRequest(fmt.Sprintf("the id of call %d is not a request ID", i))
		case !httpguts.ValidHeaderFieldValue(call.ContentType):
			return rest.BadRequest(fmt.Sprintf("the content type of call %d is not valid in a header", i))
		case !validInputName(call.Name):
			return rest.BadRequest(fmt.Sprintf("the name of call %d must have up to %d bytes of UTF-8", i, frame.MaxFileName))
		case len(call.Body) > wire.MaxSubmittedBody || total > wire.MaxSubmittedBytes:
			return rest.Error(http.StatusRequestEntityTooLarge, wire.CodeTooLarge,
				fmt.Sprintf("a payload may have %d bytes, and all together %d; give a larger one a request of its own", wire.MaxSubmittedBody, wire.MaxSubmittedBytes))
		}
	}
	return nil
}

// validInputName reports whether a message and a variable can hold a name.
func validInputName(name string) bool {
	return len(name) <= frame.MaxFileName && utf8.ValidString(name) && !strings.ContainsRune(name, 0)
}

// maxAttributeBytes bounds the attributes that each of the calls stores.
const maxAttributeBytes = 32 << 10

// headerAttributes returns attributes as [rest.Attributes] would have read them from a single call. It refuses what no
// header can hold, because stored messages and web apps rely on that.
func headerAttributes(given map[string]string) (map[string]string, error) {
	all := make(map[string]string, len(given))
	size := 0
	for name, value := range given {
		if !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value) {
			return nil, rest.BadRequest(fmt.Sprintf("attribute %.80q is not valid in a header", name))
		}
		size += len(name) + len(value)
		all[strings.ToLower(name)] = value
	}
	if len(all) < len(given) {
		return nil, rest.BadRequest("the names of two attributes differ only in case")
	}
	if size > maxAttributeBytes {
		return nil, rest.BadRequest(fmt.Sprintf("the attributes have %d bytes; the limit is %d", size, maxAttributeBytes))
	}
	return all, nil
}

// releaseInvocations serves POST …/invocations/release. Like a cancellation, it needs only a call's ID. A request
// ID cannot name a trigger's event, so the dead letters of triggers and queues are out of its reach.
func (s *Handler) releaseInvocations(c *rest.Request, in wire.InvocationRelease) error {
	if err := checkIDs(in.IDs); err != nil {
		return err
	}
	if err := s.Async.Release(c.R.Context(), string(rest.AppOf(c.R)), in.IDs); err != nil {
		return err
	}
	return c.NoContent()
}

func checkIDs(ids []string) error {
	invalid := func(id string) bool { return !wire.ValidRequestID(id) }
	if len(ids) == 0 || len(ids) > wire.MaxLookup || slices.ContainsFunc(ids, invalid) {
		return rest.BadRequest(fmt.Sprintf("ids must have 1 to %d request IDs", wire.MaxLookup))
	}
	return nil
}

// backlog returns the backlog that a lookup asks for, or nil.
func (s *Handler) backlog(c *rest.Request, in wire.InvocationLookup) (*wire.CallBacklog, error) {
	if in.Function == "" {
		return nil, nil
	}
	if in.Upcoming < 0 {
		return nil, rest.BadRequest("upcoming must not be negative")
	}
	f := state.FunctionKey{App: rest.AppOf(c.R), Name: state.FunctionName(in.Function)}
	b, err := s.Async.Backlog(c.R.Context(), f, in.Run, uint64(in.Upcoming))
	if err != nil {
		return nil, err
	}
	return &wire.CallBacklog{
		Running: int(b.Running), Waiting: int(b.Waiting), Delayed: int(b.Delayed),
		UsedBytes: int64(b.UsedBytes), QuotaBytes: int64(min(b.QuotaBytes, math.MaxInt64)),
	}, nil
}
