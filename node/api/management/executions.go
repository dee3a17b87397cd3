package management

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/durable"
	"github.com/covey-dev/covey/events/durable/durablepb"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/internal/printable"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// maxAnswer has room for a callback's result of 1 MiB, however JSON escapes it.
	maxAnswer = 7 << 20
	// reconcileTimeout bounds how long a deletion waits for its executions to stop. The leader stops the rest.
	reconcileTimeout = 20 * time.Second
)

// Executions serves durable executions, and guards the deletions that would stop them. It is safe for concurrent use.
type Executions struct {
	// Engine is nil if the node has no events.
	Engine *durable.Engine
}

// Routes lists the endpoints that s serves.
func (s Executions) Routes() []rest.Route {
	const execution = "/v1/apps/{app}/executions/{name}/{execution}"
	routes := []rest.Route{
		// Executions lists an app's durable executions, newest first. With a prefix, it lists those of one function by name.
		{Method: "GET", Path: "/v1/apps/{app}/executions", Action: auth.Read, Handle: s.list, Out: wire.Executions{}, Params: "function execution.status execution.version execution.prefix group open marker max"},
		// Execution describes an execution, with a timeline of its latest events. Inputs, results and callback IDs
		// also need the invoke scope.
		{Method: "GET", Path: execution, Action: auth.Read, Handle: s.show, Out: wire.ExecutionDetail{}, Params: "marker max"},
		// StopExecution ends an execution, unless it has ended. It does not interrupt a running step. Whoever may start one may stop it.
		{Method: "POST", Path: execution + "/stop", Action: auth.Invoke, Audited: true, Handle: s.change(durable.Stopped), In: wire.ExecutionChange{}, Out: wire.Execution{}},
		// PauseExecution stops invoking the function for an open execution. Its timers and callbacks go on.
		{Method: "POST", Path: execution + "/pause", Action: auth.Deploy, Handle: s.change(durable.Paused), In: wire.ExecutionChange{}, Out: wire.Execution{}},
		// ResumeExecution continues a paused or failed execution, or moves an open one to another version. Finished steps do
		// not run again. It fails with 409, and keeps the execution as it was, if the version cannot replay the history.
		{Method: "POST", Path: execution + "/resume", Action: auth.Deploy, Handle: s.change(durable.Running), In: wire.ExecutionChange{}, Out: wire.Execution{}},
		// DeleteExecution deletes an execution that has ended, which frees its name.
		{Method: "DELETE", Path: execution, Action: auth.Deploy, Handle: s.remove},
		// AnswerCallback answers a callback. It fails with 409 unless an execution waits for it.
		{Method: "POST", Path: "/v1/apps/{app}/callbacks", Action: auth.Invoke, Handle: s.answer, In: wire.CallbackAnswer{}, Once: true},
	}
	if s.Engine == nil {
		for i := range routes {
			routes[i].Handle = func(*rest.Request) error { return rest.ErrNoEvents }
		}
	}
	return routes
}

func pagingOf(q *rest.Query) durable.Paging {
	return durable.Paging{Marker: q.Get("marker"), Limit: q.Int("max", 0, 0, math.MaxInt32)}
}

func (s Executions) list(c *rest.Request) error {
	in := c.Query()
	q := durable.Query{
		Function: in.Get("function"), Group: in.Get("group"), Version: in.Uint("version"), Paging: pagingOf(in),
		Status: strings.ToUpper(in.Get("status")), Open: in.Bool("open"),
	}
	known := q.Status == "" || slices.Contains(durable.Statuses(), q.Status)
	in.Check(known, "the status must be one of %s", strings.ToLower(strings.Join(durable.Statuses(), ", ")))
	prefix := in.Get("prefix")
	in.Check(prefix == "" || q.Function != "", "a prefix needs a function")
	if in.Err != nil {
		return in.Err
	}
	out, err := s.explainedPage(c, prefix, q)
	if err != nil {
		return err
	}
	if q.Open && q.Function != "" && q.Marker == "" {
		if out.Callers, err = s.callers(c, c.View(), state.FunctionKey{App: rest.AppOf(c.R), Name: state.FunctionName(q.Function)}); err != nil {
			return err
		}
	}
	return c.Reply(http.StatusOK, out)
}

func (s Executions) page(c *rest.Request, q durable.Query) (*wire.Executions, error) {
	found, next, err := s.Engine.List(c.R.Context(), string(rest.AppOf(c.R)), q)
	return executionsView(found, next), err
}

func executionsView(found []*durablepb.Execution, next string) *wire.Executions {
	out := &wire.Executions{Items: []wire.Execution{}, Next: next}
	for _, x := range found {
		out.Items = append(out.Items, executionView(x))
	}
	return out
}

// explainedPage is page with a search by name, and with the reasons of failures.
func (s Executions) explainedPage(c *rest.Request, prefix string, q durable.Query) (_ *wire.Executions, err error) {
	ctx, app := c.R.Context(), string(rest.AppOf(c.R))
	var found []*durablepb.Execution
	var next string
	if prefix == "" {
		found, next, err = s.Engine.List(ctx, app, q)
	} else {
		found, next, err = s.Engine.Search(ctx, app, prefix, q)
	}
	if err != nil {
		return nil, err
	}
	out := executionsView(found, next)
	var reading errgroup.Group
	reading.SetLimit(16)
	for i, x := range found {
		if item := &out.Items[i]; item.Failures > 0 || item.Status == "failed" {
			reading.Go(func() error {
				why, _ := s.Engine.LastFailure(ctx, durable.RefOf(x)) // the list is useful without it
				line, _, _ := strings.Cut(why.String(), "\n")
				item.Reason = printable.Text(line, 200)
				return nil
			})
		}
	}
	return out, reading.Wait()
}

// find returns the execution in the request's path.
func (s Executions) find(c *rest.Request) (durable.Ref, error) {
	app := string(rest.AppOf(c.R))
	function := c.R.PathValue("name")
	name := c.R.PathValue("execution")
	x, err := s.Engine.Find(c.R.Context(), app, function, name)
	if errors.Is(err, durable.ErrNotFound) {
		err = rest.NotFound(fmt.Sprintf("%s/%s has no execution %s, or its retention has passed; see `covey execution list`", app, function, name))
	}
	return durable.RefOf(x), err
}

// repair resumes an execution, unless the client has yet to confirm a risk.
func (s Executions) repair(c *rest.Request, ref durable.Ref, in wire.ExecutionChange) (*durablepb.Execution, error) {
	risk, err := s.Engine.RepairRisk(c.R.Context(), ref, in.Version)
	if err != nil {
		return nil, err
	}
	if err := c.RefuseUnconfirmed(risk); err != nil {
		return nil, err
	}
	return s.Engine.Repair(c.R.Context(), ref, in.Version, in.Reason)
}

// change returns the handler that gives an execution a status.
func (s Executions) change(status string) func(*rest.Request) error {
	return func(c *rest.Request) error {
		var in wire.ExecutionChange
		if err := c.Decode(&in); err != nil {
			return err
		}
		var x *durablepb.Execution
		ref, err := s.find(c)
		switch ctx := c.R.Context(); {
		case err != nil:
		case status == durable.Stopped:
			x, err = s.Engine.Stop(ctx, ref, &durable.Failure{Type: "Stopped", Message: in.Reason})
		case status == durable.Paused:
			x, err = s.Engine.Pause(ctx, ref, in.Reason, in.PauseTimeout)
		default:
			x, err = s.repair(c, ref, in)
		}
		if err != nil {
			return err
		}
		c.AuditDetail(fmt.Sprintf("status=%s version=%d", strings.ToLower(x.Status), x.Version))
		return c.Reply(http.StatusOK, executionView(x))
	}
}

func (s Executions) remove(c *rest.Request) error {
	if ref, err := s.find(c); err != nil {
		return err
	} else if err := s.Engine.Delete(c.R.Context(), ref); err != nil {
		return err
	}
	c.AuditDetail("with its history")
	return c.NoContent()
}

func (s Executions) answer(c *rest.Request) error {
	var in wire.CallbackAnswer
	if err := c.DecodeUpTo(&in, maxAnswer); err != nil {
		return err
	}
	answer := durable.Answer{Result: []byte(in.Result), Heartbeat: in.Heartbeat}
	switch ref, err := durable.ParseCallback(in.ID); {
	case err != nil:
		return err
	case ref.App != string(rest.AppOf(c.R)): // the router has only authorized the path
		return rest.NotFound("the callback belongs to app " + ref.App)
	case in.Result != "" && in.Error != "", in.Heartbeat && (in.Result != "" || in.Error != ""):
		return rest.BadRequest("answer a callback with only one of result, error and heartbeat")
	case in.Error != "":
		answer.Failure = &durable.Failure{Message: in.Error}
	}
	if err := s.Engine.Callback(c.R.Context(), in.ID, answer); err != nil {
		return err
	}
	return c.NoContent()
}

// possible reports whether a function, or with "" any of the request's app, can have open executions.
// Deleting the others does not depend on the events group.
func (s Executions) possible(c *rest.Request, view *state.View, function string) bool {
	return s.Engine != nil && slices.ContainsFunc(view.StoredFunctions(rest.AppOf(c.R)), func(f *state.Function) bool {
		return (function == "" || function == string(f.Name)) && slices.ContainsFunc(f.Versions, func(v *state.Version) bool { return v.Config.GetDurable() })
	})
}

// open names the open executions that match q, or returns "" if there are none.
func (s Executions) open(c *rest.Request, view *state.View, q durable.Query) (string, error) {
	q.Open = true
	if !s.possible(c, view, q.Function) {
		return "", nil
	}
	page, err := s.page(c, q)
	if err != nil {
		return "", fmt.Errorf("look for open executions: %w", err)
	}
	return page.OpenNames(), nil
}

// inUse returns the versions of the request's app that open executions need.
func (s Executions) inUse(c *rest.Request, view *state.View) (versions []*state.Version, _ error) {
	if !s.possible(c, view, "") {
		return nil, nil
	}
	keys, err := s.Engine.VersionsInUse(c.R.Context(), string(rest.AppOf(c.R)))
	if err != nil {
		return nil, fmt.Errorf("look for open executions: %w", err)
	}
	for _, key := range keys {
		if v := view.Version(key); v != nil {
			versions = append(versions, v)
		}
	}
	return versions, nil
}

// callers names the versions of other functions whose open executions may call a function, or returns "".
func (s Executions) callers(c *rest.Request, view *state.View, key state.FunctionKey) (string, error) {
	versions, err := s.inUse(c, view)
	call := permission.Request{Kind: "function", App: string(key.App), Name: string(key.Name), Action: permission.Invoke}
	var names []string
	for _, v := range versions {
		if v.Key.Function != key.Name && view.Permits(key.App, state.PermissionsOf(v.Config), call) == nil {
			names = append(names, v.Key.String())
		}
	}
	return strings.Join(names[:min(len(names), 5)], ", "), err
}

// checkDeletion refuses to delete a function, or with "" an app, that open executions need, unless the request confirms it.
func (s Executions) checkDeletion(c *rest.Request, view *state.View, function string) error {
	if c.R.URL.Query().Get("executions") == "true" {
		return nil
	}
	names, err := s.open(c, view, durable.Query{Function: function})
	effect := "this would stop " + names
	if key := (state.FunctionKey{App: rest.AppOf(c.R), Name: state.FunctionName(function)}); err == nil && names == "" && view.Function(key.App, key.Name) != nil {
		names, err = s.callers(c, view, key)
		effect = "the open executions of " + names + " may call it"
	}
	if names != "" {
		return rest.Error(http.StatusConflict, wire.CodeConflict, "nothing was deleted, because "+effect+"; to delete anyway, repeat the command and confirm (in the API, pass executions=true)")
	}
	return err
}

// reconcile stops the executions of what the request has deleted. before is the state that still had it.
func (s Executions) reconcile(c *rest.Request, before *state.View, function string) {
	if !s.possible(c, before, function) {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.R.Context()), reconcileTimeout)
	defer cancel()
	if err := s.Engine.Reconcile(ctx, string(rest.AppOf(c.R))); err != nil {
		c.W.Header().Set(wire.HeaderWarning, "the leader will stop the remaining executions in the background: "+rest.FailureOf(err).Detail)
	}
}

// ifUnused calls remove to delete a version, unless open executions run on it.
func (s Executions) ifUnused(c *rest.Request, view *state.View, key state.VersionKey, remove func() error) error {
	if v := view.Version(key); s.Engine == nil || v == nil || !v.Config.GetDurable() {
		return remove()
	}
	err := s.Engine.IfUnused(c.R.Context(), key, func(ctx context.Context) error {
		defer func(r *http.Request) { c.R = r }(c.R)
		c.R = c.R.WithContext(ctx) // the proposal must end while the version still refuses new executions
		return remove()
	})
	if !errors.Is(err, durable.ErrInUse) {
		return err
	}
	names, _ := s.open(c, view, durable.Query{Function: string(key.Function), Version: uint64(key.Number)}) // it is refused either way
	return rest.Error(http.StatusConflict, wire.CodeConflict,
		fmt.Sprintf("%s is needed by %s; wait, or use `covey execution resume --version` or `covey execution stop`", key, cmp.Or(names, "open executions")))
}
