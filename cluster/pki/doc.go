// Package pki lets nodes authenticate each other. It implements the cluster's
// certificate authority (CA), node certificates, join tokens, and key storage.
//
// A node keeps one ECDSA P-256 key for life, and its ID is the hash of that key. The
// replicated state lists the IDs, and so decides which keys may connect: not even the
// CA can issue a certificate that passes for a member's. The CA vouches for the cluster
// to those that have no state, which are clients and joining machines. It can be rotated.
//
// Only voters have the CA key and the key-encryption key. This package stores and wipes
// them, but does not decide which nodes vote. Seal and Unseal use the key-encryption
// key to protect secrets in the replicated state, which ends up in every node's log,
// snapshots and backups.
package pki
