package console

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"

	"github.com/covey-dev/covey/internal/sender"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// maxResponse limits one response of the API.
	maxResponse = 8 << 20
	// inProcess stands for the API's address. Nothing dials it.
	inProcess = "127.0.0.1:1"
)

// newClient returns a client that calls the API within this process, on behalf of a browser.
func newClient(api http.Handler, browser *http.Request, token string) (*client.Client, error) {
	cfg := client.DefaultConfig()
	cfg.Addresses = []string{inProcess}
	cfg.Token = token
	cfg.Transport = transport{api, browser}
	if browser.Method != http.MethodPost {
		cfg.MaxAttempts = 1 // a page says what is missing instead of waiting for it
	}
	cfg.Confirm = func(risk string) error { // the dialog shows the risk, and its next answer carries it
		if risk == browser.PostForm.Get("risk") {
			return nil
		}
		return &client.Error{Problem: wire.Problem{Status: http.StatusConflict, Code: wire.CodeConflict, Detail: "this would " + risk, Risk: risk}}
	}
	return client.New(cfg)
}

type transport struct {
	api     http.Handler
	browser *http.Request
}

// RoundTrip implements [http.RoundTripper].
func (t transport) RoundTrip(out *http.Request) (*http.Response, error) {
	w := &recorder{header: http.Header{}}
	if err := t.serve(w, out); err != nil {
		return nil, err
	}
	return &http.Response{
		StatusCode: cmp.Or(w.status, http.StatusOK), Header: w.header, Request: out,
		Body: io.NopCloser(&w.body), ContentLength: int64(w.body.Len()),
	}, w.err
}

// serve passes a request to the API.
func (t transport) serve(w http.ResponseWriter, out *http.Request) (err error) {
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
	t.api.ServeHTTP(w, in)
	return nil
}

// stream copies what the API serves at a path, which may be larger than memory. open gets the headers of a successful response.
func (r *request) stream(ctx context.Context, path string, open func(http.Header) io.Writer) error {
	out, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+inProcess+path, nil)
	if err != nil {
		return err
	}
	out.Header.Set("Authorization", "Bearer "+r.token)
	w := &streamer{recorder: recorder{header: http.Header{}}, open: open}
	if err := (transport{r.console.cfg.API, r.Request}).serve(w, out); err != nil {
		return err
	}
	_, _ = w.Write(nil) // an empty body is opened too
	if w.to == nil {
		return w.refusal()
	}
	if length := w.header.Get("Content-Length"); w.err == nil && length != "" && length != strconv.FormatInt(w.written, 10) {
		return fmt.Errorf("only %d of %s bytes could be read", w.written, length)
	}
	return w.err
}

// streamer passes on the body of a successful response, and records any other.
type streamer struct {
	recorder
	open    func(http.Header) io.Writer
	to      io.Writer
	written int64
}

func (s *streamer) Write(p []byte) (n int, _ error) {
	if s.WriteHeader(http.StatusOK); s.status != http.StatusOK {
		return s.recorder.Write(p)
	}
	if s.to == nil {
		s.to = s.open(s.header)
	}
	if s.err == nil && len(p) > 0 {
		n, s.err = s.to.Write(p)
		s.written += int64(n)
	}
	return n, s.err
}

// refusal returns the error in a response of the native API or of S3.
func (s *streamer) refusal() error {
	var p wire.Problem
	if json.Unmarshal(s.body.Bytes(), &p) != nil {
		var e struct{ Message string }
		_ = xml.Unmarshal(s.body.Bytes(), &e) // the status is enough
		p.Detail = cmp.Or(e.Message, http.StatusText(s.status))
	}
	p.Status = max(s.status, http.StatusBadRequest) // the browser must not get a redirect without a target
	return &client.Error{Problem: p}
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
