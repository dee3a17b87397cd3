package auth_test

import (
	"errors"
	"regexp"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/auth"
)

// keys finds access keys by their ids.
type keys map[state.TokenID]*state.Token

func (k keys) Token(id state.TokenID) *state.Token { return k[id] }

func accessKey(id state.TokenID) *state.Token {
	return &state.Token{
		ID: id, Kind: clusterpb.TokenKind_TOKEN_KIND_ACCESS_KEY, Sealed: []byte("sealed " + id),
		Scopes: []clusterpb.Scope{clusterpb.Scope_SCOPE_INVOKE},
	}
}

func TestAccessKeysLookLikeThoseOfAWS(t *testing.T) {
	t.Parallel()
	id, secret := auth.NewAccessKey()
	if !regexp.MustCompile(`^CVKA[A-Z2-7]{16}$`).MatchString(string(id)) {
		t.Errorf("id %q", id)
	}
	if !regexp.MustCompile(`^[A-Za-z0-9+/]{40}$`).MatchString(secret) {
		t.Errorf("secret %q", secret)
	}
	if other, again := auth.NewAccessKey(); other == id || again == secret {
		t.Error("two keys are the same")
	}
}

func TestFindKey(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 11, 28, 0, 0, 0, 0, time.UTC)
	ended := accessKey("ENDED")
	ended.Expires = now
	api := &state.Token{ID: "API", Kind: clusterpb.TokenKind_TOKEN_KIND_API}
	known := keys{"K": accessKey("K"), "ENDED": ended, "API": api}
	for id, want := range map[string]error{"K": nil, "ENDED": auth.ErrExpiredKey, "API": auth.ErrUnknownKey, "": auth.ErrUnknownKey, "X": auth.ErrUnknownKey} {
		if _, err := auth.FindKey(known, id, now); !errors.Is(err, want) {
			t.Errorf("%q: %v, want %v", id, err, want)
		}
	}
	principal := auth.PrincipalOf(known["K"])
	if principal.ID != "K" || principal.Allows(auth.Invoke, "default") != nil || principal.Allows(auth.Read, "default") == nil {
		t.Errorf("the holder is %+v", principal)
	}
	// An access key must not work as a bearer token, even through its empty hash.
	if _, err := auth.Authenticate(tokenFor("", func(k *state.Token) {
		k.Kind = clusterpb.TokenKind_TOKEN_KIND_ACCESS_KEY
	}), "Bearer x", now); !errors.Is(err, auth.ErrBadToken) {
		t.Errorf("as a bearer token: %v", err)
	}
}
