package management

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
)

// Connector tests the servers of connections. [connector.Manager] implements it.
type Connector interface {
	Check(ctx context.Context, c *clusterpb.Connection) error
	CheckFeed(ctx context.Context, t *clusterpb.Trigger, s *clusterpb.Source) error
	AwaitSource(ctx context.Context, key state.SourceKey, revision uint64) error
	Deleting(ctx context.Context, view *state.View, app, name string, remove func() error) error
	Statuses(ctx context.Context, app string) []connector.Status
}

// Connections serves the definitions of connections. It is safe for concurrent use.
type Connections struct{ Connector Connector }

// Routes lists the routes that s serves.
func (s Connections) Routes() []rest.Route {
	const one = "/v1/apps/{app}/connections/{connection}"
	return []rest.Route{
		// Connections lists an app's connections, with their lag and errors.
		{Method: "GET", Path: "/v1/apps/{app}/connections", Action: auth.Read, Handle: s.list, Out: wire.List[wire.Connection]{}, Params: "consistent"},
		// PutConnection creates or replaces a connection, after a test that takes up to 15 s.
		{Method: "PUT", Path: one, Action: auth.Deploy, Handle: s.put, In: wire.ConnectionSpec{}},
		// DeleteConnection deletes a connection. It fails if a trigger or a source uses it.
		{Method: "DELETE", Path: one, Action: auth.Deploy, Handle: s.delete},
	}
}

func (s Connections) list(c *rest.Request) error {
	if _, err := c.View(); err != nil {
		return err
	} else if s.Connector == nil {
		return rest.ErrNoEvents
	}
	out := wire.List[wire.Connection]{Items: []wire.Connection{}}
	for _, status := range s.Connector.Statuses(c.R.Context(), string(rest.AppOf(c.R))) {
		p := status.Connection
		item := wire.Connection{
			App: p.GetApp(), Name: p.GetName(), Checked: status.Checked, Error: errorText(status.Err), Updated: time.UnixMilli(p.GetUpdatedUnixMs()).UTC(),
			ConnectionSpec: wire.ConnectionSpec{
				URL: p.GetUrl(), PasswordSecret: p.GetPasswordSecret(), CA: p.GetCa(), Certificate: p.GetCertificate(), KeySecret: p.GetKeySecret(),
			},
		}
		for _, f := range status.Feeds {
			feed := wire.Feed{Name: f.Name, Group: f.Group, Lag: f.Lag, Error: errorText(f.Err)}
			if f.Copies {
				feed.Lag, feed.RetainedBytes = 0, f.Lag
			}
			item.Feeds = append(item.Feeds, feed)
		}
		out.Items = append(out.Items, item)
	}
	return c.Reply(http.StatusOK, out)
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// put stores a connection only if its server accepts it.
func (s Connections) put(c *rest.Request) error {
	var in wire.ConnectionSpec
	if err := c.Decode(&in); err != nil {
		return err
	} else if s.Connector == nil {
		return rest.ErrNoEvents
	}
	p := &clusterpb.Connection{
		App: string(rest.AppOf(c.R)), Name: c.R.PathValue("connection"), AllowPrivate: c.Caller.Allows(auth.Admin, auth.Cluster) == nil,
		Url: in.URL, PasswordSecret: in.PasswordSecret, Ca: in.CA, Certificate: in.Certificate, KeySecret: in.KeySecret,
	}
	if err := s.Connector.Check(c.R.Context(), p); err != nil {
		return rest.BadRequest(err.Error())
	}
	if _, err := c.Propose(state.Put(p)); err != nil {
		return err
	}
	return c.NoContent()
}

func (s Connections) delete(c *rest.Request) error {
	if _, err := c.Propose(state.Delete(&clusterpb.Connection{App: string(rest.AppOf(c.R)), Name: c.R.PathValue("connection")})); err != nil {
		return err
	}
	return c.NoContent()
}

// checkFeed tests the server of a trigger or a source, if it has one.
func (s *Triggers) checkFeed(c *rest.Request, t *clusterpb.Trigger, source *clusterpb.Source) error {
	if s.Connector == nil {
		return nil
	} else if err := s.Connector.CheckFeed(c.R.Context(), t, source); err != nil {
		return rest.BadRequest(err.Error())
	}
	return nil
}

// releasing calls remove, and then deletes what servers keep for the request's app, or only for
// the feed with that name.
func releasing(c *rest.Request, engines Connector, view *state.View, name string, remove func() error) error {
	if engines == nil {
		return remove()
	}
	err := engines.Deleting(c.R.Context(), view, string(rest.AppOf(c.R)), name, remove)
	if errors.Is(err, connector.ErrNotReleased) {
		return rest.Error(http.StatusConflict, wire.CodeConflict, err.Error())
	}
	return err
}
