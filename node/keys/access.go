package keys

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/auth/sigv2"
	"github.com/covey-dev/covey/node/auth/sigv4"
)

// keySweep is the longest that the signing keys of a revoked access key stay in memory.
const keySweep = time.Minute

// AccessKeys seals the secrets of access keys, and derives and caches their signing keys. It
// is safe for concurrent use.
type AccessKeys struct {
	*auth.Keyring
	vault *Vault
	day   *query.Query[dayRequest, dayReply]
	match *query.Query[matchRequest, bool]
}

// dayRequest asks for an access key's signing key of a day, which is YYYYMMDD in UTC.
// Proof shows that a client has used that key, so a stolen node cannot sign as every client.
type dayRequest struct {
	ID, Day string
	Proof   sigv4.Proof
}

// dayReply has the key, unless the secret is lost, or the access key is revoked, expired or not
// yet known to the voter, or the proof is wrong.
type dayReply struct {
	Key                     sigv4.Key
	Lost, Unknown, Unproven bool
}

// matchRequest is a [sigv2.Claim] of an access key. Its texts need not be UTF-8.
type matchRequest struct {
	ID        string
	Signature []byte
	Texts     [][]byte
}

// NewAccessKeys returns AccessKeys with an empty cache. Call it before the cluster runs.
func NewAccessKeys(v *Vault) *AccessKeys {
	a := &AccessKeys{vault: v}
	a.day = query.New(v.cluster, "DayKey", query.Member, voterTimeout, a.dayForMember)
	a.match = query.New(v.cluster, "MatchV2", query.Member, voterTimeout, a.matchForMember)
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
	proof, ok := auth.ProofOf(ctx)
	if !ok {
		return sigv4.Key{}, auth.ErrNeedsProof
	}
	var failed error
	voters := a.vault.voters()
	for _, voter := range voters {
		switch reply, err := a.day.Ask(ctx, voter, dayRequest{string(key.ID), day, proof}); {
		case err != nil:
			failed = errors.Join(failed, err)
		case reply.Lost:
			return sigv4.Key{}, fmt.Errorf("ask for access key %s: %w", key.ID, auth.ErrLostKey)
		case reply.Unproven:
			return sigv4.Key{}, auth.ErrNeedsProof
		case !reply.Unknown: // otherwise another voter may have applied more of the log
			return reply.Key, nil
		}
	}
	// A voter that did not respond may be the only one that knows the key so far.
	if failed != nil || len(voters) == 0 {
		return sigv4.Key{}, fmt.Errorf("ask for access key %s: %w: %w", key.ID, auth.ErrNoVoter, cmp.Or(failed, errNoKey))
	}
	return sigv4.Key{}, fmt.Errorf("ask for access key %s: %w", key.ID, auth.ErrUnknownKey)
}

// dayForMember consults only this node's state, so a caller cannot revive a revoked key.
func (a *AccessKeys) dayForMember(_ context.Context, req dayRequest) (dayReply, error) {
	kek := a.vault.completeKeyring()
	now := a.vault.cluster.Clock().Now()
	if kek == nil {
		return dayReply{}, errNoKey
	}
	token, err := auth.FindKey(a.vault.cluster.View(), req.ID, now)
	if err != nil || !auth.ValidDay(req.Day, now) {
		return dayReply{Unknown: true}, nil
	}
	key, err := dayKey(kek, token, req.Day)
	if err != nil {
		a.vault.log.Error().Err(err).Msg("access key cannot be decrypted")
	} else if !req.Proof.Matches(key) {
		return dayReply{Unproven: true}, nil
	}
	return dayReply{Key: key, Lost: err != nil}, nil
}

// Run periodically drops expired and revoked keys from the keyring.
func (a *AccessKeys) Run(ctx context.Context) error {
	for backoff.Sleep(ctx, keySweep) {
		a.Sweep(a.vault.cluster.View(), a.vault.cluster.Clock().Now())
	}
	return nil
}

// dayKey decrypts an access key's secret and derives the signing key for a day.
func dayKey(kek pki.Keyring, key *state.Token, day string) (sigv4.Key, error) {
	secret, err := kek.Unseal(auth.SealName(key.ID), key.Sealed)
	if err != nil {
		return sigv4.Key{}, fmt.Errorf("access key %s: %w: %w", key.ID, auth.ErrLostKey, err)
	}
	return sigv4.DayKey(string(secret), day), nil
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
	req := matchRequest{ID: string(key.ID), Signature: []byte(claim.Signature)}
	for _, text := range claim.Texts {
		req.Texts = append(req.Texts, []byte(text))
	}
	matches, err = askKeyHolder(ctx, a.vault, a.match, req)
	if err != nil {
		return false, fmt.Errorf("ask for access key %s: %w: %w", key.ID, auth.ErrNoVoter, err)
	}
	return matches, nil
}

func (a *AccessKeys) matchForMember(ctx context.Context, req matchRequest) (bool, error) {
	key, err := auth.FindKey(a.vault.cluster.View(), req.ID, a.vault.cluster.Clock().Now())
	if err != nil || a.vault.completeKeyring() == nil {
		return false, errNoKey
	}
	claim := sigv2.Claim{Signature: string(req.Signature)}
	for _, text := range req.Texts {
		claim.Texts = append(claim.Texts, string(text))
	}
	return a.MatchesV2(ctx, key, claim)
}
