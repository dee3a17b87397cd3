package management

import (
	"context"
	"crypto/sha256"
	"encoding/pem"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
)

// AccessKeys encrypts the secrets of access keys.
type AccessKeys interface {
	// Seal encrypts a new access key's secret for the state.
	Seal(ctx context.Context, id state.TokenID, secret string) ([]byte, error)
}

// CA is the cluster's CA. Package keys implements and documents it.
type CA interface {
	Certificate(hash string) []byte
	Rotate(ctx context.Context, finish bool) (wire.CARotation, error)
}

// Tokens serves API tokens, access keys and join tokens.
// It is safe for concurrent use. api.Config documents its fields.
type Tokens struct {
	Members    Members
	AccessKeys AccessKeys
	CA         CA
	Uses       *auth.Uses
	Clock      clock.Clock
}

// Routes lists the endpoints that s serves.
func (s *Tokens) Routes() []rest.Route {
	return []rest.Route{
		// Tokens lists the tokens, without their secrets.
		{
			Method: "GET", Path: "/v1/tokens", Action: auth.Admin, On: rest.OnCluster, Handle: s.listTokens,
			Out: wire.List[wire.Token]{}, Params: "consistent",
		},
		// CreateToken creates an API token or an access key. Its secret is shown only once, so a retry after an unknown
		// outcome could leave behind a valid token whose secret was lost.
		{
			Method: "POST", Path: "/v1/tokens", Action: auth.Admin, On: rest.OnCluster, Handle: rest.WithBody(s.createToken),
			In: wire.TokenRequest{}, Out: wire.NewToken{}, Status: 201, Once: true,
		},
		// RevokeToken revokes a token.
		{Method: "DELETE", Path: "/v1/tokens/{token}", Action: auth.Admin, On: rest.OnCluster, Handle: s.revokeToken},
		// CreateJoinToken creates a token that lets machines join the cluster.
		{
			Method: "POST", Path: "/v1/join-tokens", Action: auth.Admin, On: rest.OnCluster, Handle: rest.WithBody(s.createJoinToken),
			In: wire.JoinTokenRequest{}, Out: wire.JoinToken{}, Status: 201, Once: true,
		},
		// Authority returns the certificate of the cluster's CA. Its SHA-256 is the last 64 characters of an API token.
		{Method: "GET", Path: "/v1/ca", Public: s.serveCA, Out: rest.Media("application/x-pem-file"), Params: "hash"},
		// RotateCA begins to replace the cluster's CA, or finishes that. In between, both CAs work. The first step needs
		// every voter, and the second every node. Both are safe to repeat.
		{
			Method: "POST", Path: "/v1/ca/rotate", Action: auth.Admin, On: rest.OnCluster, Handle: rest.WithBody(s.rotateCA),
			In: wire.CARotationRequest{}, Out: wire.CARotation{},
		},
	}
}

const (
	// defaultTokenTTL makes forgotten tokens expire eventually.
	defaultTokenTTL = 90 * 24 * time.Hour
	// defaultJoinTTL is short, because the token's holder can add a node to the
	// cluster.
	defaultJoinTTL = time.Hour
	// maxJoinTTL is the longest lifetime of a join token.
	maxJoinTTL = 7 * 24 * time.Hour
	// An ephemeral node needs its token at each start. The maximum is that of Tailscale's keys.
	defaultEphemeralTTL = 24 * time.Hour
	maxEphemeralTTL     = 90 * 24 * time.Hour
)

// serveCA serves GET /v1/ca. Every TLS handshake reveals the same certificate.
func (s *Tokens) serveCA(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/x-pem-file")
	_ = pem.Encode(w, &pem.Block{Type: "CERTIFICATE", Bytes: s.CA.Certificate(r.URL.Query().Get("hash"))}) // fails only if the client disconnected
}

// rotateCA serves POST /v1/ca/rotate.
func (s *Tokens) rotateCA(c *rest.Request, in wire.CARotationRequest) error {
	rest.SetReadDeadline(c.W, time.Time{})
	out, err := s.CA.Rotate(c.R.Context(), in.Finish)
	if err != nil {
		return err
	}
	view := c.View()
	out.Tokens = []wire.Token{}
	for _, t := range view.Tokens() {
		usedUp := !t.Ephemeral && t.Uses > 0 && len(t.UsedBy) >= t.Uses
		namesOldCA := t.Kind != clusterpb.TokenKind_TOKEN_KIND_ACCESS_KEY && t.CAHash != out.Hash
		if namesOldCA && !usedUp && !t.Expired(s.Clock.Now()) {
			out.Tokens = append(out.Tokens, tokenOf(t))
		}
	}
	return c.Reply(http.StatusOK, out)
}

// listTokens serves GET /v1/tokens.
func (s *Tokens) listTokens(c *rest.Request) error {
	view := c.View()
	out := wire.List[wire.Token]{Items: []wire.Token{}}
	pending := s.Uses.Pending()
	for _, t := range view.Tokens() {
		item := tokenOf(t)
		if at := pending[t.ID]; at.After(item.LastUsed) {
			item.LastUsed = at.UTC().Truncate(time.Millisecond)
		}
		out.Items = append(out.Items, item)
	}
	return c.Reply(http.StatusOK, out)
}

// createToken serves POST /v1/tokens. Its response is the only place where the secret
// appears.
func (s *Tokens) createToken(c *rest.Request, in wire.TokenRequest) error {
	now := s.Clock.Now().UTC().Truncate(time.Millisecond)
	token := &clusterpb.Token{App: in.App, Description: in.Description}
	secret, err := s.newSecret(c, &in, token)
	if err != nil {
		return err
	}
	for _, name := range in.Scopes {
		scope := clusterpb.Scope(clusterpb.Scope_value["SCOPE_"+strings.ToUpper(name)])
		if scope == 0 || scopeName(scope) != name {
			return rest.BadRequest("scopes: " + name + " must be read, invoke, deploy or admin")
		}
		token.Scopes = append(token.Scopes, scope)
	}
	out := wire.NewToken{Secret: secret, Token: wire.Token{
		ID: token.GetId(), Kind: in.Kind, Description: in.Description, Scopes: in.Scopes, App: in.App, Created: now,
	}}
	if in.TTLMS >= 0 {
		ttl := time.Duration(in.TTLMS) * time.Millisecond
		if ttl == 0 {
			ttl = defaultTokenTTL
		}
		out.Expires = now.Add(ttl)
		token.ExpiresUnixMs = out.Expires.UnixMilli()
	}
	if _, err := c.Propose(&clusterpb.Command{Op: &clusterpb.Command_PutToken{PutToken: &clusterpb.PutToken{Token: token}}}); err != nil {
		return err
	}
	return c.Reply(http.StatusCreated, out)
}

// newSecret generates the secret of an API token or access key. It applies the
// request's defaults, and sets the token's id and its hashed or sealed secret.
func (s *Tokens) newSecret(c *rest.Request, in *wire.TokenRequest, token *clusterpb.Token) (string, error) {
	switch in.Kind {
	case "", wire.KindAPI:
		if len(in.Scopes) == 0 {
			return "", rest.BadRequest("scopes: at least one of read, invoke, deploy, admin is needed")
		}
		token.CaHash = fmt.Sprintf("%x", sha256.Sum256(s.CA.Certificate("")))
		secret := auth.NewToken(token.GetCaHash())
		hash := auth.HashOf(secret)
		in.Kind = wire.KindAPI
		token.Id = rest.NewID()
		token.Hash = hash[:]
		token.Kind = clusterpb.TokenKind_TOKEN_KIND_API
		return secret, nil
	case wire.KindAWSKey:
		if len(in.Scopes) == 0 {
			in.Scopes = []string{wire.ScopeInvoke}
		}
		id, secret := auth.NewAccessKey()
		sealed, err := s.AccessKeys.Seal(c.R.Context(), id, secret)
		if err != nil {
			return "", err
		}
		token.Id = string(id)
		token.Sealed = sealed
		token.Kind = clusterpb.TokenKind_TOKEN_KIND_ACCESS_KEY
		return secret, nil
	default:
		return "", rest.BadRequest("kind: " + in.Kind + " must be api or aws-key")
	}
}

// revokeToken serves DELETE /v1/tokens/{token}.
func (s *Tokens) revokeToken(c *rest.Request) error {
	id := c.R.PathValue("token")
	return c.Commit(&clusterpb.Command{Op: &clusterpb.Command_RevokeToken{RevokeToken: &clusterpb.RevokeToken{Id: id}}})
}

// createJoinToken serves POST /v1/join-tokens.
func (s *Tokens) createJoinToken(c *rest.Request, in wire.JoinTokenRequest) error {
	if in.TTLMS < 0 || in.Uses < 0 {
		return rest.BadRequest("ttl_ms and uses must not be negative")
	}
	create, ttl, longest, uses := s.Members.CreateJoinToken, defaultJoinTTL, maxJoinTTL, max(in.Uses, 1)
	if in.Ephemeral {
		create, ttl, longest, uses = s.Members.CreateEphemeralToken, defaultEphemeralTTL, maxEphemeralTTL, in.Uses
	}
	if in.TTLMS > longest.Milliseconds() {
		return rest.BadRequest(fmt.Sprintf("this kind of join token lasts %d days at most", longest/(24*time.Hour)))
	} else if in.TTLMS > 0 {
		ttl = time.Duration(in.TTLMS) * time.Millisecond
	}
	token, err := create(c.R.Context(), ttl, uses)
	if err != nil {
		return err
	}
	return c.Reply(http.StatusCreated, wire.JoinToken{Token: token})
}

// tokenOf converts a token to its API form. It omits the hash, which could be used to
// identify a leaked token.
func tokenOf(t *state.Token) wire.Token {
	out := wire.Token{
		ID: string(t.ID), Kind: wire.KindAPI, Description: t.Description, App: string(t.App),
		Created: t.Created, Expires: t.Expires, LastUsed: t.LastUsed, Uses: t.Uses, Used: len(t.UsedBy), Ephemeral: t.Ephemeral,
	}
	switch t.Kind {
	case clusterpb.TokenKind_TOKEN_KIND_JOIN:
		out.Kind = wire.KindJoin
	case clusterpb.TokenKind_TOKEN_KIND_ACCESS_KEY:
		out.Kind = wire.KindAWSKey
	default:
	}
	for _, scope := range t.Scopes {
		out.Scopes = append(out.Scopes, scopeName(scope))
	}
	return out
}

// scopeName returns the API's name of a scope, such as "read".
func scopeName(scope clusterpb.Scope) string {
	return strings.ToLower(strings.TrimPrefix(scope.String(), "SCOPE_"))
}
