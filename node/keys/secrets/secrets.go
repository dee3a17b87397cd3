// Package secrets seals the secrets and variables of functions, and opens them for instances.
//
// Only voters have the key. Each node keeps the values that it may need in memory, so that it
// starts its functions while no voter is reachable. It writes none of them to disk.
package secrets

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"unicode/utf8"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/internal/redact"
	"github.com/covey-dev/covey/node/auth"
)

// ErrUnusable is wrapped by the errors that only a deployer can fix.
var ErrUnusable = executor.ErrSecrets

// Vault seals and opens values. Open needs the name that Seal got, and its error wraps
// [pki.ErrOtherKey] if the cluster lacks the key.
type Vault interface {
	Seal(ctx context.Context, name string, secret []byte) ([]byte, error)
	Open(ctx context.Context, name string, sealed []byte) ([]byte, error)
}

// Store opens the values in the replicated state. Set its exported fields before use; from
// then on it is safe for concurrent use.
type Store struct {
	View  func() *state.View
	Vault Vault

	opened sync.Map // []byte by id; Prefetch prunes it
}

// id identifies a value regardless of the key that currently seals it.
type id struct {
	name     string
	revision uint64
}

func secretID(s *clusterpb.Secret) id {
	return id{state.SealedSecret + s.GetApp() + "/" + s.GetName(), s.GetRevision()}
}

func envID(v *state.Version) id {
	return id{state.SealedEnv + v.Key.FunctionKey().String(), uint64(v.Key.Number)}
}

// SealSecret sets s.Sealed.
func (s *Store) SealSecret(ctx context.Context, secret *clusterpb.Secret, value []byte) (err error) {
	secret.Sealed, err = s.Vault.Seal(ctx, secretID(secret).name, value)
	return err
}

// SealEnv sets the variables of a new version of a function.
func (s *Store) SealEnv(ctx context.Context, f state.FunctionKey, cfg *clusterpb.VersionConfig, env map[string]string) (err error) {
	if len(env) == 0 {
		return nil
	}
	text, _ := json.Marshal(env) // it holds only strings
	cfg.EnvNames = slices.Sorted(maps.Keys(env))
	cfg.SealedEnv, err = s.Vault.Seal(ctx, state.SealedEnv+f.String(), text)
	return err
}

// Env returns the variables that a version's env setting holds.
func (s *Store) Env(ctx context.Context, v *state.Version) (env map[string]string, err error) {
	if len(v.Config.GetSealedEnv()) == 0 {
		return map[string]string{}, nil
	}
	var text []byte
	// A version that is being checked has a provisional number, so it must bypass the cache.
	if stored := s.View().Version(v.Key); stored != nil && !v.Created.IsZero() {
		text, err = s.open(ctx, envID(stored), stored.Config.GetSealedEnv())
	} else {
		text, err = s.Vault.Open(ctx, envID(v).name, v.Config.GetSealedEnv())
	}
	if errors.Is(err, pki.ErrOtherKey) {
		return nil, fmt.Errorf("%w: the variables of %s were restored from a backup without its key; deploy the function again", ErrUnusable, v.Key)
	} else if err != nil {
		return nil, err
	}
	return env, json.Unmarshal(text, &env)
}

// Read returns a secret and its value, which the caller must not modify, to a function whose
// version names it. For anyone else, the error wraps [auth.ErrDenied].
func (s *Store) Read(ctx context.Context, p auth.Principal, name string) (*clusterpb.Secret, []byte, error) {
	if p.Function == nil {
		return nil, nil, fmt.Errorf("%w: only functions can read secrets", auth.ErrDenied)
	}
	if !slices.ContainsFunc(state.SecretRefs(p.Function.Config), func(ref state.SecretRef) bool { return ref.Name == name }) {
		return nil, nil, fmt.Errorf("%w: %s may not read the secret %.255q; add it to secrets in covey.yaml", auth.ErrDenied, p.ID, name)
	}
	return s.value(ctx, s.View(), p.App, name)
}

// Value returns the value of an app's secret, for the node's own use.
func (s *Store) Value(ctx context.Context, app, name string) ([]byte, error) {
	_, value, err := s.value(ctx, s.View(), state.AppName(app), name)
	return value, err
}

func (s *Store) value(ctx context.Context, view *state.View, app state.AppName, name string) (*clusterpb.Secret, []byte, error) {
	secret := view.Secret(app, name)
	if secret == nil {
		return nil, nil, fmt.Errorf("%w: app %s has no secret %s; run `covey secret set %[2]s/%[3]s`", ErrUnusable, app, name)
	}
	value, err := s.open(ctx, secretID(secret), secret.GetSealed())
	return secret, value, err
}

func (s *Store) open(ctx context.Context, at id, sealed []byte) ([]byte, error) {
	if value, ok := s.opened.Load(at); ok {
		return value.([]byte), nil
	}
	value, err := s.Vault.Open(ctx, at.name, sealed)
	if err == nil {
		s.opened.Store(at, value)
	}
	return value, err
}

// Needs says which of a version's values a node needs.
type Needs struct {
	// All is set if the node may run the version.
	All bool
	// Variables names the keys of the function's webhooks, which any node verifies.
	Variables []string
}

// NeedsOf returns what a node needs of a version.
func NeedsOf(view *state.View, node state.NodeID, v *state.Version) (needs Needs) {
	if m := view.Member(node); m != nil && m.Eligible(v.Config) {
		return Needs{All: true}
	}
	for t := range view.FunctionTriggers(v.Key.FunctionKey()) {
		needs.Variables = append(needs.Variables, t.GetRoute().GetWebhook().GetSecrets()...)
	}
	return needs
}

// Secret reports whether the node needs one of the version's secrets.
func (n Needs) Secret(ref state.SecretRef) bool {
	return n.All || !ref.File && slices.Contains(n.Variables, ref.Variable)
}

// Env reports whether the node needs the version's env setting, which is sealed as a whole.
func (n Needs) Env(v *state.Version) bool {
	return n.All || slices.ContainsFunc(v.Config.GetEnvNames(), func(name string) bool { return slices.Contains(n.Variables, name) })
}

// Open returns the needed variables and files of a version, with the secrets' current
// values. It may ask a voter.
func (s *Store) Open(ctx context.Context, v *state.Version, needs Needs) (out executor.Secrets, err error) {
	view := s.View()
	out.Env = map[string]string{}
	if needs.Env(v) {
		if out.Env, err = s.Env(ctx, v); err != nil {
			return out, err
		}
	}
	out.Files = map[string][]byte{}
	out.Revision = view.SecretsRevision(v)
	var values [][]byte
	for _, ref := range state.SecretRefs(v.Config) {
		if !needs.Secret(ref) {
			continue
		}
		_, value, err := s.value(ctx, view, v.Key.App, ref.Name)
		values = append(values, value)
		switch {
		case err != nil:
			return out, err
		case ref.File:
			out.Files[ref.Variable] = value
		case ref.Variable != "" && (bytes.IndexByte(value, 0) >= 0 || !utf8.Valid(value)):
			return out, fmt.Errorf("%w: the secret %s is not text, so it cannot be a variable; list it under secretFiles", ErrUnusable, ref.Name)
		case ref.Variable != "":
			out.Env[ref.Variable] = string(value)
		}
	}
	if needs.All { // an instance is about to start
		out.Masker = redact.New(values...)
	}
	return out, nil
}

// Masker returns what hides a version's secrets in its errors and logs, or nil. It leaves out any that cannot be opened.
func (s *Store) Masker(ctx context.Context, v *state.Version) *redact.Masker {
	var values [][]byte
	for _, ref := range state.SecretRefs(v.Config) {
		if _, value, err := s.value(ctx, s.View(), v.Key.App, ref.Name); err == nil {
			values = append(values, value)
		}
	}
	return redact.New(values...)
}

// Prefetch opens the values that a node needs, and forgets all others. It stops at the first
// error that a retry may fix.
func (s *Store) Prefetch(ctx context.Context, node state.NodeID) error {
	view := s.View()
	keep := map[id]bool{}
	for _, f := range view.StoredFunctions("") {
		for _, v := range f.Versions {
			refs := state.SecretRefs(v.Config)
			if len(refs)+len(v.Config.GetSealedEnv()) == 0 {
				continue
			}
			needs := NeedsOf(view, node, v)
			if _, err := s.Open(ctx, v, needs); err != nil && !errors.Is(err, ErrUnusable) {
				return err
			}
			keep[envID(v)] = needs.Env(v)
			for _, ref := range refs {
				if needs.Secret(ref) {
					keep[secretID(view.Secret(f.App, ref.Name))] = true
				}
			}
		}
	}
	for at := range s.opened.Range {
		if !keep[at.(id)] {
			s.opened.Delete(at)
		}
	}
	return nil
}
