package node

import (
	"bytes"
	"context"
	"crypto/hkdf"
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/api"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/auth/sigv2"
	"github.com/covey-dev/covey/node/auth/sigv4"
	"github.com/covey-dev/covey/node/nodepb"
)

const (
	// voterTimeout bounds the request to one voter, so that a dead one leaves time to
	// try another.
	voterTimeout = time.Second
	// keySweep is the longest that the signing keys of a revoked access key stay in
	// memory.
	keySweep = time.Minute
)

// accessKeys seals the secrets of access keys and derives signing keys. A voter does so
// locally, and other nodes ask a voter.
type accessKeys struct{ node *Node }

var _ api.AccessKeys = accessKeys{}

// Seal implements api.AccessKeys.
func (a accessKeys) Seal(ctx context.Context, id state.TokenID, secret string) ([]byte, error) {
	return vault(a).Seal(ctx, auth.SealName(id), []byte(secret))
}

// DayKey implements api.AccessKeys.
func (a accessKeys) DayKey(ctx context.Context, key *state.Token, day string) (sigv4.Key, error) {
	return a.node.keyring.DayKey(ctx, key, day)
}

// source fetches a signing key on a keyring miss.
func (a accessKeys) source(ctx context.Context, key *state.Token, day string) (sigv4.Key, error) {
	if !auth.ValidDay(day, a.node.cfg.Clock.Now()) {
		return sigv4.Key{}, auth.ErrUnknownKey // its signature is refused anyway
	}
	if kek := a.node.completeKeyring(); kek != nil {
		return dayKey(kek, key, day)
	}
	var out sigv4.Key
	answer := auth.ErrNoVoter
	err := vault(a).askVoters(ctx, func(ctx context.Context, voter nodepb.KeysClient) (bool, error) {
		reply, err := voter.Day(ctx, &nodepb.DayRequest{Id: string(key.ID), Day: day})
		if err != nil {
			return false, err
		}
		switch reply.GetOutcome() {
		case nodepb.DayOutcome_DAY_OUTCOME_KEY:
			if len(reply.GetKey()) != len(out) {
				return false, fmt.Errorf("daily signing key has %d bytes", len(reply.GetKey()))
			}
			copy(out[:], reply.GetKey())
			answer = nil
			return true, nil
		case nodepb.DayOutcome_DAY_OUTCOME_LOST:
			answer = auth.ErrLostKey
			return true, nil
		default:
			// Another voter may have applied more of the log.
			answer = auth.ErrUnknownKey
			return false, nil
		}
	})
	switch {
	case answer == nil:
		return out, nil
	case err != nil:
		// A voter that did not respond may be the only one that knows the key so far.
		return sigv4.Key{}, fmt.Errorf("ask for access key %s: %w: %w", key.ID, auth.ErrNoVoter, err)
	}
	return sigv4.Key{}, fmt.Errorf("ask for access key %s: %w", key.ID, answer)
}

// sweepKeys periodically drops expired and revoked keys from the keyring.
func (n *Node) sweepKeys(ctx context.Context) error {
	tick := time.NewTicker(keySweep)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			n.keyring.Sweep(n.cluster.View(), n.cfg.Clock.Now())
		case <-ctx.Done():
			return nil
		}
	}
}

// dayKey decrypts an access key's secret and derives the signing key for a day.
func dayKey(kek pki.Keyring, key *state.Token, day string) (sigv4.Key, error) {
	secret, err := kek.Unseal(auth.SealName(key.ID), key.Sealed)
	if err != nil {
		return sigv4.Key{}, fmt.Errorf("access key %s: %w: %w", key.ID, auth.ErrLostKey, err)
	}
	return sigv4.DayKey(string(secret), day), nil
}

// Day implements nodepb.KeysServer. It consults only this node's state, so a caller
// cannot revive a revoked key.
func (s *keyServer) Day(_ context.Context, req *nodepb.DayRequest) (*nodepb.DayReply, error) {
	kek := s.node.completeKeyring()
	if kek == nil {
		return nil, fmt.Errorf("derive key: %w", cluster.ErrTryAnother)
	}
	now := s.node.cfg.Clock.Now()
	token, err := auth.FindKey(s.node.cluster.View(), req.GetId(), now)
	if err != nil || !auth.ValidDay(req.GetDay(), now) {
		return &nodepb.DayReply{Outcome: nodepb.DayOutcome_DAY_OUTCOME_UNKNOWN}, nil
	}
	key, err := dayKey(kek, token, req.GetDay())
	if err != nil {
		s.node.log.Error().Err(err).Msg("access key cannot be decrypted")
		return &nodepb.DayReply{Outcome: nodepb.DayOutcome_DAY_OUTCOME_LOST}, nil
	}
	return &nodepb.DayReply{Outcome: nodepb.DayOutcome_DAY_OUTCOME_KEY, Key: key[:]}, nil
}

// matchesV2 checks a version 2 signature. A node that is not a voter asks one each time.
func (a accessKeys) matchesV2(ctx context.Context, key *state.Token, claim sigv2.Claim) (matches bool, err error) {
	if kek := a.node.completeKeyring(); kek != nil {
		secret, err := kek.Unseal(auth.SealName(key.ID), key.Sealed)
		if err != nil {
			return false, fmt.Errorf("access key %s: %w: %w", key.ID, auth.ErrLostKey, err)
		}
		return claim.Matches(string(secret)), nil
	}
	req := &nodepb.MatchV2Request{Id: string(key.ID), Signature: []byte(claim.Signature)}
	for _, text := range claim.Texts {
		req.Texts = append(req.Texts, []byte(text))
	}
	err = vault(a).askVoters(ctx, func(ctx context.Context, voter nodepb.KeysClient) (bool, error) {
		reply, err := voter.MatchV2(ctx, req)
		matches = reply.GetMatches()
		return err == nil, err
	})
	if err != nil {
		return false, fmt.Errorf("ask for access key %s: %w: %w", key.ID, auth.ErrNoVoter, err)
	}
	return matches, nil
}

// MatchV2 implements nodepb.KeysServer.
func (s *keyServer) MatchV2(ctx context.Context, req *nodepb.MatchV2Request) (*nodepb.MatchV2Reply, error) {
	key, err := auth.FindKey(s.node.cluster.View(), req.GetId(), s.node.cfg.Clock.Now())
	if err != nil || s.node.completeKeyring() == nil {
		return nil, fmt.Errorf("check signature: %w", cluster.ErrTryAnother)
	}
	claim := sigv2.Claim{Signature: string(req.GetSignature())}
	for _, text := range req.GetTexts() {
		claim.Texts = append(claim.Texts, string(text))
	}
	matches, err := accessKeys{s.node}.matchesV2(ctx, key, claim)
	return &nodepb.MatchV2Reply{Matches: matches}, err
}

// FunctionRoot implements nodepb.KeysServer.
func (s *keyServer) FunctionRoot(_ context.Context, req *nodepb.FunctionRootRequest) (*nodepb.FunctionRootReply, error) {
	kek := s.node.cluster.KEK().Find(req.GetFingerprint())
	if kek == nil {
		return nil, fmt.Errorf("derive key: %w", cluster.ErrTryAnother)
	}
	key, err := hkdf.Expand(sha256.New, kek, "access keys of functions", sha256.Size)
	return &nodepb.FunctionRootReply{Key: key}, err
}

// followFunctionRoot keeps the root of the functions' access keys in memory. The root derives
// from the current sealing key. It retries until a voter responds.
func (n *Node) followFunctionRoot(ctx context.Context) error {
	var have *nodepb.FunctionRootRequest
	for {
		changed := n.cluster.Changed() // a new node learns of the voters
		req := &nodepb.FunctionRootRequest{Fingerprint: n.cluster.View().SealingKey().GetCurrent()}
		var again <-chan time.Time
		if have == nil || !bytes.Equal(have.GetFingerprint(), req.GetFingerprint()) {
			reply, err := (&keyServer{node: n}).FunctionRoot(ctx, req)
			if err != nil {
				err = vault{n}.askVoters(ctx, func(ctx context.Context, voter nodepb.KeysClient) (_ bool, err error) {
					reply, err = voter.FunctionRoot(ctx, req)
					return err == nil, err
				})
			}
			if again = time.After(voterTimeout); err == nil {
				n.services.functionKeys.SetRoot(reply.GetKey())
				have, again = req, nil
				n.rootOf.Store(new(string(req.GetFingerprint())))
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
