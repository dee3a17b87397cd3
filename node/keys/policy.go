package keys

import (
	"bytes"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/keys/secrets"
)

// loan lets a node open the values of a version that is not committed yet.
type loan struct {
	node    state.NodeID
	version *state.Version
}

// Lend lets a node open the values of an uncommitted version, through this voter, until end is called.
func (v *Vault) Lend(node state.NodeID, version *state.Version) (end func()) {
	l := &loan{node, version}
	v.loans.Store(l, nil)
	return func() { v.loans.Delete(l) }
}

// mayOpen reports whether a non-voter needs a value, whose content is plain. See docs/adr/0058-roles.md.
func (v *Vault) mayOpen(view *state.View, ring pki.Keyring, node state.NodeID, name string, plain []byte) bool {
	kind, id, _ := strings.Cut(name, ":")
	app, own, _ := strings.Cut(id, "/")
	switch kind + ":" {
	case state.SealedCertificate, state.SealedConnection: // any node serves domains and sends notifications
		return true
	case state.SealedACME: // and answers challenges, but only the leader needs the account
		return strings.Contains(id, "/challenge_tokens/")
	case state.SealedSecret:
		ofEngine := func(c *clusterpb.Connection) bool { return c.GetPasswordSecret() == own || c.GetKeySecret() == own }
		return slices.ContainsFunc(view.Engines(state.AppName(app)), ofEngine) || v.anyVersion(view, node, app, func(ver *state.Version, needs secrets.Needs) bool {
			return slices.ContainsFunc(state.SecretRefs(ver.Config), func(ref state.SecretRef) bool { return ref.Name == own && needs.Secret(ref) })
		})
	case state.SealedEnv: // all versions of a function seal under one name
		return v.anyVersion(view, node, app, func(ver *state.Version, needs secrets.Needs) bool {
			if string(ver.Key.Function) != own || !needs.Env(ver) {
				return false
			}
			env, err := ring.Unseal(name, ver.Config.GetSealedEnv())
			return err == nil && bytes.Equal(env, plain)
		})
	}
	return false
}

// anyVersion reports whether test holds for a version of an app, given what a node needs of it.
func (v *Vault) anyVersion(view *state.View, node state.NodeID, app string, test func(*state.Version, secrets.Needs) bool) bool {
	for key := range v.loans.Range {
		if l := key.(*loan); l.node == node && string(l.version.Key.App) == app && test(l.version, secrets.Needs{All: true}) {
			return true
		}
	}
	return app != "" && slices.ContainsFunc(view.StoredFunctions(state.AppName(app)), func(f *state.Function) bool {
		return slices.ContainsFunc(f.Versions, func(ver *state.Version) bool { return test(ver, secrets.NeedsOf(view, node, ver)) })
	})
}
