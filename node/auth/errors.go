package auth

import "errors"

var (
	// ErrNoToken means that the request has no bearer token.
	ErrNoToken = errors.New("a bearer token is required")
	// ErrBadToken means that the token is unknown, revoked or not an API token. The caller
	// is deliberately not told which.
	ErrBadToken = errors.New("the token is not valid")
	// ErrExpiredToken means that the token has expired. Only a caller that has sent the
	// whole secret learns that.
	ErrExpiredToken = errors.New("the token has expired")
	// ErrUnknownKey means that the access key does not exist or was revoked.
	ErrUnknownKey = errors.New("the access key is not valid")
	// ErrExpiredKey means that the access key has expired.
	ErrExpiredKey = errors.New("the access key has expired")
	// ErrLostKey means that the cluster has lost the key that sealed the access key's
	// secret. The access key must be replaced.
	ErrLostKey = errors.New("the access key's secret was sealed with a key that this cluster no longer has")
	// ErrNoVoter means that this node needs a voter to verify the access key and cannot
	// reach one. Cached keys keep working until midnight UTC.
	ErrNoVoter = errors.New("cannot verify the access key: no voter is reachable")
	// ErrStale means that this node knows that it misses changes, which may include a revocation.
	ErrStale = errors.New("this node no longer follows the cluster's state, so it cannot tell which credentials are valid; use another node, and see `covey status` there")
	// ErrDenied means that the caller is authenticated but not authorized.
	ErrDenied = errors.New("the token does not allow this")
)

// ErrNeedsProof means that a non-voter gets the key of a day only if it shows that a client has used it.
// It never reaches a client.
var ErrNeedsProof = errors.New("the key takes a valid signature")
