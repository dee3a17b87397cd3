package keys

import (
	"context"
	"crypto/hkdf"
	"crypto/sha256"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/keys/secrets"
)

// Instances keeps in memory the secrets and access keys that this node's instances need, so
// that they can start while no voter is reachable. It is safe for concurrent use.
type Instances struct {
	Vault   *Vault
	Secrets *secrets.Store
	Keys    *auth.FunctionKeys

	// rootOf is the fingerprint of the sealing key from which Keys derives.
	rootOf atomic.Pointer[string]
}

// Unseal implements executor.Config.Unseal. Just after a rotation it first waits for the new
// root of access keys, or the instance's presigned URLs would work only on this node.
func (in *Instances) Unseal(ctx context.Context, spec *executor.Spec) (executor.Secrets, error) {
	values, err := in.Secrets.Open(ctx, spec.Source, secrets.Needs{All: true})
	for wait := time.Duration(0); wait < voterTimeout; wait += 10 * time.Millisecond {
		if have := in.rootOf.Load(); have == nil || *have == string(in.Vault.cluster.View().SealingKey().GetCurrent()) || !backoff.Sleep(ctx, 10*time.Millisecond) {
			break
		}
	}
	return values, err
}

// Prefetch opens the values of the versions that may run here, and the keys of webhooks,
// which any node verifies.
func (in *Instances) Prefetch(ctx context.Context) error {
	return in.Vault.cluster.Watch(ctx, voterTimeout, func(*state.View) bool {
		return in.Secrets.Prefetch(ctx, in.Vault.cluster.ID()) == nil
	})
}

// FollowRoot keeps the root of the functions' access keys in memory. The root derives
// from the current sealing key. It retries until a voter responds.
func (in *Instances) FollowRoot(ctx context.Context) error {
	return in.Vault.cluster.Watch(ctx, voterTimeout, func(view *state.View) bool {
		current := view.SealingKey().GetCurrent()
		if have := in.rootOf.Load(); have != nil && *have == string(current) {
			return true
		}
		root, err := askKeyHolder(ctx, in.Vault, in.Vault.functionRoot, current)
		if err == nil {
			in.Keys.SetRoot(root)
			in.rootOf.Store(new(string(current)))
		}
		return err == nil
	})
}

// functionRootHere derives the root from the sealing key with a fingerprint, which is empty for the first.
func (v *Vault) functionRootHere(_ context.Context, fingerprint []byte) ([]byte, error) {
	kek := v.cluster.KEK().Find(fingerprint)
	if kek == nil {
		return nil, errNoKey
	}
	return hkdf.Expand(sha256.New, kek, "access keys of functions", sha256.Size)
}
