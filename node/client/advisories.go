package client

import (
	"context"
	"io"
	"strconv"
)

// SBOM writes a version's packages to w, as CycloneDX JSON.
func (c *Client) SBOM(ctx context.Context, app, name string, version uint64, w io.Writer) error {
	_, err := c.copyTo(ctx, w, functionPath(app, name, "versions", strconv.FormatUint(version, 10), "sbom"))
	return err
}
