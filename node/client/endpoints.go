package client

import (
	"context"
	"net/http"

	"github.com/covey-dev/covey/node/client/wire"
)

// Endpoints lists an app's endpoints.
func (c *Client) Endpoints(ctx context.Context, app string) ([]wire.Endpoint, error) {
	return list[wire.Endpoint](ctx, c, appPath(app, "endpoints"))
}

// Endpoint describes an endpoint, without its credentials.
func (c *Client) Endpoint(ctx context.Context, app, name string) (*wire.Endpoint, error) {
	var out wire.Endpoint
	return &out, c.fetch(ctx, http.MethodGet, appPath(app, "endpoints", name), nil, &out, true)
}

// PutEndpoint creates or replaces an endpoint.
func (c *Client) PutEndpoint(ctx context.Context, app, name string, in wire.EndpointSpec) (*wire.Endpoint, error) {
	var out wire.Endpoint
	return &out, c.fetch(ctx, http.MethodPut, appPath(app, "endpoints", name), in, &out, true)
}

// TestEndpoint sends one event to an endpoint, and blocks for up to 30 s until it answers.
func (c *Client) TestEndpoint(ctx context.Context, app, name string, in wire.EndpointTest) (*wire.EndpointTestResult, error) {
	var out wire.EndpointTestResult
	return &out, c.fetch(ctx, http.MethodPost, appPath(app, "endpoints", name, "test"), in, &out, false)
}

// DeleteEndpoint deletes an endpoint. It returns [ErrConflict] if a trigger uses it.
func (c *Client) DeleteEndpoint(ctx context.Context, app, name string) error {
	return c.fetch(ctx, http.MethodDelete, appPath(app, "endpoints", name), nil, nil, true)
}
