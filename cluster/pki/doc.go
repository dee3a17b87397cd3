// Package pki lets nodes authenticate each other. It implements the cluster's
// certificate authority (CA), node certificates, join tokens, and key storage.
//
// Every cluster has one CA, with an ECDSA P-256 key generated at bootstrap. A node
// certificate contains only a URI with the cluster and node IDs. Authorization comes
// from the replicated state, which is checked in every handshake, so a removed node is
// rejected even though its certificate is still valid.
//
// Only voters have the CA key and the key-encryption key. This package stores and wipes
// them, but does not decide which nodes vote. Seal and Unseal use the key-encryption
// key to protect secrets in the replicated state, which ends up in every node's log,
// snapshots and backups.
package pki
