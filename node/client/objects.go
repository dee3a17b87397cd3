package client

import (
	"context"
	"encoding/json"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

// readJSON decodes a response into out, or discards it if out is nil.
func readJSON(resp *http.Response, out any) error {
	if resp.StatusCode/100 != 2 {
		return readProblem(resp, resp.Request.URL.Host)
	}
	if out == nil {
		_, err := io.Copy(io.Discard, resp.Body)
		return err
	}
	return json.NewDecoder(resp.Body).Decode(out)
}

// ObjectInfo describes an object in a listing.
type ObjectInfo struct {
	Key      string    `xml:"Key" json:"key"`
	Bytes    int64     `xml:"Size" json:"bytes"`
	ETag     string    `xml:"ETag" json:"etag"`
	Modified time.Time `xml:"LastModified" json:"modified"`
}

// ObjectPage is a page of a listing.
type ObjectPage struct {
	Objects []ObjectInfo `xml:"Contents"`
	// Folders lists the common key prefixes up to the next slash.
	Folders []string `xml:"CommonPrefixes>Prefix"`
	// Next is the continuation token. It is empty on the last page.
	Next string `xml:"NextContinuationToken"`
}

// Len implements [Page].
func (p *ObjectPage) Len() int { return len(p.Objects) + len(p.Folders) }

// Cursor implements [Page].
func (p *ObjectPage) Cursor() string { return p.Next }

// objectPath returns the S3 path of a bucket or object.
func objectPath(app, bucket, key string) string {
	path := "/s3/" + url.PathEscape(app) + "/" + url.PathEscape(bucket)
	if key != "" {
		path += "/" + (&url.URL{Path: key}).EscapedPath()
	}
	return path
}

// Objects lists a bucket's objects in key order. Unless all is set, keys with further
// slashes are grouped into folders. next comes from the previous page; see [Pages].
func (c *Client) Objects(ctx context.Context, app, bucket, prefix, next string, all bool) (*ObjectPage, error) {
	values := url.Values{"list-type": {"2"}, "encoding-type": {"url"}} // XML cannot hold most control characters
	setString(values, "prefix", prefix)
	setString(values, "continuation-token", next)
	if !all {
		values.Set("delimiter", "/")
	}
	var out ObjectPage
	err := c.object(ctx, &request{method: http.MethodGet, path: objectPath(app, bucket, "") + "?" + values.Encode(), idempotent: true},
		func(resp *http.Response) error { return xml.NewDecoder(resp.Body).Decode(&out) })
	if err != nil {
		return &out, err
	}
	return &out, out.unescape()
}

// unescape removes S3's encoding from the keys, and its quotes from the ETags.
func (p *ObjectPage) unescape() (err error) {
	for i := range p.Objects {
		o := &p.Objects[i]
		o.ETag = strings.Trim(o.ETag, `"`)
		if o.Key, err = url.QueryUnescape(o.Key); err != nil {
			return fmt.Errorf("decode a listed key: %w", err)
		}
	}
	for i := range p.Folders {
		if p.Folders[i], err = url.QueryUnescape(p.Folders[i]); err != nil {
			return fmt.Errorf("decode a listed folder: %w", err)
		}
	}
	return nil
}

// GetObject copies an object to w. On error, w may have received part of it.
func (c *Client) GetObject(ctx context.Context, app, bucket, key string, w io.Writer) error {
	return c.object(ctx, &request{method: http.MethodGet, path: objectPath(app, bucket, key)}, func(resp *http.Response) error {
		if _, err := download(w, resp); err != nil {
			return &callerError{err: fmt.Errorf("download interrupted: %w", err)}
		}
		return nil
	})
}

// PutObject stores an object. open is called for each attempt and must return the same
// data. size is its length, or -1 if unknown.
func (c *Client) PutObject(ctx context.Context, app, bucket, key, contentType string, open func() (io.ReadCloser, error), size int64) error {
	_, err := c.UploadObject(ctx, app, bucket, key, contentType, open, size)
	return err
}

// UploadObject is like [Client.PutObject], and returns the object's ETag.
func (c *Client) UploadObject(ctx context.Context, app, bucket, key, contentType string, open func() (io.ReadCloser, error), size int64) (etag string, _ error) {
	req := &request{
		method: http.MethodPut, path: objectPath(app, bucket, key), idempotent: size >= 0, size: size, header: http.Header{},
		// The transport closes the body of a request when it is done with it.
		body: func() (io.Reader, error) { return open() },
	}
	setString(req.header, "Content-Type", contentType)
	err := c.object(ctx, req, func(resp *http.Response) error {
		etag = strings.Trim(resp.Header.Get("ETag"), `"`)
		return nil
	})
	return etag, err
}

// DeleteObject deletes an object. Deleting a missing object is not an error.
func (c *Client) DeleteObject(ctx context.Context, app, bucket, key string) error {
	return c.object(ctx, &request{method: http.MethodDelete, path: objectPath(app, bucket, key), idempotent: true}, func(*http.Response) error { return nil })
}

// object sends an S3 request and converts its XML errors.
func (c *Client) object(ctx context.Context, req *request, read func(*http.Response) error) error {
	return c.do(ctx, req, func(resp *http.Response) error {
		if resp.StatusCode/100 == 2 {
			return read(resp)
		}
		var e struct{ Code, Message string }
		if xml.NewDecoder(io.LimitReader(resp.Body, 1<<20)).Decode(&e) != nil || e.Code == "" {
			if req.method != http.MethodHead { // a node explains all other failures
				return &Error{Address: resp.Request.URL.Host, Problem: foreignProblem(resp, resp.Request.URL.Host, nil)}
			}
			e.Message = http.StatusText(resp.StatusCode)
		}
		problem := wire.Problem{Status: resp.StatusCode, Code: objectCode(resp.StatusCode), Detail: e.Message, Resend: wire.ResendNo}
		if resp.StatusCode == http.StatusServiceUnavailable {
			problem.Resend = wire.ResendIfIdempotent
		}
		if e.Code == "ServiceUnavailable" { // as opposed to SlowDown
			problem.Code = wire.CodeNoQuorum
		}
		// Keep do from treating this as a lost response.
		return &callerError{err: &Error{Address: resp.Request.URL.Host, Problem: problem, NoBucket: e.Code == "NoSuchBucket"}}
	})
}

// objectCode maps an HTTP status to a native API error code.
func objectCode(status int) wire.Code {
	switch status {
	case http.StatusBadRequest, http.StatusRequestedRangeNotSatisfiable:
		return wire.CodeBadRequest
	case http.StatusForbidden:
		return wire.CodeDenied
	case http.StatusNotFound:
		return wire.CodeNotFound
	case http.StatusConflict:
		return wire.CodeConflict
	case http.StatusPreconditionFailed:
		return wire.CodePrecondition
	case http.StatusServiceUnavailable, http.StatusInsufficientStorage:
		return wire.CodeUnavailable
	case http.StatusNotImplemented:
		return wire.CodeNotImplemented
	default:
		return wire.CodeInternal
	}
}
