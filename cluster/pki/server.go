package pki

import (
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"time"
)

// MaxServerNames limits the names in an API certificate, which every handshake carries.
const MaxServerNames = 128

// Signed reports whether the CA or, during a rotation, its predecessor has signed a certificate.
func (a *Authority) Signed(leaf *x509.Certificate) bool {
	return leaf.CheckSignatureFrom(a.cert) == nil || leaf.CheckSignatureFrom(a.chain[len(a.chain)-1]) == nil
}

// SignServer issues a certificate for a node's HTTP API. publicKey is in PKIX DER, and names
// are host names and IP addresses. The certificate has no node URI, so peers reject it.
// Without the CA key it returns ErrNoAuthority.
func (a *Authority) SignServer(publicKey []byte, names []string, now time.Time) ([]byte, error) {
	if a.key == nil {
		return nil, ErrNoAuthority
	}
	public, err := x509.ParsePKIXPublicKey(publicKey)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBadRequest, err)
	}
	if len(names) == 0 || len(names) > MaxServerNames {
		return nil, fmt.Errorf("%w: %d names, want 1 to %d", ErrBadRequest, len(names), MaxServerNames)
	}
	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: "covey API"},
		NotBefore:             time.Unix(validFrom, 0),
		NotAfter:              now.Add(CertificateLifetime),
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		BasicConstraintsValid: true,
	}
	for _, name := range names {
		if ip := net.ParseIP(name); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, name)
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, public, a.key)
	if err != nil {
		return nil, fmt.Errorf("sign api certificate: %w", err)
	}
	return der, nil
}
