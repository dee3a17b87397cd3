package auth

import (
	"context"
	"net/http"
	"strings"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/node/auth/sigv4"
)

// Credentials looks up tokens and access keys. [state.View] implements it.
type Credentials interface {
	Keys
	Tokens
}

// Verifier authenticates requests to the AWS-compatible services.
type Verifier struct {
	// Credentials returns the current tokens and access keys.
	Credentials func() Credentials
	// DayKey is [Keyring.DayKey].
	DayKey func(ctx context.Context, key *state.Token, day string) (sigv4.Key, error)
	Clock  clock.Clock
}

// Object authenticates an S3 request from its headers, by signature or bearer token.
// The returned body is verified only once it has been read to EOF.
func (q *Verifier) Object(r *http.Request) (Principal, *sigv4.Body, error) {
	if header := r.Header.Get("Authorization"); header != "" && !strings.HasPrefix(header, "AWS") {
		principal, err := Authenticate(q.Credentials(), header, q.Clock.Now())
		return principal, sigv4.UnsignedBody(r), err
	}
	principal, claim, day, err := q.signer(r, sigv4.ServiceS3)
	if err != nil {
		return Principal{}, nil, err
	}
	return principal, claim.Body(day), nil
}

// Signed authenticates a request to a service other than S3, where the signature covers
// the whole body. It calls read only if the access key exists; read must limit the
// body's size.
func (q *Verifier) Signed(r *http.Request, service string, read func() ([]byte, error)) (Principal, []byte, error) {
	principal, claim, day, err := q.signer(r, service)
	if err != nil {
		return Principal{}, nil, err
	}
	if err := budget.From(r.Context()).Assign(budget.Key, string(principal.ID)); err != nil {
		return Principal{}, nil, err
	}
	body, err := read()
	if err != nil {
		return Principal{}, nil, err
	}
	if err := claim.VerifyBody(day, body); err != nil {
		return Principal{}, nil, err
	}
	return principal, body, nil
}

// signer returns the principal of the request's access key. For S3 it also verifies the
// headers. For other services the caller must call VerifyBody.
func (q *Verifier) signer(r *http.Request, service string) (Principal, *sigv4.Claim, sigv4.Key, error) {
	fail := func(err error) (Principal, *sigv4.Claim, sigv4.Key, error) { return Principal{}, nil, sigv4.Key{}, err }
	if !sigv4.Signed(r) {
		return fail(ErrNoToken)
	}
	now := q.Clock.Now()
	claim, err := sigv4.Parse(r, service, now)
	if err != nil {
		return fail(err)
	}
	key, err := FindKey(q.Credentials(), claim.KeyID, now)
	if err != nil {
		return fail(err)
	}
	day, err := q.DayKey(r.Context(), key, claim.Day)
	if err != nil {
		return fail(err)
	}
	if err := claim.VerifyHead(day); err != nil {
		return fail(err)
	}
	return PrincipalOf(key), claim, day, nil
}
