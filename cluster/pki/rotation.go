package pki

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/covey-dev/covey/internal/integrity"
)

// Chain returns the certificates in DER that follow a leaf in a handshake. Normally that is the
// CA alone. During a rotation it is the new CA signed by the old one, the new CA, and the old CA,
// so that a client that trusts either can verify the leaf. Callers must not modify them.
func (a *Authority) Chain() (chain [][]byte) {
	for _, cert := range a.chain {
		chain = append(chain, cert.Raw)
	}
	return chain
}

// Rotating reports whether the previous CA is still trusted.
func (a *Authority) Rotating() bool { return len(a.chain) > 1 }

// Includes reports whether a hash is that of the CA or, during a rotation, of its predecessor.
func (a *Authority) Includes(caHash string) bool {
	return caHash == a.Hash() || caHash == hash(a.chain[len(a.chain)-1].Raw)
}

// Issued reports whether a certificate names this CA as its issuer, and not an earlier one. It
// does not check the signature.
func (a *Authority) Issued(leaf *x509.Certificate) bool {
	return bytes.Equal(leaf.AuthorityKeyId, a.cert.SubjectKeyId)
}

// Successor creates the CA that replaces this one, and returns its Chain and its key. Only the old
// CA signs the new one: the reverse would let a thief of the old key reach updated clients.
func (a *Authority) Successor() (chain [][]byte, key *ecdsa.PrivateKey, _ error) {
	if a.key == nil {
		return nil, nil, ErrNoAuthority
	}
	next, err := createAuthority(a.cluster, a.generation()+1)
	if err != nil {
		return nil, nil, err
	}
	cross, err := x509.CreateCertificate(rand.Reader, next.cert, a.cert, next.cert.PublicKey, a.key)
	if err != nil {
		return nil, nil, fmt.Errorf("sign the new authority: %w", err)
	}
	return [][]byte{cross, next.cert.Raw, a.cert.Raw}, next.key, nil
}

func (a *Authority) generation() int {
	n, _ := strconv.Atoi(strings.Join(a.cert.Subject.OrganizationalUnit, ""))
	return n
}

// SetAuthority switches to the CA with the given Chain, and deletes the other CA keys if that
// finishes a rotation. It ignores an earlier CA, which a new node meets when it replays the log.
// If it cannot write the files, the switch lasts until the next start.
func (c *Credentials) SetAuthority(chain [][]byte) error {
	next, err := ParseAuthority(chain...)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch old := c.authority; {
	case next.cluster != old.cluster:
		return ErrWrongCA
	case next.generation() < old.generation(), next.cert.Equal(old.cert) && (next.Rotating() || !old.Rotating()):
		return nil
	}
	c.authority = next.withKeyFrom(c.caKeys...)
	if err := c.writeAuthority(); err != nil || next.Rotating() || !c.authority.CanSign() {
		return err
	}
	c.caKeys = []*ecdsa.PrivateKey{c.authority.key}
	return c.writeCAKeys(c.caKeys)
}

func (c *Credentials) writeAuthority() error {
	var text []byte
	for _, der := range c.authority.Chain() {
		text = slices.Concat(text, encodeCert(der))
	}
	return integrity.WriteFile(filepath.Join(c.dir, authorityCertFile), text)
}
