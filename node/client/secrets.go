package client

import (
	"context"
	"net/http"

	"github.com/covey-dev/covey/node/client/wire"
)

// PutSecret sets a secret. It returns before the instances that use it have been replaced.
func (c *Client) PutSecret(ctx context.Context, app, name string, value []byte) error {
	return c.fetch(ctx, http.MethodPut, appPath(app, "secrets", name), wire.SecretValue{Value: value}, nil, true)
}
