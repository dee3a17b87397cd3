package management

import (
	"context"
	"net/http"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/notify"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
)

// Notifier seals the credentials of endpoints, and sends events as [notify.Sender] does.
type Notifier interface {
	Seal(ctx context.Context, name string, secret []byte) ([]byte, error)
	Send(ctx context.Context, app, endpoint string, e notify.Event) error
}

// Endpoints serves the definitions of HTTP and SMTP endpoints. It is safe for concurrent use.
type Endpoints struct {
	Notifier Notifier
	Clock    clock.Clock
}

// Routes lists the routes that s serves.
func (s *Endpoints) Routes() []rest.Route {
	const one = "/v1/apps/{app}/endpoints/{endpoint}"
	return []rest.Route{
		// Endpoints lists an app's endpoints.
		{Method: "GET", Path: "/v1/apps/{app}/endpoints", Action: auth.Read, Handle: s.list, Out: wire.List[wire.Endpoint]{}, Params: "consistent"},
		// Endpoint describes an endpoint, without its credentials.
		{Method: "GET", Path: one, Action: auth.Read, Handle: s.get, Out: wire.Endpoint{}, Params: "consistent"},
		// PutEndpoint creates or replaces an endpoint.
		{Method: "PUT", Path: one, Action: auth.Deploy, Handle: s.put, In: wire.EndpointSpec{}, Out: wire.Endpoint{}},
		// DeleteEndpoint deletes an endpoint that no trigger uses.
		{Method: "DELETE", Path: one, Action: auth.Deploy, Handle: s.delete},
		// TestEndpoint sends one event to an endpoint without retries, and waits up to 30 s for the answer.
		{Method: "POST", Path: one + "/test", Action: auth.Deploy, Handle: s.test, In: wire.EndpointTest{}, Out: wire.EndpointTestResult{}, Once: true},
	}
}

func endpointView(e *clusterpb.Endpoint) wire.Endpoint {
	out := wire.Endpoint{
		App: e.GetApp(), Name: e.GetName(), Server: e.GetServer(), HeaderNames: e.GetHeaderNames(),
		Updated: time.UnixMilli(e.GetUpdatedUnixMs()).UTC(),
	}
	notify.Settings(e).CopyTo(&out.EndpointSpec)
	return out
}

func (s *Endpoints) list(c *rest.Request) error {
	view, err := c.View()
	if err != nil {
		return err
	}
	out := wire.List[wire.Endpoint]{Items: []wire.Endpoint{}}
	for _, e := range view.Endpoints(rest.AppOf(c.R)) {
		out.Items = append(out.Items, endpointView(e))
	}
	return c.Reply(http.StatusOK, out)
}

// find returns the endpoint in the request's path.
func (s *Endpoints) find(c *rest.Request) (*clusterpb.Endpoint, error) {
	view, err := c.View()
	if err != nil {
		return nil, err
	}
	app, name := rest.AppOf(c.R), c.R.PathValue("endpoint")
	if e := view.Endpoint(app, name); e != nil {
		return e, nil
	}
	return nil, rest.NotFound("there is no endpoint " + string(app) + "/" + name)
}

func (s *Endpoints) get(c *rest.Request) error {
	e, err := s.find(c)
	if err != nil {
		return err
	}
	return c.Reply(http.StatusOK, endpointView(e))
}

// put always replaces the URL and the headers together. Otherwise a deployer could send
// the stored credentials to a server of their own.
func (s *Endpoints) put(c *rest.Request) error {
	var in wire.EndpointSpec
	if err := c.Decode(&in); err != nil {
		return err
	}
	e, secret, err := notify.Parse(string(rest.AppOf(c.R)), c.R.PathValue("endpoint"), setting.StructOf(&in))
	if err != nil {
		return rest.BadRequest(err.Error())
	}
	e.AllowPrivate, e.UpdatedUnixMs = c.Caller.Allows(auth.Admin, auth.Cluster) == nil, s.Clock.Now().UnixMilli()
	if e.Sealed, err = s.Notifier.Seal(c.R.Context(), notify.SealName(e), secret); err != nil {
		return err
	}
	if _, err := c.Propose(state.Put(e)); err != nil {
		return err
	}
	return c.Reply(http.StatusOK, endpointView(e))
}

func (s *Endpoints) delete(c *rest.Request) error {
	e := &clusterpb.Endpoint{App: string(rest.AppOf(c.R)), Name: c.R.PathValue("endpoint")}
	if _, err := c.Propose(state.Delete(e)); err != nil {
		return err
	}
	return c.NoContent()
}

// test reports a failed send in a 200 response, so that clients do not repeat it.
func (s *Endpoints) test(c *rest.Request) error {
	var in wire.EndpointTest
	if err := c.Decode(&in); err != nil {
		return err
	}
	e, err := s.find(c)
	if err != nil {
		return err
	}
	var out wire.EndpointTestResult
	event := notify.Event{ID: rest.NewID(), Time: s.Clock.Now(), Attributes: in.Attributes, ContentType: in.ContentType, Body: in.Data}
	if err := s.Notifier.Send(c.R.Context(), e.GetApp(), e.GetName(), event); err != nil {
		out.Error = err.Error()
	}
	return c.Reply(http.StatusOK, out)
}
