package keys

import (
	"bytes"
	"context"
	"crypto/hkdf"
	"crypto/sha256"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/keys/secrets"
	"github.com/covey-dev/covey/node/nodepb"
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
	values, err := in.Secrets.Open(ctx, spec.Source)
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
	for {
		changed, view := in.Vault.cluster.Changed(), in.Vault.cluster.View()
		self := view.Member(in.Vault.cluster.ID())
		var again <-chan time.Time
		if err := in.Secrets.Prefetch(ctx, func(v *state.Version) bool {
			for t := range view.FunctionTriggers(v.Key.FunctionKey()) {
				if t.GetRoute().GetWebhook() != nil {
					return true
				}
			}
			return self != nil && self.Eligible(v.Config)
		}); err != nil {
			again = time.After(voterTimeout)
		}
		select {
		case <-changed:
		case <-again:
		case <-ctx.Done():
			return nil
		}
	}
}

// FollowRoot keeps the root of the functions' access keys in memory. The root derives
// from the current sealing key. It retries until a voter responds.
func (in *Instances) FollowRoot(ctx context.Context) error {
	var have *nodepb.FunctionRootRequest
	for {
		changed := in.Vault.cluster.Changed() // a new node learns of the voters
		req := &nodepb.FunctionRootRequest{Fingerprint: in.Vault.cluster.View().SealingKey().GetCurrent()}
		var again <-chan time.Time
		if have == nil || !bytes.Equal(have.GetFingerprint(), req.GetFingerprint()) {
			reply, err := (&server{vault: in.Vault}).FunctionRoot(ctx, req)
			if err != nil {
				err = in.Vault.askVoters(ctx, func(ctx context.Context, voter nodepb.KeysClient) (_ bool, err error) {
					reply, err = voter.FunctionRoot(ctx, req)
					return err == nil, err
				})
			}
			if again = time.After(voterTimeout); err == nil {
				in.Keys.SetRoot(reply.GetKey())
				have, again = req, nil
				in.rootOf.Store(new(string(req.GetFingerprint())))
			}
		}
		select {
		case <-changed:
		case <-again:
		case <-ctx.Done():
			return nil
		}
	}
}

// FunctionRoot implements nodepb.KeysServer.
func (s *server) FunctionRoot(_ context.Context, req *nodepb.FunctionRootRequest) (*nodepb.FunctionRootReply, error) {
	kek := s.vault.cluster.KEK().Find(req.GetFingerprint())
	if kek == nil {
		return nil, fmt.Errorf("derive key: %w", cluster.ErrTryAnother)
	}
	key, err := hkdf.Expand(sha256.New, kek, "access keys of functions", sha256.Size)
	return &nodepb.FunctionRootReply{Key: key}, err
}
