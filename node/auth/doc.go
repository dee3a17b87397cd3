// Package auth authenticates and authorizes callers, using bearer tokens and access
// keys. Both carry scopes. Routes and HTTP errors are in node/api, and AWS signatures
// in package sigv4.
//
// A token is 256 random bits. Only its SHA-256 is stored, so a backup or a copy of the
// Raft log does not reveal it. A slow hash would add cost to every call and no security
// for a secret of that size.
//
// Access keys cannot be hashed, because verifying a signature takes the secret. The
// cluster stores the secret sealed (cluster/pki). Only voters can unseal it; other
// nodes ask a voter for a derived key that is valid for one day. See [Keyring].
//
// A permission says what a version may do with a resource. A grant is an app's consent that another app lists its
// resources.
package auth
