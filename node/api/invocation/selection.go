package invocation

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/async"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/api/submission"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
)

func (s *Handler) selectionRoutes() []rest.Route {
	return []rest.Route{
		// Group counts the calls and messages of a group. With wait, it answers as soon as none of them waits or runs.
		{Method: "GET", Path: "/v1/apps/{app}/groups/{group}", Action: auth.Invoke, Handle: s.getGroup, Out: wire.Group{}, Params: "wait"},
		// ReportMap tells the cluster how far the map is whose calls form a group. The group's counts show the last report for a day.
		{Method: "PUT", Path: "/v1/apps/{app}/groups/{group}/map", Action: auth.Invoke, Handle: rest.WithBody(s.reportMap), In: wire.MapReport{}},
		// CancelInvocations cancels the waiting and running calls that a selector matches, however many they are. The selector must not be empty.
		{
			Method: "POST", Path: "/v1/apps/{app}/invocations/cancel", Action: auth.Invoke, Handle: s.actOnSelected(submission.Calls.CancelAll),
			In: wire.Selector{}, Out: wire.Affected{}, Audited: true,
		},
		// RedriveInvocations gives the failed calls that a selector matches new attempts, however many they are.
		{
			Method: "POST", Path: "/v1/apps/{app}/invocations/redrive", Action: auth.Invoke, Handle: s.actOnSelected(submission.Calls.RedriveAll),
			In: wire.Selector{}, Out: wire.Affected{}, Audited: true, Once: true,
		},
		// DeleteInvocations deletes the results of the finished calls that a selector matches, however many they are.
		// A failed call keeps its dead letter. The selector must not be empty.
		{
			Method: "POST", Path: "/v1/apps/{app}/invocations/delete", Action: auth.Invoke, Handle: s.actOnSelected(submission.Calls.DeleteAll),
			In: wire.Selector{}, Out: wire.Affected{}, Audited: true,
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
	ctx, cancel := c.UntilDrain()
	defer cancel()
	out, err := submission.Counts(ctx, s.Async, app, group, wait)
	if draining := ctx.Err() != nil && c.R.Context().Err() == nil; err != nil && draining {
		out, err = submission.Counts(c.R.Context(), s.Async, app, group, 0)
	}
	if err != nil {
		return err
	}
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

// principalOf returns the caller of a request, who needs a scope in each app that its selector names.
func principalOf(c *rest.Request, action auth.Action) submission.Principal {
	return submission.Principal{App: string(rest.AppOf(c.R)), May: func(app, _ string) error { return c.Caller.Allows(action, state.AppName(app)) }}
}

// listInvocations serves GET …/invocations.
func (s *Handler) listInvocations(c *rest.Request) error {
	q := c.Query()
	for _, name := range [...]string{"function", "group", "status", "error_type", "cause", "since", "until"} {
		if q.Has(name) && q.Get(name) == "" {
			return submission.EmptyField(name)
		}
	}
	page := async.Query{Jobs: q.Bool("jobs"), Marker: q.Get("marker"), Limit: q.Int("limit", 100, 1, async.MaxList)}
	in := wire.Selector{
		Function: q.Get("function"), Group: q.Get("group"), Status: q.Get("status"), ErrorType: q.Get("error_type"), Cause: q.Get("cause"),
		Since: q.Time("since"), Until: q.Time("until"),
	}
	if q.Bool("running") {
		q.Check(in.Status == "" || in.Status == async.StatusRunning, "running contradicts status; leave out one of them")
		in.Status = async.StatusRunning
	}
	if q.Err != nil {
		return q.Err
	}
	out, err := principalOf(c, auth.Read).List(c.R.Context(), s.Async, in, page)
	if err != nil {
		return err
	}
	return c.Reply(http.StatusOK, out)
}

// actOnSelected returns the handler that applies an action to the calls that the body selects, and responds with their number.
func (s *Handler) actOnSelected(act submission.Action) func(*rest.Request) error {
	return rest.WithBody(func(c *rest.Request, text json.RawMessage) error {
		in, err := submission.DecodeSelector(text, c.Unmarshal)
		if err != nil {
			return err
		}
		rest.SetReadDeadline(c.W, time.Time{}) // its end would cancel the work on a large backlog
		out, err := principalOf(c, auth.Invoke).Act(c.R.Context(), s.Async, act, in)
		c.AuditDetail(fmt.Sprintf("calls=%d function=%.64s group=%.64q", out.Affected, in.Function, in.Group))
		if err != nil {
			return err
		}
		return c.Reply(http.StatusOK, out)
	})
}
