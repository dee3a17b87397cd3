package client

import (
	"context"
	"io"
	"net/http"
	"strconv"

	"github.com/covey-dev/covey/node/client/wire"
)

// Advisories describes the cluster's advisory data for each ecosystem.
func (c *Client) Advisories(ctx context.Context) ([]wire.AdvisoryData, error) {
	return list[wire.AdvisoryData](ctx, c, "/v1/advisories")
}

// ImportAdvisories activates uploaded indexes, and describes the resulting data.
func (c *Client) ImportAdvisories(ctx context.Context, in wire.AdvisoryImport) ([]wire.AdvisoryData, error) {
	var out wire.List[wire.AdvisoryData]
	err := c.fetch(ctx, http.MethodPatch, "/v1/advisories", in, &out, true)
	return out.Items, err
}

// Scan matches a version's packages against the current advisories.
func (c *Client) Scan(ctx context.Context, app, name string, version uint64) (*wire.Scan, error) {
	var out wire.Scan
	return &out, c.fetch(ctx, http.MethodGet, functionPath(app, name, "versions", strconv.FormatUint(version, 10), "vulnerabilities"), nil, &out, true)
}

// SBOM writes a version's packages to w, as CycloneDX JSON.
func (c *Client) SBOM(ctx context.Context, app, name string, version uint64, w io.Writer) error {
	_, err := c.copyTo(ctx, w, functionPath(app, name, "versions", strconv.FormatUint(version, 10), "sbom"))
	return err
}
