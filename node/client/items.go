package client

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

// itemPath returns the path of an item. Its key is one segment, so that no proxy resolves its slashes and dots.
func itemPath(app, table, key string) string {
	return appPath(app, "tables", table, "items") + "/" + strings.ReplaceAll(url.PathEscape(key), ".", "%2E")
}

// ItemWrite holds write options. The zero value writes unconditionally with the table's
// TTL.
type ItemWrite struct {
	// Revision, if set, must match the item's current revision.
	Revision uint64
	// New requires that the item does not exist.
	New bool
	// TTL is the item's lifetime.
	TTL time.Duration
}

func (w ItemWrite) header() http.Header {
	h := http.Header{}
	if w.Revision > 0 {
		h.Set("If-Match", strconv.Quote(strconv.FormatUint(w.Revision, 10)))
	}
	if w.New {
		h.Set("If-None-Match", "*")
	}
	return h
}

// Items returns up to limit items whose keys start with prefix and sort after the key
// after. A limit of 0 means 100.
func (c *Client) Items(ctx context.Context, app, table, prefix, after string, limit int) (*wire.Items, error) {
	return gather(cmp.Or(limit, defaultLimit), func(cursor string, size int) (*wire.Items, error) {
		return c.ItemPage(ctx, app, table, prefix, cmp.Or(cursor, after), size)
	}, func(earlier, page *wire.Items) { page.Items = append(earlier.Items, page.Items...) })
}

// ItemPage is like [Client.Items], but makes one request, which returns at most 1,000 items and 1 MiB. See [Pages].
func (c *Client) ItemPage(ctx context.Context, app, table, prefix, after string, limit int) (*wire.Items, error) {
	values := url.Values{}
	setString(values, "prefix", prefix)
	setString(values, "after", after)
	setCount(values, "max", limit)
	return get[wire.Items](ctx, c, withQuery(appPath(app, "tables", table, "items"), values))
}

// Item returns an item's value and revision, or an error matching [ErrNotFound]. For a typed table, key is
// a JSON object or a bare partition key, value is plain JSON, and revision is 0.
func (c *Client) Item(ctx context.Context, app, table, key string) (value []byte, revision uint64, err error) {
	req := &request{method: http.MethodGet, path: itemPath(app, table, key), idempotent: true, header: http.Header{}}
	err = c.do(ctx, req, func(resp *http.Response) error {
		if resp.StatusCode/100 != 2 {
			return readProblem(resp, resp.Request.URL.Host)
		}
		if typed := resp.Header.Get("Content-Type") == "application/json"; !typed {
			if revision, err = strconv.ParseUint(strings.Trim(resp.Header.Get("ETag"), `"`), 10, 64); err != nil {
				return err
			}
		}
		value, err = readBody(resp)
		return err
	})
	return value, revision, err
}

// ItemOfExistingTable is like [Client.Item], but a missing table is [ErrInvalid], so that [ErrNotFound] means a missing item.
func (c *Client) ItemOfExistingTable(ctx context.Context, app, table, key string) (value []byte, revision uint64, err error) {
	query := url.Values{"key": {key}, "options": {"covey-strict=true"}}
	req := &request{method: http.MethodGet, path: withQuery(appPath(app, "stores", "table", table, "get"), query), idempotent: true, header: http.Header{}}
	err = c.do(ctx, req, func(resp *http.Response) error {
		if resp.StatusCode/100 != 2 {
			return readProblem(resp, resp.Request.URL.Host)
		}
		reply, err := url.ParseQuery(resp.Header.Get("X-Covey-Reply"))
		if err != nil {
			return err
		}
		revision, _ = strconv.ParseUint(reply.Get("covey-revision"), 10, 64) // a typed table has none
		value, err = readBody(resp)
		return err
	})
	return value, revision, err
}

// PutItem writes an item and returns its revision, or [ErrConflict] if a condition in w
// fails. Only unconditional writes are retried after an unknown outcome.
func (c *Client) PutItem(ctx context.Context, app, table, key string, value []byte, w ItemWrite) (revision uint64, err error) {
	path := itemPath(app, table, key)
	if w.TTL > 0 {
		path += "?ttl=" + w.TTL.String()
	}
	req := &request{
		method: http.MethodPut, path: path, idempotent: w.Revision == 0 && !w.New, header: w.header(), size: int64(len(value)),
		body: func() (io.Reader, error) { return bytes.NewReader(value), nil },
	}
	req.header.Set("Content-Type", "application/octet-stream")
	var out wire.Revision
	err = c.do(ctx, req, func(resp *http.Response) error { return readJSON(resp, &out) })
	return out.Revision, err
}

// DeleteItem deletes an item, conditionally if w.Revision is set. Deleting a missing
// item is not an error.
func (c *Client) DeleteItem(ctx context.Context, app, table, key string, w ItemWrite) error {
	req := &request{method: http.MethodDelete, path: itemPath(app, table, key), idempotent: w.Revision == 0, header: w.header()}
	return c.do(ctx, req, func(resp *http.Response) error { return readJSON(resp, nil) })
}
