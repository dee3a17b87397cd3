package client

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/url"

	"github.com/covey-dev/covey/node/client/wire"
)

// ImportItems writes lines of DynamoDB's JSON export format, of at most [wire.MaxImportBytes] in all, to
// a typed table. An error names a bad line by its number, counting from firstLine, and then no item
// has been written. After other errors some may have been. It is safe to repeat.
func (c *Client) ImportItems(ctx context.Context, app, table string, lines []byte, firstLine int) (*wire.Imported, error) {
	return postLines[wire.Imported](ctx, c, appPath(app, "tables", table, "import"), lines, firstLine)
}

// CheckImport refuses the same lines as [Client.ImportItems], but writes nothing.
func (c *Client) CheckImport(ctx context.Context, app, table string, lines []byte, firstLine int) (*wire.ImportCheck, error) {
	return postLines[wire.ImportCheck](ctx, c, appPath(app, "tables", table, "import", "check"), lines, firstLine)
}

func postLines[T any](ctx context.Context, c *Client, path string, lines []byte, firstLine int) (*T, error) {
	values := url.Values{}
	setCount(values, "line", firstLine)
	req := &request{
		method: http.MethodPost, path: withQuery(path, values), idempotent: true,
		header: http.Header{"Content-Type": {"application/x-ndjson"}}, size: int64(len(lines)),
		body: func() (io.Reader, error) { return bytes.NewReader(lines), nil },
	}
	var out T
	return &out, c.do(ctx, req, func(resp *http.Response) error { return readJSON(resp, &out) })
}

// ExportItems returns a page of a typed table. after is empty, or the Next of the previous page; see [Pages].
// The pages show the table as it was at the first one. If a write prevents that, the error is [ErrConflict].
func (c *Client) ExportItems(ctx context.Context, app, table, after string) (*wire.ExportPage, error) {
	return c.exportItems(ctx, app, table, after, url.Values{})
}

// ExportChangingItems is [Client.ExportItems], but shows each item as it is when its page is read.
func (c *Client) ExportChangingItems(ctx context.Context, app, table, after string) (*wire.ExportPage, error) {
	return c.exportItems(ctx, app, table, after, url.Values{"allow_changes": {"true"}})
}

func (c *Client) exportItems(ctx context.Context, app, table, after string, values url.Values) (*wire.ExportPage, error) {
	setString(values, "after", after)
	return get[wire.ExportPage](ctx, c, withQuery(appPath(app, "tables", table, "export"), values))
}
