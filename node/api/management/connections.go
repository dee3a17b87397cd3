package management

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/events/notify"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/deploy"
	"github.com/covey-dev/covey/node/passon"
)

// Connector tests the servers of connections. [connector.Manager] implements it.
type Connector interface {
	Check(ctx context.Context, c *clusterpb.Connection) error
	CheckFeed(ctx context.Context, view *state.View, t *clusterpb.Trigger, s *clusterpb.Source) error
	BeginTrigger(ctx context.Context, t *clusterpb.Trigger, revision uint64) error
	AwaitSource(ctx context.Context, key state.SourceKey, revision uint64) error
	Deleting(ctx context.Context, view *state.View, app, name string, remove func() error) error
	Statuses(ctx context.Context, app string) []connector.Status
	ClearIncidents(ctx context.Context, app, connection string) error
}

// Notifier seals the credentials of HTTP and SMTP connections, and sends events as [notify.Sender] does.
type Notifier interface {
	Seal(ctx context.Context, name string, secret []byte) ([]byte, error)
	Send(ctx context.Context, app, connection string, e notify.Event) error
}

// Connections serves the definitions of connections. It is safe for concurrent use.
type Connections struct {
	Connector Connector
	Notifier  Notifier
	Clock     clock.Clock
	// PassOnProblems may be nil.
	PassOnProblems func(ctx context.Context, app string) []passon.Problem
}

// Routes lists the routes that s serves.
func (s Connections) Routes() []rest.Route {
	const one = "/v1/apps/{app}/connections/{connection}"
	return []rest.Route{
		// Connections lists an app's connections, with their lag and errors.
		{Method: "GET", Path: "/v1/apps/{app}/connections", Action: auth.Read, Handle: s.list, Out: wire.List[wire.Connection]{}, Params: "consistent"},
		// Connection describes a connection, without its credentials.
		{Method: "GET", Path: one, Action: auth.Read, Handle: s.get, Out: wire.Connection{}, Params: "consistent"},
		// PutConnection creates or replaces a connection. It first tests Kafka, NATS and PostgreSQL for up to 15 s.
		{Method: "PUT", Path: one, Action: auth.Deploy, Handle: s.put, In: wire.ConnectionSpec{}, Params: "If-None-Match"},
		// DeleteConnection deletes a connection. It fails if a trigger or a source uses it.
		{Method: "DELETE", Path: one, Action: auth.Deploy, Handle: deleteResource[*clusterpb.Connection]},
		// TestConnection sends one event to an HTTP or SMTP server without retries, and waits up to 30 s for the answer.
		{Method: "POST", Path: one + "/test", Action: auth.Deploy, Handle: rest.WithBody(s.test), In: wire.ConnectionTest{}, Out: wire.ConnectionTestResult{}, Once: true},
		// PauseConnection makes the cluster leave a connection's server alone. Its events wait, and publishing to it fails.
		{Method: "POST", Path: one + "/pause", Action: auth.Deploy, Handle: pauseConnection(true)},
		// ResumeConnection ends a pause. A restored cluster starts with all its connections paused.
		{Method: "POST", Path: one + "/resume", Action: auth.Deploy, Handle: pauseConnection(false)},
		// ClearIncidents forgets the incidents of a connection's triggers and sources.
		{Method: "POST", Path: one + "/clear", Action: auth.Deploy, Handle: s.clear},
	}
}

func (s Connections) list(c *rest.Request) error { return listResources(c, s.viewer(c)) }
func (s Connections) get(c *rest.Request) error  { return getResource(c, s.viewer(c)) }

// viewer returns a function that describes the connections of the request's app.
func (s Connections) viewer(c *rest.Request) func(*state.View, *clusterpb.Connection) wire.Connection {
	statuses := map[string]connector.Status{}
	if s.Connector != nil {
		for _, status := range s.Connector.Statuses(c.R.Context(), string(rest.AppOf(c.R))) {
			statuses[status.Connection.GetName()] = status
		}
	}
	failures := sync.OnceValue(func() map[string]string { return s.passOnFailures(c) })
	return func(view *state.View, p *clusterpb.Connection) wire.Connection {
		status := statuses[p.GetName()]
		out := wire.Connection{
			App: p.GetApp(), Name: p.GetName(), HeaderNames: p.GetHeaderNames(), State: "ok",
			Updated:        time.UnixMilli(p.GetUpdatedUnixMs()).UTC(),
			ConnectionSpec: deploy.SpecOfConnection(p),
		}
		switch {
		case state.PassesOn(p) && failures()[p.GetName()] != "":
			out.State = "failed"
			out.Error = failures()[p.GetName()]
		case !state.IsEngine(p):
			out.State = "unchecked"
			for _, user := range view.ConnectionUsers(p) {
				out.UsedBy = append(out.UsedBy, wire.ConnectionUser{Name: strings.Replace(user, "/", "/"+p.GetApp()+"/", 1)})
			}
		case !status.Checked:
			out.State = "pending"
		case status.Failure != nil:
			out.State = "failed"
			out.Error = status.Failure.String()
		}
		if err := state.CheckNotPaused(p); err != nil {
			out.State = "paused"
			out.Error = err.Error()
		}
		for _, f := range status.Feeds {
			user := wire.ConnectionUser{Name: f.Name, Group: f.ServerGroup(), Lag: f.Lag, Paused: f.Trigger.GetPaused()}
			for _, p := range f.Problems {
				user.Error = cmp.Or(user.Error, p.String())
				user.Problems = append(user.Problems, wire.ConnectionProblem(p))
			}
			for _, p := range f.Incidents {
				user.Incidents = append(user.Incidents, wire.ConnectionProblem(p))
			}
			if user.Error != "" && out.Error == "" {
				out.State = "degraded"
			}
			if f.Copies {
				user.RetainedBytes = f.Lag
				user.Lag = 0
			}
			out.UsedBy = append(out.UsedBy, user)
		}
		return out
	}
}

// passOnFailures returns a problem for each connection to AWS that has any, by its name.
func (s Connections) passOnFailures(c *rest.Request) map[string]string {
	failures := map[string]string{}
	if s.PassOnProblems != nil {
		for _, p := range s.PassOnProblems(c.R.Context(), string(rest.AppOf(c.R))) {
			failures[p.Connection] = p.Text + "; " + p.Remedy
		}
	}
	return failures
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// put stores an engine only if its server accepts it. It always replaces a receiver's URL and headers
// together, and likewise an endpoint and its access key. Otherwise a deployer could send the stored credentials to a server of their own.
func (s Connections) put(c *rest.Request) error {
	return putResource(c, func(p *clusterpb.Connection, in *wire.ConnectionSpec) error {
		old := c.View().Connection(state.AppName(p.GetApp()), p.GetName())
		deploy.KeepConnection(c.Known(), in, old)
		p.PasswordSecret = in.PasswordSecret
		p.Ca = in.CA
		p.Certificate = in.Certificate
		p.KeySecret = in.KeySecret
		secret, err := passon.Parse(p, setting.StructOf(in))
		_ = warnIfPaused(c, state.CheckNotPaused(old))
		switch {
		case err != nil:
			return rest.BadRequest(err.Error())
		case !state.IsEngine(p):
			p.Sealed, err = s.Notifier.Seal(c.R.Context(), notify.SealName(p), secret)
			return err
		case s.Connector == nil:
			return rest.ErrNoEvents
		}
		if err := s.Connector.Check(c.R.Context(), p); err != nil {
			return rest.BadRequest(err.Error())
		}
		for _, warning := range deploy.ConnectionWarnings(p) {
			c.W.Header().Add(wire.HeaderWarning, warning)
		}
		return nil
	})
}

// test reports a failed send in a 200 response, so that clients do not repeat it.
func (s Connections) test(c *rest.Request, in wire.ConnectionTest) error {
	_, p, err := findResource[*clusterpb.Connection](c)
	if err != nil {
		return err
	} else if !state.IsReceiver(p) {
		return rest.BadRequest("only HTTP and SMTP connections receive events; `covey connection list` shows whether the others work")
	}
	event := notify.Event{ID: rest.NewID(), Time: s.Clock.Now(), Attributes: in.Attributes, ContentType: in.ContentType, Body: in.Data}
	return c.Reply(http.StatusOK, wire.ConnectionTestResult{Error: errorText(s.Notifier.Send(c.R.Context(), p.GetApp(), p.GetName(), event))})
}

func pauseConnection(paused bool) func(*rest.Request) error {
	return func(c *rest.Request) error {
		op := &clusterpb.PauseConnection{App: string(rest.AppOf(c.R)), Name: c.R.PathValue("connection"), Paused: paused}
		return c.Commit(&clusterpb.Command{Op: &clusterpb.Command_PauseConnection{PauseConnection: op}})
	}
}

// warnIfPaused turns [state.ErrPaused] into the response's warning, and returns any other error.
func warnIfPaused(c *rest.Request, err error) error {
	if !errors.Is(err, state.ErrPaused) {
		return err
	}
	c.W.Header().Set(wire.HeaderWarning, err.Error())
	return nil
}

func (s Connections) clear(c *rest.Request) error {
	_, p, err := findResource[*clusterpb.Connection](c)
	if err != nil {
		return err
	} else if s.Connector == nil {
		return rest.ErrNoEvents
	} else if err := s.Connector.ClearIncidents(c.R.Context(), p.GetApp(), p.GetName()); err != nil {
		return err
	}
	return c.NoContent()
}

// checkFeed tests the server of a trigger or a source, if it has one.
func (s *Triggers) checkFeed(c *rest.Request, view *state.View, t *clusterpb.Trigger, source *clusterpb.Source) error {
	if s.Connector == nil {
		return nil
	} else if err := warnIfPaused(c, s.Connector.CheckFeed(c.R.Context(), view, t, source)); err != nil {
		return rest.BadRequest(err.Error())
	}
	return nil
}

// deleteAndRelease calls remove, and then deletes what servers keep for the request's app, or only for
// the source with that name.
func deleteAndRelease(c *rest.Request, engines Connector, view *state.View, name string, remove func() error) error {
	if engines == nil {
		return remove()
	}
	err := engines.Deleting(c.R.Context(), view, string(rest.AppOf(c.R)), name, remove)
	if errors.Is(err, connector.ErrNotReleased) {
		return rest.Error(http.StatusConflict, wire.CodeConflict, err.Error())
	}
	return warnIfPaused(c, err)
}
