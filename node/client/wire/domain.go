package wire

import (
	"time"
)

// Domain is a host name that belongs to an app.
type Domain struct {
	Name   string   `json:"name"`
	App    string   `json:"app"`
	Routes []string `json:"routes,omitempty"`
	// Certificate is "none", "pending", "acme" or "imported".
	Certificate string    `json:"certificate" enum:"none,pending,acme,imported"`
	Issuer      string    `json:"issuer,omitempty"`
	Expires     time.Time `json:"expires,omitzero"`
	// NextOrder is the time of the next ACME renewal or retry.
	NextOrder time.Time `json:"next_order,omitzero"`
	// Problem is set if the certificate needs attention.
	Problem string `json:"problem,omitempty"`
}

// DomainRequest assigns a domain to an app.
type DomainRequest struct {
	App string `json:"app"`
}

// CertificateRequest imports a certificate chain and its private key, both in PEM.
type CertificateRequest struct {
	// Chain has the leaf first.
	Chain string `json:"chain"`
	// Key is never returned by the API.
	Key string `json:"key"`
}
