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
	"github.com/covey-dev/covey/node/deploy"
	"github.com/covey-dev/covey/node/keys/secrets"
)

// Secrets serves the secrets of apps. No endpoint returns a value.
// It is safe for concurrent use. api.Config documents its fields.
type Secrets struct {
	Store      *secrets.Store
	Instances  Instances
	Executions Executions
	RotateKey  func(context.Context) (resealed int, err error)
}

// Routes lists the endpoints that s serves.
func (s *Secrets) Routes() []rest.Route {
	const all = "/v1/apps/{app}/secrets"
	return []rest.Route{
		// Secrets lists an app's secrets, without their values.
		{Method: "GET", Path: all, Action: auth.Read, Handle: s.list, Out: wire.List[wire.Secret]{}},
		// PutSecret sets a secret, and returns once no new call can get the old value. If an instance or a node may keep
		// that, it fails with a conflict, and the new value stays stored.
		{Method: "PUT", Path: all + "/{secret}", Action: auth.Deploy, Handle: s.put, In: wire.SecretValue{}},
		// DeleteSecret deletes a secret. It fails while a version with an alias or an open execution names it.
		// It stops the instances of other versions that have it, and waits as PutSecret does.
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
	return s.commit(c, state.Delete(resourceInPath[*clusterpb.Secret](c)), "the secret is deleted")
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
	var in wire.SecretValue
	if err := c.Decode(&in); err != nil {
		return err
	}
	secret := resourceInPath[*clusterpb.Secret](c)
	if err := state.CheckSecretName(secret.GetName()); err != nil {
		return rest.BadRequest(err.Error())
	}
	if len(in.Value) == 0 || len(in.Value) > state.MaxSecretBytes {
		return rest.BadRequest(fmt.Sprintf("a secret must have 1 to %d bytes", state.MaxSecretBytes))
	}
	if err := s.Store.SealSecret(c.R.Context(), secret, in.Value); err != nil {
		return err
	}
	return s.commit(c, putCommand(c, secret, 0), "the new value is stored")
}

// commit changes the secret in the request's path, and waits until its old value is out of use. done describes the change.
func (s *Secrets) commit(c *rest.Request, cmd *clusterpb.Command, done string) error {
	result, err := c.Propose(cmd)
	if err != nil {
		return err
	}
	ctx, cancel := c.UntilDrain()
	defer cancel()
	change := deploy.SecretChange{App: rest.AppOf(c.R), Name: c.R.PathValue("secret"), Index: state.Index(result.GetIndex())}
	warnings, err := s.Instances.RetireSecret(ctx, change)
	for _, warning := range warnings {
		c.W.Header().Add(wire.HeaderWarning, warning)
	}
	if err != nil {
		return rest.Error(http.StatusConflict, wire.CodeConflict, fmt.Sprintf("%s, but calls may still get the old value:\n%v", done, err))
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
