package client

import (
	"context"
	"net/http"

	"github.com/covey-dev/covey/node/client/wire"
)

// Secrets lists an app's secrets, without their values.
func (c *Client) Secrets(ctx context.Context, app string) ([]wire.Secret, error) {
	return list[wire.Secret](ctx, c, appPath(app, "secrets"))
}

// PutSecret sets a secret. It returns before the instances that use it have been replaced.
func (c *Client) PutSecret(ctx context.Context, app, name string, value []byte) error {
	return c.fetch(ctx, http.MethodPut, appPath(app, "secrets", name), wire.SecretValue{Value: value}, nil, true)
}

// DeleteSecret deletes a secret. It fails while a version with an alias names it.
func (c *Client) DeleteSecret(ctx context.Context, app, name string) error {
	return c.fetch(ctx, http.MethodDelete, appPath(app, "secrets", name), nil, nil, false)
}

// RotateKey replaces the sealing key, and returns when no value uses the old one. Every voter
// must be reachable. It is safe to repeat after an error.
func (c *Client) RotateKey(ctx context.Context) (out wire.Rotation, err error) {
	err = c.fetch(ctx, http.MethodPost, "/v1/sealing-key/rotate", nil, &out, true)
	return out, err
}
