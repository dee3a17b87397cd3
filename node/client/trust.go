package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"

	"github.com/covey-dev/covey/node/client/wire"
)

// maxCA limits the response of [Client.CA].
const maxCA = 64 << 10

// CA returns the certificate of the cluster's CA in PEM. It also reports whether that CA
// certified the connection, which it does not over plain HTTP or through a TLS proxy.
func (c *Client) CA(ctx context.Context) (certificate []byte, inUse bool, err error) {
	err = c.do(ctx, &request{method: http.MethodGet, path: "/v1/ca", idempotent: true}, func(resp *http.Response) (err error) {
		if certificate, err = io.ReadAll(io.LimitReader(resp.Body, maxCA)); err != nil {
			return err
		}
		block, _ := pem.Decode(certificate)
		if block == nil {
			return &callerError{fmt.Errorf("%s answered %q, but not as a Covey node; check the address", resp.Request.URL.Host, resp.Status)}
		}
		inUse = resp.TLS != nil && slices.ContainsFunc(resp.TLS.PeerCertificates, func(c *x509.Certificate) bool { return bytes.Equal(c.Raw, block.Bytes) })
		return nil
	})
	return certificate, inUse, err
}

// tlsFor returns the TLS configuration for a host.
func (c *Config) tlsFor(host string) *tls.Config {
	if c.TLS != nil {
		return c.TLS
	}
	return &tls.Config{
		MinVersion:         tls.VersionTLS12,
		InsecureSkipVerify: true, // VerifyConnection does it, before any request is sent.
		VerifyConnection: func(s tls.ConnectionState) error {
			// ServerName may be a proxy's. It is empty for an IP address.
			if err := c.verify(s.PeerCertificates, cmp.Or(s.ServerName, host)); err != nil {
				return &tls.CertificateVerificationError{UnverifiedCertificates: s.PeerCertificates, Err: err}
			}
			return nil
		},
	}
}

// verify checks a server's chain against Roots. Without them it trusts the CA whose hash is in
// the token, or else the system's.
func (c *Config) verify(chain []*x509.Certificate, host string) error {
	caHash := wire.CAHash(c.Token)
	leaf := chain[0]
	opts := x509.VerifyOptions{Roots: c.Roots, Intermediates: x509.NewCertPool()}
	for _, cert := range chain[1:] {
		if sum := sha256.Sum256(cert.Raw); opts.Roots == nil && hex.EncodeToString(sum[:]) == caHash {
			opts.Roots = x509.NewCertPool()
			opts.Roots.AddCert(cert)
		}
		opts.Intermediates.AddCert(cert)
	}
	chains, err := leaf.Verify(opts)
	if err != nil {
		return err
	}
	// A cluster's CA certifies only its nodes, and any of them may serve a request. So the name
	// does not matter, and tunnels and NAT need no configuration.
	root := chains[0][len(chains[0])-1]
	switch ofCluster := opts.Roots != nil && len(root.URIs) == 1 && root.URIs[0].Scheme == "covey"; {
	case !ofCluster && c.ClusterCAOnly:
		return errors.New("the certificate is not from the cluster's CA")
	case !ofCluster:
		return leaf.VerifyHostname(host)
	case len(leaf.URIs) > 0:
		return errors.New("the certificate is for a node's peer port, not for its API")
	}
	return nil
}

// untrusted reports whether a server's certificate was rejected, which a retry does not change.
func untrusted(err error) bool {
	_, ok := errors.AsType[*tls.CertificateVerificationError](err)
	return ok
}
