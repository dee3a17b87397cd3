package pki

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/covey-dev/covey/cluster/state"
)

// A sealed secret has the layout
//
//	version (1 byte) | key fingerprint (8) | nonce (12) | ciphertext | tag (16)
//
// Version 1 is AES-256-GCM directly under the key-encryption key. The header and the
// secret's name are authenticated too. Changing the algorithm or the key derivation
// requires a new version.
const (
	sealVersion     = 1
	fingerprintSize = state.FingerprintSize
	nonceSize       = 12
	sealHeader      = 1 + fingerprintSize
)

// Seal encrypts a secret for storage in the replicated state. Unseal needs the same key
// and name, so one secret cannot be substituted for another. The name should include
// the kind of secret.
//
// The nonce is a MAC of the name and the secret, as in SIV mode (RFC 5297), and is safe for up
// to 2^32 secrets per key. A repeated request therefore yields the same command, which Raft
// deduplicates. The result reveals only whether two secrets of one name are equal.
func Seal(kek []byte, name string, secret []byte) ([]byte, error) {
	aead, err := newAEAD(kek)
	if err != nil {
		return nil, fmt.Errorf("seal secret: %w", err)
	}
	sealed := make([]byte, sealHeader+nonceSize, sealHeader+nonceSize+len(secret)+aead.Overhead())
	sealed[0] = sealVersion
	copy(sealed[1:], Fingerprint(kek))
	nonce := hmac.New(sha256.New, mac(kek, "covey nonces"))
	nonce.Write(fmt.Appendf(nil, "%q%s", name, secret))
	copy(sealed[sealHeader:], nonce.Sum(nil))
	return aead.Seal(sealed, sealed[sealHeader:], secret, sealContext(sealed, name)), nil
}

// Unseal decrypts the output of Seal. It fails with ErrOtherKey or ErrSealBroken.
func Unseal(kek []byte, name string, sealed []byte) ([]byte, error) {
	aead, err := newAEAD(kek)
	if err != nil {
		return nil, fmt.Errorf("unseal secret: %w", err)
	}
	if len(sealed) < sealHeader+nonceSize+aead.Overhead() || sealed[0] != sealVersion {
		return nil, fmt.Errorf("unseal secret: %w: unknown format", ErrSealBroken)
	}
	if !bytes.Equal(sealed[1:sealHeader], Fingerprint(kek)) {
		return nil, fmt.Errorf("unseal secret: %w", ErrOtherKey)
	}
	nonce := sealed[sealHeader : sealHeader+nonceSize]
	ciphertext := sealed[sealHeader+nonceSize:]
	secret, err := aead.Open(nil, nonce, ciphertext, sealContext(sealed, name))
	if err != nil {
		return nil, fmt.Errorf("unseal secret: %w", ErrSealBroken)
	}
	return secret, nil
}

// newAEAD returns the cipher of version 1.
func newAEAD(kek []byte) (cipher.AEAD, error) {
	if len(kek) != SymmetricKeySize {
		return nil, fmt.Errorf("key-encryption key has %d bytes, want %d", len(kek), SymmetricKeySize)
	}
	block, err := aes.NewCipher(kek)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCM(block)
}

// Fingerprint identifies a key-encryption key without revealing it.
func Fingerprint(kek []byte) []byte {
	return mac(kek, "covey key-encryption key fingerprint")[:fingerprintSize]
}

func mac(key []byte, text string) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(text))
	return h.Sum(nil)
}

// Keyring holds key-encryption keys, concatenated and oldest first. There are several only
// during a rotation.
type Keyring []byte

// Keys returns the individual keys.
func (r Keyring) Keys() [][]byte { return slices.Collect(slices.Chunk([]byte(r), SymmetricKeySize)) }

// Find returns the key with a fingerprint, the oldest for an empty one, or nil.
func (r Keyring) Find(fingerprint []byte) []byte {
	for _, key := range r.Keys() {
		if len(fingerprint) == 0 || bytes.Equal(Fingerprint(key), fingerprint) {
			return key
		}
	}
	return nil
}

// Unseal is [Unseal] with the key that sealed the value.
func (r Keyring) Unseal(name string, sealed []byte) ([]byte, error) {
	if key := r.Find(state.SealedBy(sealed)); key != nil {
		return Unseal(key, name, sealed)
	}
	return nil, fmt.Errorf("unseal secret: %w", ErrOtherKey)
}

// sealContext returns the additional authenticated data.
func sealContext(sealed []byte, name string) []byte {
	return append(bytes.Clone(sealed[:sealHeader]), name...)
}
