package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

// functionPath returns the path of a function or one of its subresources.
func functionPath(app, name string, rest ...string) string {
	return appPath(app, append([]string{"functions", name}, rest...)...)
}

// fetch sends in as a JSON request and decodes the response into out. Either may be
// nil.
func (c *Client) fetch(ctx context.Context, method, path string, in, out any, idempotent bool, header ...string) error {
	return c.fetchWith(ctx, &request{method: method, path: path, idempotent: idempotent}, in, out, header...)
}

// fetchWith is fetch for a request that has no header or body yet.
func (c *Client) fetchWith(ctx context.Context, req *request, in, out any, header ...string) error {
	req.header = http.Header{}
	for i := 0; i+1 < len(header); i += 2 {
		req.header.Set(header[i], header[i+1])
	}
	if in != nil {
		raw, err := json.Marshal(in)
		if err != nil {
			return fmt.Errorf("encode request: %w", err)
		}
		req.body = func() (io.Reader, error) { return bytes.NewReader(raw), nil }
		req.size = int64(len(raw))
		req.header.Set("Content-Type", "application/json")
		req.header.Set(wire.HeaderFields, wire.FieldsOf(in).String())
	}
	read := func(resp *http.Response) error { return readJSON(resp, out) }
	err := c.do(ctx, req, read)
	refusal, ok := errors.AsType[*Error](err)
	if !ok || refusal.Risk == "" || c.cfg.Confirm == nil {
		return err
	}
	if err := c.cfg.Confirm(refusal.Risk); err != nil {
		return err
	}
	req.header.Set(wire.HeaderConfirm, "true")
	return c.do(ctx, req, read)
}

// Upload stores code and returns its digest. open is called for each attempt
// and must return the same content; size is its length.
func (c *Client) Upload(ctx context.Context, open func() (io.ReadCloser, error), size int64) (*wire.Upload, error) {
	return c.UploadFor(ctx, "", wire.Blob{Size: uint64(size)}, open)
}

// UploadFor is like Upload, and names the app. A token for a prefix of apps needs that. If the blob has a
// digest, the cluster verifies it, and [Client.MissingCode] no longer lists it.
func (c *Client) UploadFor(ctx context.Context, app string, blob wire.Blob, open func() (io.ReadCloser, error)) (*wire.Upload, error) {
	path := "/v1/code?" + url.Values{"app": {app}, "digest": {blob.Digest}}.Encode()
	var out wire.Upload
	req := &request{
		method: http.MethodPost, path: path, idempotent: true, size: int64(blob.Size), header: http.Header{},
		// The transport closes the body of a request when it is done with it.
		body: func() (io.Reader, error) { return open() },
	}
	req.header.Set("Content-Type", "application/octet-stream")
	err := c.do(ctx, req, func(resp *http.Response) error { return readJSON(resp, &out) })
	return &out, err
}

// MissingCode returns those digests that an app must upload before it can deploy them.
func (c *Client) MissingCode(ctx context.Context, app string, digests []string) ([]string, error) {
	var out wire.Digests
	err := c.fetch(ctx, http.MethodPost, appPath(app, "missing-code"), wire.Digests{Digests: digests}, &out, true)
	return out.Digests, err
}

// CodeRoom says whether archives would fit the app's quota and a node's disk.
func (c *Client) CodeRoom(ctx context.Context, app string, archives []wire.CodeSize) (*wire.CodeRoom, error) {
	var out wire.CodeRoom
	err := c.fetch(ctx, http.MethodPost, appPath(app, "code-room"), wire.CodeSizes{Archives: archives}, &out, true)
	return &out, err
}

// Platforms lists the platforms of the nodes with the given labels, the most common first.
func (c *Client) Platforms(ctx context.Context, labels map[string]string) ([]wire.Platform, error) {
	query := url.Values{}
	for name, value := range labels {
		query.Add("label", name+"="+value)
	}
	return list[wire.Platform](ctx, c, "/v1/platforms?"+query.Encode())
}

// Download writes a version's code to w. An empty arch selects its first artifact.
func (c *Client) Download(ctx context.Context, v *wire.Version, arch string, w io.Writer) error {
	_, err := c.copyTo(ctx, w, functionPath(v.App, v.Function, "versions", strconv.FormatUint(v.Number, 10), "code")+"?arch="+url.QueryEscape(arch))
	return err
}

// get fetches a JSON document.
func get[T any](ctx context.Context, c *Client, path string) (*T, error) {
	out := new(T)
	return out, c.fetch(ctx, http.MethodGet, path, nil, out, true)
}

// list fetches the items of a list route.
func list[T any](ctx context.Context, c *Client, path string) ([]T, error) {
	out, err := get[wire.List[T]](ctx, c, path)
	return out.Items, err
}

// Functions lists the functions of an app, or of all apps if app is empty.
func (c *Client) Functions(ctx context.Context, app string) ([]wire.Function, error) {
	if app == "" {
		return list[wire.Function](ctx, c, "/v1/functions")
	}
	return list[wire.Function](ctx, c, appPath(app, "functions"))
}

// BriefFunctions lists the functions of all apps, without their aliases.
func (c *Client) BriefFunctions(ctx context.Context) ([]wire.Function, error) {
	return list[wire.Function](ctx, c, "/v1/functions?brief=true")
}

// BriefReleases is [Client.Releases] without each release's versions, canaries and triggers.
func (c *Client) BriefReleases(ctx context.Context, app string) ([]wire.Release, error) {
	return list[wire.Release](ctx, c, appPath(app, "releases")+"?brief=true")
}

// DeleteFunctionWithTriggers removes a function and the triggers that run it.
func (c *Client) DeleteFunctionWithTriggers(ctx context.Context, app, name string) error {
	return c.fetch(ctx, http.MethodDelete, functionPath(app, name)+cascadeQuery(true), nil, nil, true)
}

// SBOM writes a version's packages to w, as CycloneDX JSON.
func (c *Client) SBOM(ctx context.Context, app, name string, version uint64, w io.Writer) error {
	_, err := c.copyTo(ctx, w, functionPath(app, name, "versions", strconv.FormatUint(version, 10), "sbom"))
	return err
}

// CreateDomain assigns a domain to an app. It returns [ErrConflict] if another app has it.
func (c *Client) CreateDomain(ctx context.Context, name, app string) (*wire.Domain, error) {
	var out wire.Domain
	return &out, c.fetch(ctx, http.MethodPut, "/v1/domains/"+url.PathEscape(name), wire.DomainRequest{App: app}, &out, true)
}

// Suggest returns the lists that cover what a function has done since a time, or
// with the zero time as far back as the nodes remember.
func (c *Client) Suggest(ctx context.Context, app, name string, since time.Time) (*wire.Suggestion, error) {
	values := url.Values{}
	setTime(values, "since", since)
	return get[wire.Suggestion](ctx, c, withQuery(appPath(app, "functions", name, "permissions"), values))
}

// PutGrant replaces what one app grants another. No permissions revoke the grant.
func (c *Client) PutGrant(ctx context.Context, g wire.Grant) error {
	return c.fetch(ctx, http.MethodPut, appPath(g.App, "grants", g.To), g, nil, true)
}

// PutSecret sets a secret, and blocks until no new call can get the old value. If an instance or a node may keep
// that, the error wraps [ErrConflict], and the new value stays stored.
func (c *Client) PutSecret(ctx context.Context, app, name string, value []byte) error {
	return c.fetch(ctx, http.MethodPut, appPath(app, "secrets", name), wire.SecretValue{Value: value}, nil, true)
}
