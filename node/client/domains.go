package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/covey-dev/covey/node/client/wire"
)

func domainPath(name string) string { return "/v1/domains/" + url.PathEscape(name) }

// Domains lists the domains of all apps that the caller may see.
func (c *Client) Domains(ctx context.Context) ([]wire.Domain, error) {
	return list[wire.Domain](ctx, c, "/v1/domains")
}

// CreateDomain assigns a domain to an app. It returns [ErrConflict] if another app has it.
func (c *Client) CreateDomain(ctx context.Context, name, app string) (*wire.Domain, error) {
	var out wire.Domain
	return &out, c.fetch(ctx, http.MethodPut, domainPath(name), wire.DomainRequest{App: app}, &out, true)
}

// DeleteDomain deletes a domain and its certificate. It fails while a route uses it.
func (c *Client) DeleteDomain(ctx context.Context, name string) error {
	return c.fetch(ctx, http.MethodDelete, domainPath(name), nil, nil, true)
}

// ImportCertificate replaces a domain's certificate and ends its ACME renewals.
func (c *Client) ImportCertificate(ctx context.Context, name string, in wire.CertificateRequest) (*wire.Domain, error) {
	var out wire.Domain
	return &out, c.fetch(ctx, http.MethodPut, domainPath(name)+"/certificate", in, &out, true)
}

// RenewCertificate has the leader order a certificate with ACME. It does not wait for it.
func (c *Client) RenewCertificate(ctx context.Context, name string) (*wire.Domain, error) {
	var out wire.Domain
	return &out, c.fetch(ctx, http.MethodPost, domainPath(name)+"/renew", nil, &out, true)
}
