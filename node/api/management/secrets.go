package management

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/keys/secrets"
)

// Secrets serves the secrets of apps. No endpoint returns a value.
// It is safe for concurrent use. api.Config documents its fields.
type Secrets struct {
	Store     *secrets.Store
	RotateKey func(context.Context) (resealed int, err error)
}

// Routes lists the endpoints that s serves.
func (s *Secrets) Routes() []rest.Route {
	const all = "/v1/apps/{app}/secrets"
	return []rest.Route{
		// Secrets lists an app's secrets, without their values.
		{Method: "GET", Path: all, Action: auth.Read, Handle: s.list, Out: wire.List[wire.Secret]{}},
		// PutSecret sets a secret, and replaces the instances that use it.
		{Method: "PUT", Path: all + "/{secret}", Action: auth.Deploy, Handle: s.put, In: wire.SecretValue{}},
		// DeleteSecret deletes a secret. It fails while a version with an alias names it.
		{Method: "DELETE", Path: all + "/{secret}", Action: auth.Deploy, Handle: deleteResource[*clusterpb.Secret], Once: true},
		// RotateKey replaces the key that seals secrets, and returns when no value uses the old one. Every voter must be
		// reachable. It is safe to repeat after an error.
		{Method: "POST", Path: "/v1/sealing-key/rotate", Action: auth.Admin, On: rest.OnCluster, Handle: s.rotate, Out: wire.Rotation{}},
	}
}

func (s *Secrets) list(c *rest.Request) error {
	var users map[string][]string
	return listResources(c, func(view *state.View, secret *clusterpb.Secret) wire.Secret {
		if users == nil {
			users = view.SecretUsers(rest.AppOf(c.R))
		}
		return wire.Secret{
			App: secret.GetApp(), Name: secret.GetName(), Updated: time.UnixMilli(secret.GetUpdatedUnixMs()).UTC(), UsedBy: users[secret.GetName()],
		}
	})
}

func (s *Secrets) put(c *rest.Request) error {
	return putResource(c, func(secret *clusterpb.Secret, in *wire.SecretValue) error {
		if err := state.CheckSecretName(secret.GetName()); err != nil {
			return rest.BadRequest(err.Error())
		}
		if len(in.Value) == 0 || len(in.Value) > state.MaxSecretBytes {
			return rest.BadRequest(fmt.Sprintf("a secret must have 1 to %d bytes", state.MaxSecretBytes))
		}
		return s.Store.SealSecret(c.R.Context(), secret, in.Value)
	})
}

func (s *Secrets) rotate(c *rest.Request) error {
	rest.SetReadDeadline(c.W, time.Time{})
	resealed, err := s.RotateKey(c.R.Context())
	if err != nil {
		return err
	}
	return c.Reply(http.StatusOK, wire.Rotation{Resealed: resealed})
}
