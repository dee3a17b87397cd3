package auth

import (
	"crypto/rand"
	"encoding/base32"
	"encoding/base64"
	"fmt"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
)

// KeyPrefix starts every access key ID. It differs from AWS's AKIA and ASIA so that
// people and leak scanners can tell the keys apart.
const KeyPrefix = "CVKA"

// Keys have the same lengths as AWS keys, because tools recognize them by length.
const (
	keyIDRandom   = 10 // bytes, 16 characters in base32
	keySecretSize = 30 // bytes, 40 characters in base64
)

// NewAccessKey generates an access key. The caller shows the secret once and stores it
// sealed.
func NewAccessKey() (id state.TokenID, secret string) {
	var raw [keyIDRandom + keySecretSize]byte
	_, _ = rand.Read(raw[:]) // never returns an error
	id = state.TokenID(KeyPrefix + base32.StdEncoding.EncodeToString(raw[:keyIDRandom]))
	return id, base64.StdEncoding.EncodeToString(raw[keyIDRandom:])
}

// SealName returns the name under which an access key's secret is sealed.
func SealName(id state.TokenID) string { return state.SealedAccessKey + string(id) }

// Keys looks up access keys. [state.View] implements it.
type Keys interface {
	// Token returns nil for an unknown id.
	Token(id state.TokenID) *state.Token
}

// FindKey returns the access key with the given ID, or [ErrUnknownKey], [ErrStale] or
// [ErrExpiredKey]. It does not authenticate the request.
func FindKey(keys Keys, id string, now time.Time) (*state.Token, error) {
	if err := CheckCurrent(keys); err != nil {
		return nil, err
	}
	token := keys.Token(state.TokenID(id))
	switch {
	case token == nil || token.Kind != clusterpb.TokenKind_TOKEN_KIND_ACCESS_KEY:
		return nil, ErrUnknownKey
	case token.Expired(now):
		return nil, fmt.Errorf("%w; create another with `covey token create --kind aws-key`", ErrExpiredKey)
	}
	return token, nil
}

// PrincipalOf returns the principal of a token or access key. The caller must have authenticated the request.
func PrincipalOf(token *state.Token) Principal {
	return Principal{ID: token.ID, App: token.App, allowed: allowed(token.Scopes)}
}
