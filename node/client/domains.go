package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/covey-dev/covey/node/client/wire"
)

// CreateDomain assigns a domain to an app. It returns [ErrConflict] if another app has it.
func (c *Client) CreateDomain(ctx context.Context, name, app string) (*wire.Domain, error) {
	var out wire.Domain
	return &out, c.fetch(ctx, http.MethodPut, "/v1/domains/"+url.PathEscape(name), wire.DomainRequest{App: app}, &out, true)
}
