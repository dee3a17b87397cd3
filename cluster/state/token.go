package state

import (
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// Token is a credential. Its secret is stored as a SHA-256 hash or, for an access key,
// encrypted. It is shared and must not be modified.
type Token struct {
	ID TokenID
	// Hash is the SHA-256 of the secret, which is random and long, so a fast hash
	// without salt is enough. It is zero for an access key.
	Hash [32]byte
	Kind clusterpb.TokenKind
	// Scopes is empty for a join token.
	Scopes []clusterpb.Scope
	// App scopes the token to one app. Empty means all apps.
	App         AppName
	Description string
	Created     time.Time
	// Expires is zero for a token that does not expire.
	Expires time.Time
	// LastUsed is accurate to a few minutes, and zero for a token that was never used.
	LastUsed time.Time
	// CAHash names the CA that the holder of an API or join token trusts.
	CAHash string
	// Ephemeral makes the nodes that join with it ephemeral. Each gives its use back when it departs.
	Ephemeral bool
	// Uses is how many nodes may join with it; 0 means any number.
	Uses int
	// UsedBy lists the nodes that joined with the token. It is kept only if Uses is
	// set.
	UsedBy []NodeID
	// Sealed is the secret of an access key, encrypted with the key-encryption key
	// under the token's id; empty for the other kinds.
	Sealed []byte
}

// Admits reports whether a join token has a use left for node. It ignores the expiry.
func (k *Token) Admits(node NodeID) bool {
	return k.Uses == 0 || len(k.UsedBy) < k.Uses || slices.Contains(k.UsedBy, node)
}

// Expired reports whether the token has expired at t.
func (k *Token) Expired(t time.Time) bool { return !k.Expires.IsZero() && !t.Before(k.Expires) }

// Has reports whether the token has exactly this scope. It does not treat admin as
// implying the others.
func (k *Token) Has(scope clusterpb.Scope) bool { return slices.Contains(k.Scopes, scope) }

// hashed reports whether the token is looked up by hash. Access keys are looked up by
// ID.
func (k *Token) hashed() bool { return k.Kind != clusterpb.TokenKind_TOKEN_KIND_ACCESS_KEY }

func tokenFromPB(p *clusterpb.Token) *Token {
	k := &Token{
		ID: TokenID(p.GetId()), Kind: p.GetKind(), Scopes: p.GetScopes(), App: AppName(p.GetApp()),
		Description: p.GetDescription(), Created: fromMillis(p.GetCreatedUnixMs()),
		Expires: fromMillis(p.GetExpiresUnixMs()), Uses: int(p.GetUses()), Ephemeral: p.GetEphemeral(),
		Sealed: p.GetSealed(), LastUsed: fromMillis(p.GetLastUsedUnixMs()), CAHash: p.GetCaHash(),
	}
	copy(k.Hash[:], p.GetHash())
	for _, n := range p.GetUsedBy() {
		k.UsedBy = append(k.UsedBy, NodeID(n))
	}
	return k
}

func (k *Token) toPB() *clusterpb.Token {
	p := &clusterpb.Token{
		Id: string(k.ID), Sealed: k.Sealed, Kind: k.Kind, Scopes: k.Scopes, App: string(k.App),
		Description: k.Description, CreatedUnixMs: millis(k.Created), ExpiresUnixMs: millis(k.Expires),
		Uses: uint32(k.Uses), LastUsedUnixMs: millis(k.LastUsed), CaHash: k.CAHash, Ephemeral: k.Ephemeral,
	}
	if k.hashed() {
		p.Hash = k.Hash[:]
	}
	for _, n := range k.UsedBy {
		p.UsedBy = append(p.UsedBy, string(n))
	}
	return p
}

// keepExpired is how long an expired token is kept, so that users can see why it
// stopped working.
const keepExpired = 7 * day

// maxSealed limits an access key's encrypted secret, which is currently 77 bytes.
const maxSealed = 512

// noToken returns the refusal for an unknown token. It is also used for a token of the
// wrong kind, so that joining cannot be used to probe for API tokens.
func noToken(id TokenID) *clusterpb.Refusal {
	return refuse(clusterpb.RefusalCode_REFUSAL_CODE_NOT_FOUND, "no token %q", clip(string(id)))
}

// putToken adds a token. Tokens are immutable, so it never replaces one.
func (tx txn) putToken(p *clusterpb.Token) *clusterpb.Refusal {
	tx.expireTokens()
	k := tokenFromPB(p)
	k.Created = tx.Time()
	k.UsedBy = nil
	k.LastUsed = time.Time{}
	if tx.Token(k.ID) != nil || k.hashed() && tx.TokenByHash(k.Hash) != nil {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_EXISTS, "token %q, or one with the same secret, already exists", k.ID)
	}
	if tx.tokens.Len() >= int(tx.bounds.GetTokens()) {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_LIMIT,
			"the cluster has reached its limit of %d tokens: delete some, or let them expire", tx.bounds.GetTokens())
	}
	tx.setToken(k)
	tx.setApp(tx.appToChange(k.App)) // a pattern becomes an account
	return nil
}

// revokeToken removes a token. It refuses an unknown ID, which may be a typo, and the
// last admin token.
func (tx txn) revokeToken(id TokenID) *clusterpb.Refusal {
	k := tx.Token(id)
	if k == nil {
		return noToken(id)
	}
	admin := func(t *Token) bool {
		clusterWide := t.Kind == clusterpb.TokenKind_TOKEN_KIND_API && t.App == ""
		return clusterWide && t.Has(clusterpb.Scope_SCOPE_ADMIN) && !t.Expired(tx.Time())
	}
	if admin(k) && !slices.ContainsFunc(tx.Tokens(), func(t *Token) bool { return t.ID != id && admin(t) }) {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_IN_USE,
			"%s is the last admin token; first create another with `covey token create --scope admin`", id)
	}
	tx.dropToken(k)
	return nil
}

// useJoinToken consumes one use. A node that retries an interrupted join is counted
// once.
func (tx txn) useJoinToken(op *clusterpb.UseJoinToken) *clusterpb.Refusal {
	node := NodeID(op.GetNode())
	k := tx.Token(TokenID(op.GetId()))
	switch {
	case k == nil || k.Kind != clusterpb.TokenKind_TOKEN_KIND_JOIN:
		return noToken(TokenID(op.GetId()))
	case tx.Removed(node):
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_REMOVED, "node id %s was removed from this cluster", node)
	case k.Expired(tx.Time()):
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_EXPIRED, "the join token expired at %s", k.Expires.Format("2006-01-02 15:04:05Z"))
	case slices.Contains(k.UsedBy, node):
		return nil
	case !k.Admits(node) && k.Ephemeral:
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_LIMIT, "the join token admits %d nodes at a time; wait until one has left, or create a token without --uses", k.Uses)
	case !k.Admits(node):
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_EXPIRED, "the join token has reached its limit of %d uses; create another with `covey token create --kind join --uses N`", k.Uses)
	}
	used := *k
	used.LastUsed = tx.Time()
	if k.Uses > 0 { // for an unlimited token, the list could grow without bound
		used.UsedBy = append(slices.Clone(k.UsedBy), node)
	}
	tx.setToken(&used)
	return nil
}

// touchTokens advances the times of last use. It stores none that lies in the future, and
// replaces one that a wrong clock has put there.
func (tx txn) touchTokens(op *clusterpb.TouchTokens) *clusterpb.Refusal {
	for _, use := range op.GetUses() {
		k := tx.Token(TokenID(use.GetId()))
		at := min(use.GetUnixMs(), tx.timeMs)
		valid := k != nil && at > 0
		if valid && (at > millis(k.LastUsed) || millis(k.LastUsed) > tx.timeMs) {
			used := *k
			used.LastUsed = fromMillis(at)
			tx.setToken(&used)
		}
	}
	return nil
}

// expireTokens drops tokens that expired more than keepExpired ago. It scans all
// tokens, but runs only when one is added.
func (tx txn) expireTokens() {
	before := time.UnixMilli(tx.cutoff(tx.bounds.GetExpiredTokenMs()))
	for k := range all(tx.tokens, "") {
		if k.Expired(before) {
			tx.dropToken(k)
		}
	}
}

// setToken stores a token in both indexes.
func (tx txn) setToken(k *Token) {
	tx.tokens = tx.tokens.Insert([]byte(k.ID), k)
	if k.hashed() {
		tx.tokenHashes = tx.tokenHashes.Insert(k.Hash[:], k)
	}
}

func (tx txn) dropToken(k *Token) {
	tx.tokens = tx.tokens.Delete([]byte(k.ID))
	tx.setApp(tx.appToChange(k.App)) // a pattern may have lost its last token
	if k.hashed() {
		tx.tokenHashes = tx.tokenHashes.Delete(k.Hash[:])
	}
}

// checkToken validates a token, including the fields that each kind must and must not
// have.
func checkToken(t *clusterpb.Token) error {
	p := new(problems)
	if err := checkID("id", t.GetId()); err != nil {
		p.errs = append(p.errs, err)
	}
	p.text("description", t.GetDescription())
	p.text("ca_hash", t.GetCaHash())
	p.check(t.GetExpiresUnixMs() >= 0, "expires_unix_ms is negative")
	p.check(t.GetUses() <= maxMembers, "uses is %d, at most %d are allowed", t.GetUses(), maxMembers)
	if t.GetApp() != "" {
		p.add(checkAppOrPattern(t.GetApp()))
	}
	p.check(!strings.HasSuffix(t.GetApp(), "*") || t.GetKind() == clusterpb.TokenKind_TOKEN_KIND_API, "only an API token can have a prefix of apps")
	p.check(len(t.GetScopes()) <= 8, "scopes: %d, at most 8 are allowed", len(t.GetScopes()))
	for _, s := range t.GetScopes() {
		p.check(s != clusterpb.Scope_SCOPE_UNSPECIFIED && clusterpb.Scope_name[int32(s)] != "", "unknown scope %d", s)
	}
	p.check(!t.GetEphemeral() || t.GetKind() == clusterpb.TokenKind_TOKEN_KIND_JOIN, "only a join token can be ephemeral")
	hash := len(t.GetHash())
	sealed := len(t.GetSealed())
	if t.GetKind() != clusterpb.TokenKind_TOKEN_KIND_ACCESS_KEY {
		p.check(hash == 32, "hash has %d bytes, want 32 for SHA-256", hash)
		p.check(sealed == 0, "only access keys have a sealed secret")
	}
	switch t.GetKind() {
	case clusterpb.TokenKind_TOKEN_KIND_API:
		p.check(len(t.GetScopes()) > 0, "an API token needs a scope")
		p.check(t.GetUses() == 0, "only join tokens have uses")
	case clusterpb.TokenKind_TOKEN_KIND_JOIN:
		p.check(len(t.GetScopes()) == 0 && t.GetApp() == "", "a join token cannot have a scope or an app")
	case clusterpb.TokenKind_TOKEN_KIND_ACCESS_KEY:
		p.check(len(t.GetScopes()) > 0, "an access key needs a scope")
		p.check(t.GetUses() == 0, "only join tokens have uses")
		p.check(hash == 0, "an access key cannot have a hash")
		p.check(sealed > 0 && sealed <= maxSealed, "sealed has %d bytes, must be between 1 and %d", sealed, maxSealed)
	default:
		p.check(false, "unknown token kind %d", t.GetKind())
	}
	return p.err()
}
