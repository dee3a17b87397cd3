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
		{Method: "PUT", Path: all + "/{name}", Action: auth.Deploy, Handle: s.put, In: wire.SecretValue{}},
		// DeleteSecret deletes a secret. It fails while a version with an alias names it.
		{Method: "DELETE", Path: all + "/{name}", Action: auth.Deploy, Handle: s.remove, Once: true},
		// RotateKey replaces the key that seals secrets, and returns when no value uses the old one. Every voter must be
		// reachable. It is safe to repeat after an error.
		{Method: "POST", Path: "/v1/sealing-key/rotate", Action: auth.Admin, On: rest.OnCluster, Handle: s.rotate, Out: wire.Rotation{}},
	}
}

func (s *Secrets) list(c *rest.Request) error {
	view, err := c.View()
	if err != nil {
		return err
	}
	app, out := rest.AppOf(c.R), wire.List[wire.Secret]{Items: []wire.Secret{}}
	users := view.SecretUsers(app)
	for _, secret := range view.Secrets(app) {
		out.Items = append(out.Items, wire.Secret{
			App: string(app), Name: secret.GetName(), Updated: time.UnixMilli(secret.GetUpdatedUnixMs()).UTC(), UsedBy: users[secret.GetName()],
		})
	}
	return c.Reply(http.StatusOK, out)
}

func (s *Secrets) put(c *rest.Request) error {
	var in wire.SecretValue
	if err := c.Decode(&in); err != nil {
		return err
	}
	secret := &clusterpb.Secret{App: string(rest.AppOf(c.R)), Name: c.R.PathValue("name")}
	if err := state.CheckSecretName(secret.GetName()); err != nil {
		return rest.BadRequest(err.Error())
	}
	if len(in.Value) == 0 || len(in.Value) > state.MaxSecretBytes {
		return rest.BadRequest(fmt.Sprintf("a secret must have 1 to %d bytes", state.MaxSecretBytes))
	}
	if err := s.Store.SealSecret(c.R.Context(), secret, in.Value); err != nil {
		return err
	}
	if _, err := c.Propose(state.Put(secret)); err != nil {
		return err
	}
	return c.NoContent()
}

func (s *Secrets) remove(c *rest.Request) error {
	if _, err := c.Propose(state.Delete(&clusterpb.Secret{App: string(rest.AppOf(c.R)), Name: c.R.PathValue("name")})); err != nil {
		return err
	}
	return c.NoContent()
}

func (s *Secrets) rotate(c *rest.Request) error {
	rest.SetReadDeadline(c.W, time.Time{})
	resealed, err := s.RotateKey(c.R.Context())
	if err != nil {
		return err
	}
	return c.Reply(http.StatusOK, wire.Rotation{Resealed: resealed})
}
