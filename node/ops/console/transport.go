package console

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/covey-dev/covey/internal/sender"
	"github.com/covey-dev/covey/node/client"
)

// maxResponse limits one response of the API.
const maxResponse = 8 << 20

// newClient returns a client that calls the API within this process, on behalf of a browser.
func newClient(api http.Handler, browser *http.Request, token string) (*client.Client, error) {
	cfg := client.DefaultConfig()
	cfg.Addresses = []string{"127.0.0.1:1"}
	cfg.Token = token
	cfg.Transport = transport{api, browser}
	if browser.Method != http.MethodPost {
		cfg.MaxAttempts = 1 // a page says what is missing instead of waiting for it
	}
	return client.New(cfg)
}

type transport struct {
	api     http.Handler
	browser *http.Request
}

// RoundTrip implements [http.RoundTripper].
func (t transport) RoundTrip(out *http.Request) (_ *http.Response, err error) {
	// The values of out's context describe the browser's connection, which the API must not manage.
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer context.AfterFunc(out.Context(), cancel)()
	in := out.Clone(sender.With(ctx, sender.Of(t.browser))) // for the audit log
	in.RequestURI = out.URL.RequestURI()
	in.Body = cmp.Or[io.ReadCloser](out.Body, http.NoBody)
	defer in.Body.Close()
	defer func() {
		if cause := recover(); cause != nil { // as in net/http, it ends only this request
			err = errors.New(fmt.Sprint("the response was interrupted: ", cause))
		}
	}()
	w := &recorder{header: http.Header{}}
	t.api.ServeHTTP(w, in)
	return &http.Response{
		StatusCode: cmp.Or(w.status, http.StatusOK), Header: w.header, Request: out,
		Body: io.NopCloser(&w.body), ContentLength: int64(w.body.Len()),
	}, w.err
}

// recorder is an [http.ResponseWriter] in memory.
type recorder struct {
	header http.Header
	status int
	body   bytes.Buffer
	err    error
}

func (r *recorder) Header() http.Header { return r.header }
func (r *recorder) Flush()              {}

func (r *recorder) WriteHeader(status int) {
	if r.status < http.StatusOK {
		r.status = status
	}
}

func (r *recorder) Write(p []byte) (int, error) {
	if r.body.Len()+len(p) > maxResponse {
		r.err = errors.New("the response is too large for the console")
		return 0, r.err
	}
	return r.body.Write(p)
}
