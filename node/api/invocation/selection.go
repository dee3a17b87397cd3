package invocation

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/covey-dev/covey/events/async"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/api/submission"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
)

// Selection counts groups, and acts on the calls that a selector matches. [async.Calls] implements it.
type Selection interface {
	Group(ctx context.Context, app, group string, wait time.Duration) (*eventspb.GroupInfo, error)
	SetReport(ctx context.Context, app, group string, report, failures []byte) error
	Report(ctx context.Context, app, group string) (report, failures []byte, _ error)
	CancelAllRisk(ctx context.Context, app string, sel async.Selector) (risk string, err error)
	CancelAll(ctx context.Context, app string, sel async.Selector) (int, error)
	RedriveAll(ctx context.Context, app string, sel async.Selector) (int, error)
}

func (s *Handler) selectionRoutes() []rest.Route {
	return []rest.Route{
		// Group counts the calls and messages of a group. With wait, it answers as soon as none of them waits or runs.
		{Method: "GET", Path: "/v1/apps/{app}/groups/{group}", Action: auth.Invoke, Handle: s.getGroup, Out: wire.Group{}, Params: "wait"},
		// ReportMap tells the cluster how far the map is whose calls form a group. The group's counts show the last report for a day.
		{Method: "PUT", Path: "/v1/apps/{app}/groups/{group}/map", Action: auth.Invoke, Handle: rest.WithBody(s.reportMap), In: wire.MapReport{}},
		// CancelInvocations cancels the waiting and running calls that a selector matches, however many they are. The selector must not be empty.
		{
			Method: "POST", Path: "/v1/apps/{app}/invocations/cancel", Action: auth.Invoke, Handle: rest.WithBody(s.cancelInvocations),
			In: wire.Selector{}, Out: wire.Affected{}, Audited: true,
		},
		// RedriveInvocations gives the failed calls that a selector matches new attempts, however many they are.
		{
			Method: "POST", Path: "/v1/apps/{app}/invocations/redrive", Action: auth.Invoke, Handle: rest.WithBody(s.redriveInvocations),
			In: wire.Selector{}, Out: wire.Affected{}, Audited: true, Once: true,
		},
	}
}

// getGroup serves GET …/groups/{group}.
func (s *Handler) getGroup(c *rest.Request) error {
	app, group := string(rest.AppOf(c.R)), c.R.PathValue("group")
	q := c.Query()
	wait := q.Duration("wait", 0)
	if q.Err != nil {
		return q.Err
	}
	if err := wire.CheckGroup(group); err != nil {
		return rest.BadRequest(err.Error())
	}
	ctx, cancel := c.UntilDrain()
	defer cancel()
	info, err := s.Async.Group(ctx, app, group, wait)
	if draining := ctx.Err() != nil && c.R.Context().Err() == nil; err != nil && draining {
		info, err = s.Async.Group(c.R.Context(), app, group, 0)
	}
	if err != nil {
		return err
	}
	out := submission.Group(group, info)
	report, failures, err := s.Async.Report(c.R.Context(), app, group)
	if err == nil {
		out.Map, err = submission.MapReport(report, failures)
	}
	if err != nil {
		return err
	}
	return c.Reply(http.StatusOK, out)
}

// maxReport limits a map's report without its failed inputs, in bytes.
const maxReport = 8 << 10

// reportMap serves PUT …/groups/{group}/map.
func (s *Handler) reportMap(c *rest.Request, in wire.MapReport) error {
	group := c.R.PathValue("group")
	in.Updated = s.Clock.Now().UTC()
	var failures []byte
	if in.Failures != nil {
		failures, _ = json.Marshal(in.Failures) // it has only strings and integers
		in.Failures = nil
	}
	report, err := json.Marshal(in)
	if err := errors.Join(err, wire.CheckGroup(group)); err != nil {
		return rest.BadRequest(err.Error())
	}
	switch {
	case !slices.Contains([]string{wire.MapRunning, wire.MapFinished, wire.MapStopped}, in.Status):
		return rest.BadRequest("status must be running, finished or stopped")
	case min(in.Total, in.Succeeded, in.Failed) < 0:
		return rest.BadRequest("a count must not be negative")
	case len(report) > maxReport:
		return rest.BadRequest(fmt.Sprintf("the report has %d bytes; the limit is %d", len(report), maxReport))
	case len(failures) > wire.MaxMapFailures:
		return rest.BadRequest(fmt.Sprintf("the report's failures have %d bytes; the limit is %d", len(failures), wire.MaxMapFailures))
	}
	if err := s.Async.SetReport(c.R.Context(), string(rest.AppOf(c.R)), group, report, failures); err != nil {
		return err
	}
	return c.NoContent()
}

// cancelInvocations serves POST …/invocations/cancel.
func (s *Handler) cancelInvocations(c *rest.Request, in wire.Selector) error {
	risk, err := s.Async.CancelAllRisk(c.R.Context(), string(rest.AppOf(c.R)), async.Selector(in))
	if err != nil {
		return err
	}
	if err := c.RefuseUnconfirmed(risk); err != nil {
		return err
	}
	return affect(c, in, s.Async.CancelAll)
}

// redriveInvocations serves POST …/invocations/redrive.
func (s *Handler) redriveInvocations(c *rest.Request, in wire.Selector) error {
	return affect(c, in, s.Async.RedriveAll)
}

// affect runs an operation on the selected calls, and responds with their number.
func affect(c *rest.Request, in wire.Selector, do func(context.Context, string, async.Selector) (int, error)) error {
	rest.SetReadDeadline(c.W, time.Time{}) // its end would cancel the work on a large backlog
	n, err := do(c.R.Context(), string(rest.AppOf(c.R)), async.Selector(in))
	c.AuditDetail(fmt.Sprintf("calls=%d function=%.64s group=%.64q", n, in.Function, in.Group))
	if err != nil {
		return err
	}
	return c.Reply(http.StatusOK, wire.Affected{Affected: n})
}
