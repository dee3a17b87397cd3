package client

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

// Suggest returns the lists that cover what a function has done since a time, or
// with the zero time as far back as the nodes remember.
func (c *Client) Suggest(ctx context.Context, app, name string, since time.Time) (*wire.Suggestion, error) {
	var out wire.Suggestion
	values := url.Values{}
	setTime(values, "since", since)
	return &out, c.fetch(ctx, http.MethodGet, withQuery(appPath(app, "functions", name, "permissions"), values), nil, &out, true)
}

// PutGrant replaces what one app grants another. No permissions revoke the grant.
func (c *Client) PutGrant(ctx context.Context, g wire.Grant) error {
	return c.fetch(ctx, http.MethodPut, appPath(g.App, "grants", g.To), g, nil, true)
}
