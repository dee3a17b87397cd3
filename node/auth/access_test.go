package auth_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/auth"
)

// known is a Tokens with one token.
type known struct{ token *state.Token }

func (k known) TokenByHash(hash [32]byte) *state.Token {
	if k.token != nil && k.token.Hash == hash {
		return k.token
	}
	return nil
}

func tokenFor(secret string, change func(*state.Token), scopes ...clusterpb.Scope) known {
	t := &state.Token{ID: "t1", Hash: auth.HashOf(secret), Kind: clusterpb.TokenKind_TOKEN_KIND_API, Scopes: scopes}
	if change != nil {
		change(t)
	}
	return known{t}
}

func TestAuthenticateTellsCallersApart(t *testing.T) {
	t.Parallel()
	const read = clusterpb.Scope_SCOPE_READ
	now := time.Date(2026, 11, 23, 12, 0, 0, 0, time.UTC)
	secret := auth.NewSecret()
	for _, tc := range []struct {
		name   string
		tokens known
		header string
		want   error
	}{
		{"right", tokenFor(secret, nil, read), "Bearer " + secret, nil},
		{"scheme in lower case", tokenFor(secret, nil, read), "bearer " + secret, nil},
		{"no header", tokenFor(secret, nil, read), "", auth.ErrNoToken},
		{"other scheme", tokenFor(secret, nil, read), "Basic " + secret, auth.ErrNoToken},
		{"scheme alone", tokenFor(secret, nil, read), "Bearer ", auth.ErrNoToken},
		{"unknown", tokenFor(secret, nil, read), "Bearer " + auth.NewSecret(), auth.ErrBadToken},
		{"endless", tokenFor(secret, nil, read), "Bearer " + strings.Repeat("x", 1<<16), auth.ErrBadToken},
		{"one character off", tokenFor(secret, nil, read), "Bearer " + secret[:len(secret)-1], auth.ErrBadToken},
		{"expired", tokenFor(secret, func(k *state.Token) { k.Expires = now }, read), "Bearer " + secret, auth.ErrExpiredToken},
		{"guess at an expired token", tokenFor(secret, func(k *state.Token) { k.Expires = now }, read), "Bearer " + secret[:len(secret)-1], auth.ErrBadToken},
		{"about to expire", tokenFor(secret, func(k *state.Token) { k.Expires = now.Add(time.Millisecond) }, read), "Bearer " + secret, nil},
		{"join token", tokenFor(secret, func(k *state.Token) { k.Kind = clusterpb.TokenKind_TOKEN_KIND_JOIN }, read), "Bearer " + secret, auth.ErrBadToken},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			_, err := auth.Authenticate(tc.tokens, tc.header, now)
			if !errors.Is(err, tc.want) {
				t.Errorf("got %v, want %v", err, tc.want)
			}
		})
	}
}

func TestScopesAllowWhatTheySay(t *testing.T) {
	t.Parallel()
	secret := auth.NewSecret()
	for _, tc := range []struct {
		scope clusterpb.Scope
		want  []auth.Action
	}{
		{clusterpb.Scope_SCOPE_READ, []auth.Action{auth.Read}},
		{clusterpb.Scope_SCOPE_INVOKE, []auth.Action{auth.Invoke}},
		{clusterpb.Scope_SCOPE_DEPLOY, []auth.Action{auth.Read, auth.Invoke, auth.Deploy}},
		{clusterpb.Scope_SCOPE_ADMIN, []auth.Action{auth.Read, auth.Invoke, auth.Deploy, auth.Admin}},
		{clusterpb.Scope(99), nil},
	} {
		principal, err := auth.Authenticate(tokenFor(secret, nil, tc.scope), "Bearer "+secret, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		for _, action := range []auth.Action{auth.Read, auth.Invoke, auth.Deploy, auth.Admin} {
			want := false
			for _, a := range tc.want {
				want = want || a == action
			}
			if got := principal.Allows(action, "default") == nil; got != want {
				t.Errorf("scope %v, action %v: allowed is %v, want %v", tc.scope, action, got, want)
			}
			if principal.Any(action) != want {
				t.Errorf("scope %v, action %v: Any disagrees with Allows", tc.scope, action)
			}
		}
	}
}

func TestConfinedTokenStaysInItsApp(t *testing.T) {
	t.Parallel()
	secret := auth.NewSecret()
	tokens := tokenFor(secret, func(k *state.Token) { k.App = "billing" }, clusterpb.Scope_SCOPE_ADMIN)
	principal, err := auth.Authenticate(tokens, "Bearer "+secret, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if err := principal.Allows(auth.Deploy, "billing"); err != nil {
		t.Errorf("own app: %v", err)
	}
	for _, app := range []state.AppName{"default", "billing2", auth.Cluster} {
		if err := principal.Allows(auth.Read, app); !errors.Is(err, auth.ErrDenied) {
			t.Errorf("app %q: got %v, want ErrDenied", app, err)
		}
	}
	if principal.Sees("default") || !principal.Sees("billing") {
		t.Error("sees another app, or not its own")
	}
}

func TestNobodyMayNothing(t *testing.T) {
	t.Parallel()
	for _, action := range []auth.Action{auth.Read, auth.Invoke, auth.Deploy, auth.Admin} {
		if (auth.Principal{}).Allows(action, "default") == nil {
			t.Errorf("the zero principal may %v", action)
		}
	}
}

func TestSecretsAreRecognised(t *testing.T) {
	t.Parallel()
	secret := auth.NewSecret()
	if secret == auth.NewSecret() {
		t.Fatal("two secrets are the same")
	}
	if !auth.WellFormed(secret) {
		t.Errorf("%q is not well formed", secret)
	}
	swapped := []byte(secret)
	i := len(auth.Prefix)
	swapped[i], swapped[i+1] = 'a'+(swapped[i]-'a'+1)%26, 'z'
	for _, text := range []string{"", auth.Prefix, secret[:len(secret)-1], secret + "a", secret[1:], string(swapped), strings.ToUpper(secret)} {
		if auth.WellFormed(text) {
			t.Errorf("%q passes for a token", text)
		}
	}
}

// Not parallel: it counts the allocations of the whole process.
func TestAuthenticateDoesNotAllocate(t *testing.T) {
	secret := auth.NewSecret()
	var tokens auth.Tokens = tokenFor(secret, nil, clusterpb.Scope_SCOPE_INVOKE)
	header, now := "Bearer "+secret, time.Now()
	allocs := testing.AllocsPerRun(100, func() {
		if _, err := auth.Authenticate(tokens, header, now); err != nil {
			t.Fatal(err)
		}
	})
	if allocs != 0 {
		t.Errorf("%v allocations per call", allocs)
	}
}
