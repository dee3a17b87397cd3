package s3store

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/signer"
)

// The library decodes any document whole, and an empty element of a listing becomes a struct
// of 700 bytes. A document's limits therefore count both bytes and tags, and grow with the keys requested.
const (
	maxHeader              = 64 << 10
	baseBytes, bytesPerKey = 64 << 10, 2 << 10
	baseTags, tagsPerKey   = 512, 40
)

var errOversized = errors.New("the response is larger than any that an S3 store sends")

// transport bounds what the store can make a client hold, and adds the endpoint's path.
type transport struct {
	*http.Transport
	path  string
	creds *credentials.Credentials
}

// RoundTrip implements http.RoundTripper.
func (t transport) RoundTrip(req *http.Request) (*http.Response, error) {
	sent, err := t.withPath(req)
	if err != nil {
		return nil, err
	}
	if sent.Body != nil && sent.Body != http.NoBody {
		body := &lent{from: sent.Body}
		defer body.Close()
		sent = sent.WithContext(sent.Context()) // a copy
		sent.Body = body
	}
	resp, err := t.Transport.RoundTrip(sent)
	if err != nil {
		return nil, err
	}
	noteMarker(req, resp)
	resp.Header.Del("Set-Cookie") // the library would keep them all
	if object := req.Method == http.MethodGet && req.URL.RawQuery == "" && resp.StatusCode/100 == 2; !object {
		keys, _ := strconv.Atoi(req.URL.Query().Get("max-keys")) // only a listing has it
		d := &document{resp.Body, baseBytes + keys*bytesPerKey, baseTags + keys*tagsPerKey, errOversized}
		resp.Body = d
		if resp.StatusCode/100 != 2 {
			d.excess = io.EOF // a proxy's long error page must not hide its status
		}
	}
	return resp, nil
}

// withPath signs a request again for its full path, as AWS's SDKs would. The library accepts only a host.
func (t transport) withPath(req *http.Request) (*http.Request, error) {
	if t.path == "" {
		return req, nil
	}
	req = req.Clone(req.Context())
	req.URL.RawPath = t.path + req.URL.EscapedPath()
	req.URL.Path = t.path + req.URL.Path
	scope := strings.Split(req.Header.Get("Authorization"), "/") // ends in REGION/s3/aws4_request, …
	if len(scope) < 3 {
		return req, nil // without credentials
	}
	key, err := t.creds.GetWithContext(nil)
	if err != nil {
		return nil, err
	}
	return signer.SignV4(*req, key.AccessKeyID, key.SecretAccessKey, key.SessionToken, scope[len(scope)-3]), nil
}

// lent is the body of one attempt. After a response or an error, net/http may go on reading it
// while the library rewinds it for the next attempt.
type lent struct {
	mu   sync.Mutex
	from io.Reader // guarded by mu; nil once it is closed
}

func (l *lent) Read(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.from == nil {
		return 0, io.EOF
	}
	return l.from.Read(p)
}

// Close waits for a Read. The library's bodies need no closing.
func (l *lent) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.from = nil
	return nil
}

// document is a response body other than an object. Its fields count what is still allowed.
type document struct {
	io.ReadCloser
	bytes, tags int
	excess      error // returned beyond that
}

func (d *document) Read(p []byte) (n int, err error) {
	if d.bytes >= 0 && d.tags >= 0 {
		n, err = d.ReadCloser.Read(p)
		d.bytes = d.bytes - n
		d.tags = d.tags - bytes.Count(p[:n], []byte("<")) - bytes.Count(p[:n], []byte("="))
	}
	if d.bytes < 0 || d.tags < 0 {
		return n, d.excess
	}
	return n, err
}
