package pki

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/covey-dev/covey/internal/fsync"
	"github.com/covey-dev/covey/internal/integrity"
)

// The files of a node's keys directory, all 0600.
const (
	authorityCertFile = "ca.crt"
	authorityKeyFile  = "ca.key"
	nodeCertFile      = "node.crt"
	nodeKeyFile       = "node.key"
	gossipKeyFile     = "gossip.key"
	kekFile           = "kek"
)

// SymmetricKeySize is the size of the gossip key and of the key-encryption
// key: AES-256.
const SymmetricKeySize = 32

// CAKeys holds the keys that only voters have. The zero value means no keys.
type CAKeys struct {
	AuthorityKeys []*ecdsa.PrivateKey // There are several only during a rotation.
	KEK           Keyring             // Seals the secrets in the replicated state.
}

// Credentials holds a node's keys in memory and persists them in a directory. It is
// safe for concurrent use.
type Credentials struct {
	dir string

	mu        sync.RWMutex
	authority *Authority
	identity  *Identity
	gossipKey []byte
	caKeys    []*ecdsa.PrivateKey // Nil unless this node has the CA keys.
	kek       Keyring             // Nil unless this node has the CA keys.
}

// NewSymmetricKey returns a random AES-256 key.
func NewSymmetricKey() []byte {
	key := make([]byte, SymmetricKeySize)
	_, _ = rand.Read(key) // Never fails, see NewSecret.
	return key
}

// CreateCredentials creates dir and writes a new node's credentials to it, including
// the CA key if authority has one.
func CreateCredentials(dir string, authority *Authority, identity *Identity, gossipKey, kek []byte) (*Credentials, error) {
	if len(gossipKey) != SymmetricKeySize {
		return nil, fmt.Errorf("create credentials: gossip key has %d bytes, want %d", len(gossipKey), SymmetricKeySize)
	}
	if _, err := authority.Verify(identity.leaf, identity.leaf.NotBefore); err != nil {
		return nil, fmt.Errorf("create credentials: %w", err)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("create credentials: %w", err)
	}
	c := &Credentials{dir: dir, authority: authority.WithoutKey()}
	if err := c.writeAuthority(); err != nil {
		return nil, err
	}
	if err := c.SetGossipKey(gossipKey); err != nil {
		return nil, err
	}
	if err := c.SetIdentity(identity); err != nil {
		return nil, err
	}
	if authority.CanSign() {
		if err := c.StoreCAKeys(CAKeys{AuthorityKeys: []*ecdsa.PrivateKey{authority.key}, KEK: kek}); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// OpenCredentials loads the credentials stored in dir.
func OpenCredentials(dir string) (*Credentials, error) {
	text, err := integrity.ReadFile(filepath.Join(dir, authorityCertFile))
	if err != nil {
		return nil, fmt.Errorf("read key file: %w", err)
	}
	authority, err := ParseAuthority(decodePEM(text)...)
	if err != nil {
		return nil, err
	}
	gossipKey, err := readPEM(filepath.Join(dir, gossipKeyFile))
	if err != nil {
		return nil, err
	}
	identity, err := openIdentity(dir)
	if err != nil {
		return nil, err
	}
	c := &Credentials{dir: dir, gossipKey: gossipKey, authority: authority, identity: identity}
	return c, c.loadCAKeys()
}

// openIdentity reads the node's key and certificate. They share one file, so they
// always match.
func openIdentity(dir string) (*Identity, error) {
	keyDER, err := readPEM(filepath.Join(dir, nodeKeyFile))
	if err != nil {
		return nil, err
	}
	key, err := x509.ParseECPrivateKey(keyDER)
	if err != nil {
		return nil, fmt.Errorf("parse node key: %w", err)
	}
	certDER, err := readPEMBlock(filepath.Join(dir, nodeKeyFile), "CERTIFICATE")
	if err != nil {
		return nil, err
	}
	return NewIdentity(key, certDER)
}

// loadCAKeys reads the CA keys, if this node has them.
func (c *Credentials) loadCAKeys() error {
	text, err := integrity.ReadFile(filepath.Join(c.dir, authorityKeyFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read key file: %w", err)
	}
	kek, err := readPEM(filepath.Join(c.dir, kekFile))
	if err != nil {
		return err
	}
	keys, err := ParseCAKeys(text, kek)
	c.authority = c.authority.withKeyFrom(keys.AuthorityKeys...)
	c.caKeys = keys.AuthorityKeys
	c.kek = keys.KEK
	return err
}

// LostCAKey returns an error if the key-encryption key is stored without the CA key. A
// crash while the keys are stored or wiped also leaves them that way.
func (c *Credentials) LostCAKey() error {
	if _, err := os.Stat(filepath.Join(c.dir, kekFile)); err != nil || c.KEK() != nil {
		return nil
	}
	return integrity.ReadError(filepath.Join(c.dir, authorityKeyFile), fs.ErrNotExist)
}

// Authority returns the cluster's CA. It can sign only if this node has the CA keys.
func (c *Credentials) Authority() *Authority {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.authority
}

// Identity returns the node's current key and certificate.
func (c *Credentials) Identity() *Identity {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.identity
}

// GossipKey returns the gossip encryption key.
func (c *Credentials) GossipKey() []byte {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.gossipKey
}

// SetGossipKey replaces the gossip key. If it cannot write the file, that lasts until the next start.
func (c *Credentials) SetGossipKey(key []byte) error {
	c.mu.Lock()
	c.gossipKey = key
	c.mu.Unlock()
	return integrity.WriteFile(filepath.Join(c.dir, gossipKeyFile), encodePEM("COVEY GOSSIP KEY", key))
}

// KEK returns the key-encryption keys, or nil if this node does not have the CA keys.
func (c *Credentials) KEK() Keyring {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.kek
}

// SetIdentity stores a new certificate and uses it for subsequent handshakes.
func (c *Credentials) SetIdentity(identity *Identity) error {
	keyDER, err := x509.MarshalECPrivateKey(identity.key)
	if err != nil {
		return fmt.Errorf("marshal node key: %w", err)
	}
	// Use one file, so that a crash cannot leave a mismatched key and certificate.
	both := append(encodePEM("EC PRIVATE KEY", keyDER), encodeCert(identity.Certificate())...)
	if err := integrity.WriteFile(filepath.Join(c.dir, nodeKeyFile), both); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.identity = identity
	// This copy is for operators and external tools. Covey never reads it.
	return integrity.WriteFile(filepath.Join(c.dir, nodeCertFile), encodeCert(identity.Certificate()))
}

// CAKeys returns the CA keys and reports whether this node has them.
func (c *Credentials) CAKeys() (keys CAKeys, ok bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return CAKeys{AuthorityKeys: slices.Clone(c.caKeys), KEK: c.kek}, c.caKeys != nil
}

// StoreCAKeys stores the CA keys, and keeps those that it has. It returns ErrWrongCA if none
// belongs to the cluster's CA.
func (c *Credentials) StoreCAKeys(keys CAKeys) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(keys.AuthorityKeys) == 0 || len(keys.KEK) == 0 || len(keys.KEK)%SymmetricKeySize != 0 {
		return fmt.Errorf("store CA keys: %w: incomplete keys", ErrBadRequest)
	}
	if !c.authority.withKeyFrom(keys.AuthorityKeys...).CanSign() {
		return fmt.Errorf("store CA keys: %w", ErrWrongCA)
	}
	all := slices.Clone(c.caKeys)
	for _, key := range keys.AuthorityKeys {
		if !slices.ContainsFunc(all, func(held *ecdsa.PrivateKey) bool { return held.Equal(key) }) {
			all = append(all, key)
		}
	}
	// Write the CA key last, because its presence means that both keys are stored.
	ring := slices.Clone(c.kek)
	for _, key := range keys.KEK.Keys() {
		if ring.Find(Fingerprint(key)) == nil {
			ring = append(ring, key...)
		}
	}
	if err := c.writeKeyring(ring); err != nil {
		return err
	}
	if err := c.writeCAKeys(all); err != nil {
		return err
	}
	c.authority = c.authority.withKeyFrom(all...)
	c.caKeys = all
	c.kek = ring
	return nil
}

func (c *Credentials) writeCAKeys(keys []*ecdsa.PrivateKey) error {
	text, _, err := MarshalCAKeys(CAKeys{AuthorityKeys: keys})
	if err != nil {
		return err
	}
	return integrity.WriteFile(filepath.Join(c.dir, authorityKeyFile), text)
}

func (c *Credentials) writeKeyring(ring Keyring) error {
	return integrity.WriteFile(filepath.Join(c.dir, kekFile), encodePEM("COVEY KEY ENCRYPTION KEY", ring))
}

// DropKEKs deletes the key-encryption keys whose fingerprints are retired, unless none would remain.
func (c *Credentials) DropKEKs(retired func(fingerprint []byte) bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	ring := slices.Concat(slices.DeleteFunc(c.kek.Keys(), func(key []byte) bool { return retired(Fingerprint(key)) })...)
	if len(ring) == 0 || len(ring) == len(c.kek) {
		return nil
	}
	if err := c.writeKeyring(ring); err != nil {
		return err
	}
	c.kek = ring
	return nil
}

// WipeCAKeys removes the CA keys from memory and disk. It is idempotent.
func (c *Credentials) WipeCAKeys() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.authority = c.authority.WithoutKey()
	c.caKeys = nil
	c.kek = nil
	return errors.Join(
		wipeFile(filepath.Join(c.dir, authorityKeyFile)),
		wipeFile(filepath.Join(c.dir, kekFile)),
	)
}

// MarshalCAKeys encodes the keys for transfer over a mutually authenticated connection.
func MarshalCAKeys(keys CAKeys) (authorityKeys, kek []byte, _ error) {
	for _, key := range keys.AuthorityKeys {
		der, err := x509.MarshalECPrivateKey(key)
		if err != nil {
			return nil, nil, fmt.Errorf("marshal authority key: %w", err)
		}
		authorityKeys = append(authorityKeys, encodePEM("EC PRIVATE KEY", der)...)
	}
	return authorityKeys, keys.KEK, nil
}

// ParseCAKeys is the inverse of MarshalCAKeys.
func ParseCAKeys(authorityKeys, kek []byte) (CAKeys, error) {
	keys := CAKeys{KEK: kek}
	for _, der := range decodePEM(authorityKeys) {
		key, err := x509.ParseECPrivateKey(der)
		if err != nil {
			return CAKeys{}, fmt.Errorf("parse authority key: %w: %w", ErrBadRequest, err)
		}
		keys.AuthorityKeys = append(keys.AuthorityKeys, key)
	}
	return keys, nil
}

// encodeCert returns a certificate in PEM.
func encodeCert(der []byte) []byte { return encodePEM("CERTIFICATE", der) }

// encodePEM returns one PEM block.
func encodePEM(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}

// decodePEM returns the contents of all blocks.
func decodePEM(text []byte) (all [][]byte) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		all = append(all, block.Bytes)
	}
	return all
}

// readPEM returns the first block of a file.
func readPEM(path string) ([]byte, error) { return readPEMBlock(path, "") }

// readPEMBlock returns the first block of the given kind. An empty kind matches any.
func readPEMBlock(path, kind string) ([]byte, error) {
	data, err := integrity.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read key file: %w", err)
	}
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		if kind == "" || block.Type == kind {
			return block.Bytes, nil
		}
	}
	return nil, fmt.Errorf("read key file %s: no PEM block", path)
}

// wipeFile overwrites and removes a file, if it exists. This is best effort:
// copy-on-write file systems may keep the old blocks.
func wipeFile(path string) error {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("wipe %s: %w", path, err)
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return fmt.Errorf("wipe %s: %w", path, err)
	}
	// Remove it first, so that a crash cannot leave a file that looks damaged.
	if err := errors.Join(os.Remove(path), fsync.SyncDir(filepath.Dir(path))); err != nil {
		return fmt.Errorf("wipe %s: %w", path, errors.Join(err, f.Close()))
	}
	_, werr := f.Write(make([]byte, info.Size()))
	if err := errors.Join(werr, f.Sync(), f.Close()); err != nil {
		return fmt.Errorf("wipe %s: %w", path, err)
	}
	return nil
}
