package pki

import "errors"

var (
	// ErrBadToken means that a join token cannot be parsed, usually because it was
	// copied incompletely.
	ErrBadToken = errors.New("malformed join token")

	// ErrWrongCA means that the peer's certificate is from an unexpected CA. The peer
	// belongs to another cluster, or the connection was intercepted.
	ErrWrongCA = errors.New("unexpected certificate authority")

	// ErrNotOurs means that a certificate does not identify a node of this cluster.
	ErrNotOurs = errors.New("certificate does not identify a node of this cluster")

	// ErrNoAuthority means that this node is not a voter and lacks the CA key. Another
	// node must sign.
	ErrNoAuthority = errors.New("this node does not have the CA key")

	// ErrOtherKey means that a secret was sealed with a different key-encryption key,
	// either by another cluster or before a restore.
	ErrOtherKey = errors.New("secret is sealed with another key")

	// ErrSealBroken means that a sealed secret was modified or moved to another name.
	ErrSealBroken = errors.New("sealed secret is corrupt")

	// ErrBadRequest means that a signing request is malformed, has a bad signature, or
	// is not permitted.
	ErrBadRequest = errors.New("bad certificate request")
)
