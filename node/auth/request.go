package auth

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/node/auth/sigv2"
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
	// MatchesV2 checks a version 2 signature, which takes the key's secret itself.
	MatchesV2 func(ctx context.Context, key *state.Token, claim sigv2.Claim) (bool, error)
	// Functions may be nil.
	Functions *FunctionKeys
	Clock     clock.Clock
}

// Object authenticates an S3 request from its headers, by signature or bearer token.
// hostBucket is the bucket in the host name, if any. The returned body is verified only once
// it has been read to EOF.
func (v *Verifier) Object(r *http.Request, hostBucket string) (Principal, *sigv4.Body, error) {
	if sigv2.KeyID(r) != "" {
		claim, err := sigv2.Parse(r, hostBucket, v.Clock.Now())
		if err != nil {
			return Principal{}, nil, err
		}
		principal, err := v.verifyV2(r.Context(), claim)
		return principal, sigv4.UnsignedBody(r), err
	}
	if header := r.Header.Get("Authorization"); header != "" && !strings.HasPrefix(header, "AWS") {
		principal, err := Authenticate(v.Credentials(), header, v.Clock.Now())
		Track(r.Context(), principal)
		return principal, sigv4.UnsignedBody(r), err
	}
	principal, claim, day, err := v.signer(r, sigv4.ServiceS3)
	if err != nil {
		return Principal{}, nil, err
	}
	return v.used(r.Context(), principal), claim.Body(day), nil
}

// Signed authenticates a request to a service other than S3, where the signature covers
// the whole body. It calls read only if the access key exists; read must limit the
// body's size.
func (v *Verifier) Signed(r *http.Request, service string, read func() ([]byte, error)) (Principal, []byte, error) {
	principal, claim, day, err := v.signer(r, service)
	keyless := errors.Is(err, ErrNeedsProof)
	if err != nil && !keyless {
		return Principal{}, nil, err
	}
	if err := budget.From(r.Context()).Assign(budget.Key, string(principal.ID)); err != nil {
		return Principal{}, nil, err
	}
	body, err := read()
	if err != nil {
		return Principal{}, nil, err
	}
	if keyless {
		if _, day, err = v.provenKey(r.Context(), claim.KeyID, claim.Day, false, func() sigv4.Proof { return claim.Proof(body) }); err != nil {
			return Principal{}, nil, err
		}
	}
	if err := claim.VerifyBody(day, body); err != nil {
		return Principal{}, nil, err
	}
	return v.used(r.Context(), principal), body, nil
}

// signer returns the principal of the request's access key. For S3 it also verifies the
// headers. For other services the caller must call VerifyBody. If the key takes a proof that
// covers the body, it returns ErrNeedsProof along with the principal and the claim.
func (v *Verifier) signer(r *http.Request, service string) (Principal, *sigv4.Claim, sigv4.Key, error) {
	fail := func(err error) (Principal, *sigv4.Claim, sigv4.Key, error) { return Principal{}, nil, sigv4.Key{}, err }
	if !sigv4.Signed(r) {
		return fail(ErrNoToken)
	}
	if err := sigv4.RefuseToken(r); err != nil {
		if id, _ := sigv4.Scope(r); !v.ofFunction(id) { // an instance may have one, for the Parameters and Secrets extension
			return fail(err)
		}
	}
	now := v.Clock.Now()
	claim, err := sigv4.Parse(r, service, now)
	if err != nil {
		return fail(err)
	}
	presigned := service == sigv4.ServiceS3 && len(r.Header["Authorization"]) == 0
	if claim.NeedsBody() {
		principal, day, err := v.dayKey(r.Context(), claim.KeyID, claim.Day, presigned)
		return principal, claim, day, err
	}
	principal, day, err := v.provenKey(r.Context(), claim.KeyID, claim.Day, presigned, func() sigv4.Proof { return claim.Proof(nil) })
	if err != nil {
		return fail(err)
	}
	if err := claim.VerifyHead(day); err != nil {
		return fail(err)
	}
	return principal, claim, day, nil
}

// Form authenticates a browser's upload by the signature of its policy. The caller must
// enforce the policy.
func (v *Verifier) Form(ctx context.Context, fields http.Header) (principal Principal, err error) {
	policy := fields.Get("Policy")
	if policy == "" {
		return Principal{}, ErrNoToken
	}
	if id := fields.Get("AWSAccessKeyId"); id != "" {
		return v.verifyV2(ctx, sigv2.Claim{KeyID: id, Signature: fields.Get("Signature"), Texts: []string{policy}})
	}
	err = sigv4.VerifyPolicy(fields.Get("X-Amz-Credential"), policy, fields.Get("X-Amz-Signature"), func(id, day string, proof sigv4.Proof) (key sigv4.Key, err error) {
		principal, key, err = v.provenKey(ctx, id, day, true, func() sigv4.Proof { return proof })
		return key, err
	})
	if err != nil {
		return Principal{}, err
	}
	return v.used(ctx, principal), nil
}

// AppOf returns the app that a request's access key is limited to, or "". It verifies nothing.
func (v *Verifier) AppOf(r *http.Request) state.AppName {
	id, _ := sigv4.Scope(r)
	id = cmp.Or(sigv2.KeyID(r), id)
	if key := v.Credentials().Token(state.TokenID(id)); key != nil {
		return key.App
	}
	version, _ := versionOfKey(id)
	return version.App
}

func (v *Verifier) ofFunction(id string) bool {
	return v.Functions != nil && strings.HasPrefix(id, functionKeyPrefix)
}

// provenKey is dayKey, but shows the request's signature if that is needed. If the signature is wrong, it
// returns a random key, so that the client gets the usual error.
func (v *Verifier) provenKey(ctx context.Context, id, day string, presigned bool, proof func() sigv4.Proof) (Principal, sigv4.Key, error) {
	principal, key, err := v.dayKey(ctx, id, day, presigned)
	if errors.Is(err, ErrNeedsProof) {
		principal, key, err = v.dayKey(context.WithValue(ctx, proofKey{}, proof()), id, day, presigned)
	}
	if errors.Is(err, ErrNeedsProof) {
		_, err = rand.Read(key[:])
	}
	return principal, key, err
}

type proofKey struct{}

// ProofOf returns the signature for which a [Source] is asked, once it has failed with [ErrNeedsProof].
func ProofOf(ctx context.Context) (proof sigv4.Proof, ok bool) {
	proof, ok = ctx.Value(proofKey{}).(sigv4.Proof)
	return proof, ok
}

// dayKey returns the principal of an access key, and its signing key for a day.
func (v *Verifier) dayKey(ctx context.Context, id, day string, presigned bool) (Principal, sigv4.Key, error) {
	if v.ofFunction(id) {
		principal, secret, err := v.Functions.find(id, presigned)
		return principal, sigv4.DayKey(secret, day), err
	}
	key, err := FindKey(v.Credentials(), id, v.Clock.Now())
	if err != nil {
		return Principal{}, sigv4.Key{}, err
	}
	signing, err := v.DayKey(ctx, key, day)
	return PrincipalOf(key), signing, err
}

func (v *Verifier) verifyV2(ctx context.Context, claim sigv2.Claim) (Principal, error) {
	var mismatch error = &sigv4.Error{
		Code:    sigv4.InvalidSignature,
		Message: fmt.Sprintf("The request signature we calculated does not match the signature you provided. The string to sign was %.1024q.", claim.Texts[0]),
	}
	if v.ofFunction(claim.KeyID) {
		principal, secret, err := v.Functions.find(claim.KeyID, true)
		if err != nil {
			return Principal{}, err
		}
		if !claim.Matches(secret) {
			return Principal{}, mismatch
		}
		return principal, nil
	}
	key, err := FindKey(v.Credentials(), claim.KeyID, v.Clock.Now())
	if err != nil {
		return Principal{}, err
	}
	if ok, err := v.MatchesV2(ctx, key, claim); err != nil {
		return Principal{}, err
	} else if !ok {
		return Principal{}, mismatch
	}
	return v.used(ctx, PrincipalOf(key)), nil
}
