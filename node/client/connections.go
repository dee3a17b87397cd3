package client

import (
	"context"
	"net/http"

	"github.com/covey-dev/covey/node/client/wire"
)

// Connections lists an app's connections with their state.
func (c *Client) Connections(ctx context.Context, app string) ([]wire.Connection, error) {
	return list[wire.Connection](ctx, c, appPath(app, "connections"))
}

// PutConnection creates or replaces a connection, after a test that takes up to 15 s.
func (c *Client) PutConnection(ctx context.Context, app, name string, in wire.ConnectionSpec) error {
	return c.fetch(ctx, http.MethodPut, appPath(app, "connections", name), in, nil, true)
}

// DeleteConnection deletes a connection. It returns [ErrConflict] if a trigger or a source uses it.
func (c *Client) DeleteConnection(ctx context.Context, app, name string) error {
	return c.fetch(ctx, http.MethodDelete, appPath(app, "connections", name), nil, nil, true)
}
