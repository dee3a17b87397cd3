package invocation

import (
	"fmt"
	"math"
	"net/http"
	"slices"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/api/submission"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
)

// submitInvocations serves POST …/functions/{name}/submissions.
func (s *Handler) submitInvocations(c *rest.Request) error {
	var bulk submission.Bulk
	if rest.Header(c.R, "Content-Type") != wire.PackedType {
		if err := c.Decode(&bulk.Submissions); err != nil {
			return err
		}
	} else {
		body, err := s.readPacked(c)
		if err != nil {
			return err
		}
		defer s.Bodies.Put(body)
		err = bulk.Unpack(body, func(head []byte, out any) error {
			if err := rest.ReserveJSON(c.R.Context(), head); err != nil {
				return err
			}
			return c.Unmarshal(head, out)
		})
		if err != nil {
			return err
		}
	}
	// The metrics count each call, as if it had come alone.
	counter := exchange{s: s, begin: time.Now(), app: rest.AppOf(c.R), name: state.FunctionName(c.R.PathValue("name"))}
	out, calls, err := s.submit(c, &bulk)
	if err != nil {
		counter.countFailure(rest.FailureOf(err).Status)
		return err
	}
	for i := range calls {
		if why := calls[i].Refused; why == nil {
			counter.count(http.StatusAccepted)
		} else {
			counter.countFailure(rest.FailureOf(why).Status)
		}
	}
	return c.Reply(http.StatusOK, out)
}

// readPacked reads a request with many payloads. The limit of a single one does not apply to it.
func (s *Handler) readPacked(c *rest.Request) ([]byte, error) {
	if n := c.R.ContentLength; n >= 0 && n <= min(s.Bodies.Max, rest.MaxDocument) {
		return s.Bodies.Read(c.W, c.R, nil)
	}
	body, err := rest.ReadAll(c.W, c.R, rest.MaxDocument)
	if err != nil {
		return nil, rest.BodyError(err)
	}
	rest.SetReadDeadline(c.W, time.Time{})
	return body, nil
}

// submit stores the calls, and also returns them.
func (s *Handler) submit(c *rest.Request, bulk *submission.Bulk) (wire.Submitted, []dispatch.Submission, error) {
	if s.Drain.Started() {
		return wire.Submitted{}, nil, plugins.ErrDraining
	}
	bulk.Shared = plugins.NewCall(c.ID, string(rest.AppOf(c.R)), c.R.PathValue("name"), "", nil)
	bulk.Shared.Qualifier = bulk.Qualifier
	bulk.Shared.Trace = traceparent(c.R)
	bulk.Shared.Caller = string(c.Caller.ID)
	bulk.NameObjects = func(call *dispatch.Submission, input, output *wire.ObjectRef) error {
		return s.nameObjects(call, c.Caller, input, output)
	}
	return bulk.Submit(c.R.Context(), s.Async)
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
