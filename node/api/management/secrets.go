package management

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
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
	Store      *secrets.Store
	Executions Executions
	RotateKey  func(context.Context) (resealed int, err error)
}

// Routes lists the endpoints that s serves.
func (s *Secrets) Routes() []rest.Route {
	const all = "/v1/apps/{app}/secrets"
	return []rest.Route{
		// Secrets lists an app's secrets, without their values.
		{Method: "GET", Path: all, Action: auth.Read, Handle: s.list, Out: wire.List[wire.Secret]{}},
		// PutSecret sets a secret, and replaces the instances that use it.
		{Method: "PUT", Path: all + "/{secret}", Action: auth.Deploy, Handle: s.put, In: wire.SecretValue{}},
		// DeleteSecret deletes a secret. It fails while a version with an alias or an open execution names it.
		{Method: "DELETE", Path: all + "/{secret}", Action: auth.Deploy, Handle: s.remove, Once: true},
		// RotateKey replaces the key that seals secrets, and returns when no value uses the old one. Every voter must be
		// reachable. It is safe to repeat after an error.
		{Method: "POST", Path: "/v1/sealing-key/rotate", Action: auth.Admin, On: rest.OnCluster, Handle: s.rotate, Out: wire.Rotation{}},
	}
}

// users returns, by secret, the functions whose aliases need it, and the versions whose open executions do.
func (s *Secrets) users(c *rest.Request, view *state.View) (map[string][]string, error) {
	users := view.SecretUsers(rest.AppOf(c.R))
	versions, err := s.Executions.inUse(c, view)
	for _, v := range versions {
		for _, ref := range state.SecretRefs(v.Config) {
			if !slices.Contains(users[ref.Name], string(v.Key.Function)) {
				users[ref.Name] = append(users[ref.Name], fmt.Sprintf("%s:%d", v.Key.Function, v.Key.Number))
			}
		}
	}
	return users, err
}

func (s *Secrets) remove(c *rest.Request) error {
	view := c.View()
	users, err := s.users(c, view)
	if err != nil {
		return err
	}
	// The state refuses the deletion if an alias needs the secret.
	if name := c.R.PathValue("secret"); len(users[name]) > 0 && len(view.SecretUsers(rest.AppOf(c.R))[name]) == 0 {
		return rest.Error(http.StatusConflict, wire.CodeConflict, fmt.Sprintf(
			"secret %s is needed by the open executions of %s; wait, or move them with `covey execution resume --version`", name, strings.Join(users[name], ", ")))
	}
	return deleteResource[*clusterpb.Secret](c)
}

func (s *Secrets) list(c *rest.Request) error {
	users, err := s.users(c, c.View())
	if err != nil { // the list must work without a quorum
		c.W.Header().Set(wire.HeaderWarning, "open executions may need further secrets: "+rest.FailureOf(err).Detail)
	}
	return listResources(c, func(_ *state.View, secret *clusterpb.Secret) wire.Secret {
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
