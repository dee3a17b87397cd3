package keys

import (
	"context"
	"fmt"
	"time"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/auth/sigv2"
	"github.com/covey-dev/covey/node/auth/sigv4"
	"github.com/covey-dev/covey/node/nodepb"
)

// keySweep is the longest that the signing keys of a revoked access key stay in memory.
const keySweep = time.Minute

// AccessKeys seals the secrets of access keys, and derives and caches their signing keys. It
// is safe for concurrent use.
type AccessKeys struct {
	*auth.Keyring
	vault *Vault
}

// NewAccessKeys returns AccessKeys with an empty cache.
func NewAccessKeys(v *Vault) *AccessKeys {
	a := &AccessKeys{vault: v}
	a.Keyring = auth.NewKeyring(a.source)
	return a
}

// Seal encrypts the secret of an access key for the replicated state.
func (a *AccessKeys) Seal(ctx context.Context, id state.TokenID, secret string) ([]byte, error) {
	return a.vault.Seal(ctx, auth.SealName(id), []byte(secret))
}

// source fetches a signing key on a keyring miss.
func (a *AccessKeys) source(ctx context.Context, key *state.Token, day string) (sigv4.Key, error) {
	if !auth.ValidDay(day, a.vault.cluster.Clock().Now()) {
		return sigv4.Key{}, auth.ErrUnknownKey // its signature is refused anyway
	}
	if kek := a.vault.completeKeyring(); kek != nil {
		return dayKey(kek, key, day)
	}
	var out sigv4.Key
	answer := auth.ErrNoVoter
	err := a.vault.askVoters(ctx, func(ctx context.Context, voter nodepb.KeysClient) (bool, error) {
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

// Run periodically drops expired and revoked keys from the keyring.
func (a *AccessKeys) Run(ctx context.Context) error {
	tick := time.NewTicker(keySweep)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			a.Sweep(a.vault.cluster.View(), a.vault.cluster.Clock().Now())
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
func (s *server) Day(_ context.Context, req *nodepb.DayRequest) (*nodepb.DayReply, error) {
	kek := s.vault.completeKeyring()
	if kek == nil {
		return nil, fmt.Errorf("derive key: %w", cluster.ErrTryAnother)
	}
	now := s.vault.cluster.Clock().Now()
	token, err := auth.FindKey(s.vault.cluster.View(), req.GetId(), now)
	if err != nil || !auth.ValidDay(req.GetDay(), now) {
		return &nodepb.DayReply{Outcome: nodepb.DayOutcome_DAY_OUTCOME_UNKNOWN}, nil
	}
	key, err := dayKey(kek, token, req.GetDay())
	if err != nil {
		s.vault.log.Error().Err(err).Msg("access key cannot be decrypted")
		return &nodepb.DayReply{Outcome: nodepb.DayOutcome_DAY_OUTCOME_LOST}, nil
	}
	return &nodepb.DayReply{Outcome: nodepb.DayOutcome_DAY_OUTCOME_KEY, Key: key[:]}, nil
}

// MatchesV2 checks a version 2 signature. A node that is not a voter asks one each time.
func (a *AccessKeys) MatchesV2(ctx context.Context, key *state.Token, claim sigv2.Claim) (matches bool, err error) {
	if kek := a.vault.completeKeyring(); kek != nil {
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
	err = a.vault.askVoters(ctx, func(ctx context.Context, voter nodepb.KeysClient) (bool, error) {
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
func (s *server) MatchV2(ctx context.Context, req *nodepb.MatchV2Request) (*nodepb.MatchV2Reply, error) {
	key, err := auth.FindKey(s.vault.cluster.View(), req.GetId(), s.vault.cluster.Clock().Now())
	if err != nil || s.vault.completeKeyring() == nil {
		return nil, fmt.Errorf("check signature: %w", cluster.ErrTryAnother)
	}
	claim := sigv2.Claim{Signature: string(req.GetSignature())}
	for _, text := range req.GetTexts() {
		claim.Texts = append(claim.Texts, string(text))
	}
	matches, err := (&AccessKeys{vault: s.vault}).MatchesV2(ctx, key, claim)
	return &nodepb.MatchV2Reply{Matches: matches}, err
}
