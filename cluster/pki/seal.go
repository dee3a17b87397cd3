package pki

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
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
	fingerprintSize = 8
	nonceSize       = 12
	sealHeader      = 1 + fingerprintSize
)

// Seal encrypts a secret for storage in the replicated state. Unseal needs the same key
// and name, so one secret cannot be substituted for another. The name should include
// the kind of secret.
//
// The nonce is random, which is safe for up to 2^32 secrets per key.
func Seal(kek []byte, name string, secret []byte) ([]byte, error) {
	aead, err := newAEAD(kek)
	if err != nil {
		return nil, fmt.Errorf("seal secret: %w", err)
	}
	sealed := make([]byte, sealHeader+nonceSize, sealHeader+nonceSize+len(secret)+aead.Overhead())
	sealed[0] = sealVersion
	copy(sealed[1:], fingerprint(kek))
	_, _ = rand.Read(sealed[sealHeader:]) // Never fails, see NewSecret.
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
	if !bytes.Equal(sealed[1:sealHeader], fingerprint(kek)) {
		return nil, fmt.Errorf("unseal secret: %w", ErrOtherKey)
	}
	nonce, ciphertext := sealed[sealHeader:sealHeader+nonceSize], sealed[sealHeader+nonceSize:]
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

// fingerprint identifies a key-encryption key without revealing it.
func fingerprint(kek []byte) []byte {
	mac := hmac.New(sha256.New, kek)
	mac.Write([]byte("covey key-encryption key fingerprint"))
	return mac.Sum(nil)[:fingerprintSize]
}

// sealContext returns the additional authenticated data.
func sealContext(sealed []byte, name string) []byte {
	return append(bytes.Clone(sealed[:sealHeader]), name...)
}
