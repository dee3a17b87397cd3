package auth

import (
	"crypto/subtle"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
)

// maxSecret limits how many bytes are hashed for an unauthenticated caller.
const maxSecret = 256

// Action is a class of operations that a token's scopes can allow.
type Action uint8

// Each route requires one of these actions.
const (
	// Read views functions, logs, usage and records.
	Read Action = iota + 1
	// Invoke calls a function.
	Invoke
	// Deploy changes functions and aliases.
	Deploy
	// Admin changes the cluster: nodes, tokens, limits, backups.
	Admin
)

// String returns the name of the corresponding scope.
func (a Action) String() string {
	switch a {
	case Read:
		return "read"
	case Invoke:
		return "invoke"
	case Deploy:
		return "deploy"
	case Admin:
		return "admin"
	default:
		return "unknown"
	}
}

// Cluster takes the place of the app in cluster-wide actions. A token scoped to an app
// never allows them.
const Cluster state.AppName = ""

// Principal is an authenticated caller. The zero value has no permissions.
type Principal struct {
	// ID is the public id of the caller's token or access key, for records and logs.
	ID state.TokenID
	// App restricts the caller to one app or, as PREFIX*, to some. Empty means all apps.
	App state.AppName
	// Function is set if the caller is a function, or uses a URL that one has presigned.
	Function *Caller

	allowed uint8 // bit a is set when Action a is allowed
}

// Tokens looks up tokens. [state.View] implements it.
type Tokens interface {
	// TokenByHash returns nil for an unknown hash.
	TokenByHash(hash [32]byte) *state.Token
}

// LocalID is the ID of a node's own admin token.
const LocalID state.TokenID = "local"

// Directory holds the credentials that a node accepts: those in the cluster's state, and
// its own admin token. It is safe for concurrent use.
type Directory struct {
	// Uses collects the times at which callers authenticated with this directory.
	Uses Uses
	// Stale makes the directory accept only the node's own token. Set it before the first use.
	Stale Staleness

	view  func() *state.View
	local atomic.Pointer[[]state.Token] // the newest first
}

var _ Credentials = (*Directory)(nil)

// NewDirectory returns the directory of a node whose own admin token is local.
func NewDirectory(view func() *state.View, local string) *Directory {
	d := &Directory{view: view}
	d.local.Store(new([]state.Token))
	d.AddLocal(local)
	return d
}

// AddLocal replaces the node's own admin token. The previous one stays valid for the commands that
// have already read it. Calls must not overlap.
func (d *Directory) AddLocal(secret string) {
	old := *d.local.Load()
	d.local.Store(new(append([]state.Token{{
		ID: LocalID, Hash: HashOf(secret), Kind: clusterpb.TokenKind_TOKEN_KIND_API, Scopes: []clusterpb.Scope{clusterpb.Scope_SCOPE_ADMIN},
	}}, old[:min(len(old), 1)]...)))
}

// TokenByHash implements [Tokens].
func (d *Directory) TokenByHash(hash [32]byte) *state.Token {
	for i, local := 0, *d.local.Load(); i < len(local); i++ {
		if hash == local[i].Hash {
			return &local[i]
		}
	}
	return d.view().TokenByHash(hash)
}

// Token implements [Keys].
func (d *Directory) Token(id state.TokenID) *state.Token { return d.view().Token(id) }

// Authenticate returns the principal for an Authorization header, or [ErrNoToken], [ErrBadToken], [ErrStale] or
// [ErrExpiredToken]. A valid token causes no allocation, except to record its use in a [Directory].
func Authenticate(tokens Tokens, header string, now time.Time) (Principal, error) {
	secret, ok := Bearer(header)
	if !ok {
		return Principal{}, ErrNoToken
	}
	if len(secret) > maxSecret {
		return Principal{}, ErrBadToken
	}
	hash := HashOf(secret)
	token := tokens.TokenByHash(hash)
	if token == nil || token.ID != LocalID { // an unknown token may be a new one
		if err := CheckCurrent(tokens); err != nil {
			return Principal{}, err
		}
	}
	// The lookup compares hashes, so its timing reveals nothing about the secret.
	// Comparing again guards against an implementation that matches by prefix.
	if token == nil || subtle.ConstantTimeCompare(token.Hash[:], hash[:]) != 1 {
		return Principal{}, ErrBadToken
	}
	if token.Kind != clusterpb.TokenKind_TOKEN_KIND_API {
		return Principal{}, ErrBadToken
	}
	if token.Expired(now) {
		return Principal{}, fmt.Errorf("%w: %s was valid until %s; create another with `covey token create`",
			ErrExpiredToken, token.ID, token.Expires.UTC().Format(time.RFC3339))
	}
	noteUse(tokens, token, now)
	return PrincipalOf(token), nil
}

// Allows returns an error that wraps [ErrDenied] unless the caller may perform action in
// app. Pass [Cluster] for cluster-wide actions.
func (p Principal) Allows(action Action, app state.AppName) error {
	if !p.Any(action) {
		return fmt.Errorf("%w: it lacks the %s scope (covey token create --scope %[2]s)", ErrDenied, action)
	}
	if !p.Sees(app) {
		return fmt.Errorf("%w: it is limited to app %s (--only-app)", ErrDenied, p.App)
	}
	return nil
}

// IsFunction reports whether the caller is a function.
func (p Principal) IsFunction() bool { return p.Function != nil }

// Sees reports whether the app's resources are visible to the caller.
func (p Principal) Sees(app state.AppName) bool {
	byPrefix := p.HasPrefix() && strings.HasPrefix(string(app), string(p.App[:len(p.App)-1]))
	return p.App == "" || p.App == app || byPrefix
}

// HasPrefix reports whether the caller is confined to the apps whose names have a prefix.
func (p Principal) HasPrefix() bool { return strings.HasSuffix(string(p.App), "*") }

// AppOr returns the one app that the caller is confined to, or else the one that a request names.
func (p Principal) AppOr(named string) string {
	if p.App == "" || p.HasPrefix() && p.Sees(state.AppName(named)) {
		return named
	}
	return string(p.App)
}

// Any reports whether the caller may perform action in at least one app.
func (p Principal) Any(action Action) bool { return p.allowed&(1<<action) != 0 }

// Bearer extracts the token from an Authorization header. The scheme is
// case-insensitive (RFC 9110).
func Bearer(header string) (string, bool) {
	const scheme = "bearer "
	if len(header) <= len(scheme) || !strings.EqualFold(header[:len(scheme)], scheme) {
		return "", false
	}
	return header[len(scheme):], true
}

// CarriesAccessKey reports whether an Authorization header seems to be signed with an access key, other than that of an instance.
func CarriesAccessKey(header string) bool {
	return strings.HasPrefix(header, "AWS") && strings.Contains(header, KeyPrefix)
}

// CarriesToken reports whether an Authorization header seems to hold one of Covey's tokens,
// valid or not.
func CarriesToken(header string) bool {
	scheme, credentials, _ := strings.Cut(header, " ")
	if strings.EqualFold(scheme, "basic") {
		pair, _ := base64.StdEncoding.DecodeString(strings.TrimSpace(credentials))
		user, password, _ := strings.Cut(string(pair), ":")
		return WellFormed(user) || WellFormed(password)
	}
	return strings.Contains(header, Prefix) && slices.ContainsFunc(strings.Fields(header), WellFormed)
}

// allowed converts scopes to a bit set of actions. Deploy implies read and invoke,
// which are needed to check a deployment. Admin implies everything.
func allowed(scopes []clusterpb.Scope) uint8 {
	var bits uint8
	for _, scope := range scopes {
		switch scope {
		case clusterpb.Scope_SCOPE_READ:
			bits |= 1 << Read
		case clusterpb.Scope_SCOPE_INVOKE:
			bits |= 1 << Invoke
		case clusterpb.Scope_SCOPE_DEPLOY:
			bits |= 1<<Deploy | 1<<Invoke | 1<<Read
		case clusterpb.Scope_SCOPE_ADMIN:
			bits |= 1<<Admin | 1<<Deploy | 1<<Invoke | 1<<Read
		default:
			// Unknown scopes grant nothing.
		}
	}
	return bits
}
