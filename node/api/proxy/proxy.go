// Package proxy passes HTTP requests on to functions. It decides which headers any function
// sees, and it is the reverse proxy in front of web apps.
//
// The proxy's transport is an ordinary call, so placement, limits and metering apply. It
// does not route or authenticate. See node/api/DESIGN.md.
package proxy

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httputil"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/plugins"
)

const (
	// copyBuffer is the size of each buffer that a stream is copied through.
	copyBuffer = 32 << 10
	// linger is how long one direction may go on after the other has finished.
	linger = 2 * time.Second
	// flushInterval is how long part of a response of known length may stay in a buffer.
	flushInterval = 50 * time.Millisecond
)

// ErrTruncated means that a response failed after it had begun. The handler must abort
// the connection, so that the client notices.
var ErrTruncated = errors.New("the response was cut short")

// Buffered reports whether r's body should be read before the call. A slow client then
// cannot tie up an instance with a small request.
func Buffered(r *http.Request) bool {
	return r.ContentLength >= 0 && r.ContentLength <= plugins.MaxBufferedRequest
}

// Exchange proxies one request to a web app. All exported fields but Confine and Compress are required.
type Exchange struct {
	Request
	// Call names the function. If it has no Body, the request's body is streamed.
	Call *plugins.Call
	// Invoke runs the call.
	Invoke func(context.Context, *plugins.Call) (*plugins.Result, error)
	// Describe adds Covey's headers to the response.
	Describe func(http.Header, *plugins.Result)
	// Confine, if set, may change the header that the web app sent.
	Confine func(http.Header)
	// Compress means that the web app leaves compression to its platform.
	Compress bool
	// CheckSize returns an error if a request body of that size is too large.
	CheckSize func(int) error
	// Bodies supplies buffers, and limits how long an upload may stall.
	Bodies *rest.Bodies

	w        http.ResponseWriter
	cancel   context.CancelFunc
	proxy    httputil.ReverseProxy
	upload   *upload
	download download
}

// Serve sends the request and copies the response. It returns the response's status, or 0
// and an error if the caller has yet to respond.
func (x *Exchange) Serve(w http.ResponseWriter) (status int, err error) {
	ctx, cancel := context.WithCancel(x.In.Context())
	x.w = w
	x.cancel = cancel
	x.proxy = httputil.ReverseProxy{
		Rewrite: func(*httputil.ProxyRequest) {}, Transport: x, BufferPool: buffers{x.Bodies}, ErrorLog: log.New(io.Discard, "", 0),
		ErrorHandler: func(_ http.ResponseWriter, _ *http.Request, cause error) { err = cause },
	}
	defer func() {
		p := recover()
		if p != nil && p != http.ErrAbortHandler { //nolint:errorlint // The very value that the proxy panics with.
			panic(p)
		}
		cancel()
		broken := x.download.release() || p != nil
		if cause := x.upload.stop(err == nil && !broken); err != nil {
			err = cmp.Or(cause, err)
			return
		}
		status = x.download.response.StatusCode
		if broken && status != http.StatusSwitchingProtocols {
			err = ErrTruncated
		}
	}()
	x.proxy.ServeHTTP(w, x.In.WithContext(ctx))
	return 0, err
}

// RoundTrip implements [http.RoundTripper] for Serve.
func (x *Exchange) RoundTrip(out *http.Request) (*http.Response, error) {
	hold := budget.From(out.Context())
	d := &x.download
	if err := x.CheckSize(int(max(x.In.ContentLength, 0))); err != nil {
		return nil, err
	}
	x.prepare(out.Header)
	if x.Call.Upload != nil {
		if err := hold.Take(2 * copyBuffer); err != nil {
			return nil, err
		}
	}
	buffered := hold.Bytes()
	err := hold.CoverDescriptor()
	if err != nil {
		return nil, err
	}
	if d.result, err = x.Invoke(out.Context(), x.Call); err != nil {
		return nil, err
	}
	if d.result.FunctionError != nil {
		return nil, d.result.FunctionError
	}
	h := responseHeader(d.result.Attributes)
	if x.Confine != nil {
		x.Confine(h)
	}
	d.response = &http.Response{
		StatusCode: int(d.result.Status), ProtoMajor: 1, ProtoMinor: 1, Header: h, Trailer: http.Header{}, Body: d, Request: out,
	}
	d.cancel = x.cancel
	if d.result.Stream != nil {
		if err := hold.Cover(buffered + int64(copyBuffer+d.result.Window+headerMemory(d.result.Attributes))); err != nil {
			return nil, rest.Dropped(err)
		}
		x.proxy.FlushInterval = flushInterval
		if h["Content-Length"] == nil {
			x.proxy.FlushInterval = -1
		}
	}
	for _, name := range h["Trailer"] {
		d.response.Trailer[name] = nil
	}
	ours := x.w.Header()
	maps.DeleteFunc(ours, func(name string, _ []string) bool { return h[name] != nil && name != "Vary" && name != "Connection" })
	x.Describe(ours, d.result)
	if x.proxy.FlushInterval < 0 && x.sender.Proxied() {
		rest.Unbuffered(h)
	}
	if x.Compress {
		compress(x.In, d.response)
	}
	ours["Content-Type"] = nil // keeps net/http from guessing one
	if d.response.StatusCode == http.StatusSwitchingProtocols {
		delete(ours, "Connection")
	} else if x.upload != nil && x.In.ProtoMajor == 1 && !x.upload.complete.Load() {
		ours.Set("Connection", "close")
	}
	return d.response, nil
}

// headerMemory estimates the copies of a response's header that last as long as its stream.
func headerMemory(fields plugins.Attributes) (n int) {
	for _, f := range fields {
		n += 2*(len(f.Name)+len(f.Value)) + 256
	}
	return n
}

// prepare turns the request into the call. hop has the hop-by-hop headers that
// ReverseProxy wants to send.
func (x *Exchange) prepare(hop http.Header) {
	r := x.In
	h := x.Header()
	call := x.Call
	length := int64(len(call.Body))
	switch protocol := hop.Get("Upgrade"); {
	case call.Body == nil && r.ContentLength != 0:
		length = r.ContentLength
		x.upload = &upload{x: x, control: http.NewResponseController(x.w)}
		x.upload.Source = x.upload
		x.upload.Length = length
		call.Upload = &x.upload.Upload
		// Waiting for an instance is not the client's fault. HTTP/2 is always full duplex.
		_ = x.upload.control.SetReadDeadline(time.Time{})
		_ = x.upload.control.EnableFullDuplex()
	case protocol != "" && length == 0 && !strings.Contains(strings.ToLower(protocol), "h2"):
		// A tunnel that speaks HTTP/2 would bypass the routes and their authentication.
		call.Upload = new(plugins.Upload)
		call.Upload.Source, x.download.input = io.Pipe()
		h["Connection"] = hop["Connection"]
		h["Upgrade"] = hop["Upgrade"]
	}
	if length < 0 {
		h["Transfer-Encoding"] = []string{"chunked"}
		h["Trailer"] = slices.Sorted(maps.Keys(r.Trailer))
	} else if length > 0 || r.Header["Content-Length"] != nil {
		h.Set("Content-Length", strconv.FormatInt(length, 10))
	}
	h["Te"] = hop["Te"]
	target := x.Path
	if r.URL.RawQuery != "" || r.URL.ForceQuery {
		target += "?" + r.URL.RawQuery
	}
	call.Proxied = true
	call.Attributes = slices.Grow(call.Attributes, len(h)+3)
	call.Assert(asserted.Method, r.Method)
	call.Assert(asserted.Path, target)
	call.Assert(asserted.Host, r.Host)
	call.Attributes = plugins.AppendHeader(call.Attributes, asserted.HeaderPrefix, h)
}

type buffers struct{ *rest.Bodies }

func (b buffers) Get() []byte { return b.Bodies.Get(copyBuffer) }

// upload is a streamed request body. Another goroutine reads it, and net/http forbids that
// once the handler has returned.
type upload struct {
	plugins.Upload
	x                 *Exchange
	control           *http.ResponseController
	complete, stopped atomic.Bool

	mu  sync.Mutex // held during a read
	err error      // guarded by mu; what the client did wrong
}

func (u *upload) Read(p []byte) (int, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.stopped.Load() {
		return 0, io.ErrClosedPipe
	}
	_ = u.control.SetReadDeadline(time.Now().Add(u.x.Bodies.Timeout))
	if u.stopped.Load() { // the line above may have undone stop's deadline
		return 0, io.ErrClosedPipe
	}
	n, err := u.x.In.Body.Read(p)
	_ = u.control.SetReadDeadline(time.Time{})
	if u.err = u.x.CheckSize(int(u.Count()) + n); err != nil && !errors.Is(err, io.EOF) && !u.stopped.Load() {
		u.err = rest.BodyError(err)
	}
	if u.err != nil {
		u.x.cancel()
		return 0, u.err
	}
	if errors.Is(err, io.EOF) {
		u.Trailer = plugins.AppendHeader(nil, "", endToEnd(u.x.In.Trailer))
		u.complete.Store(true)
	}
	return n, err
}

// stop ends the reading and returns the client's mistake, if any. It accepts a nil upload.
func (u *upload) stop(responded bool) error {
	if u == nil || u.complete.Load() {
		return nil
	}
	u.stopped.Store(true)
	end := time.Now()
	http1 := u.x.In.ProtoMajor == 1
	if responded && http1 {
		// Many clients read an early response only after they have sent the whole body.
		end = end.Add(linger)
		_ = u.control.Flush()
	}
	_ = u.control.SetReadDeadline(end)
	u.mu.Lock()
	defer u.mu.Unlock()
	_ = u.control.SetReadDeadline(end)
	if responded {
		_, _ = io.Copy(io.Discard, u.x.In.Body)
	} else if http1 {
		u.x.w.Header().Set("Connection", "close")
	}
	return u.err
}

// download is the body of a response, or both directions of an upgraded connection.
type download struct {
	response *http.Response
	cancel   context.CancelFunc
	input    *io.PipeWriter // set if the client asked for an upgrade

	mu     sync.Mutex      // held during a read
	result *plugins.Result // guarded by mu; nil once released
	broken bool            // guarded by mu
}

func (d *download) Read(p []byte) (n int, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch r := d.result; {
	case r == nil:
		return 0, io.ErrClosedPipe
	case r.Stream != nil:
		n, err = r.Stream.Read(p)
	case len(r.Body) == 0:
		return 0, io.EOF
	default:
		n = copy(p, r.Body)
		r.Body = r.Body[n:]
	}
	if !errors.Is(err, io.EOF) {
		d.broken = err != nil
		return n, err
	}
	if d.response.StatusCode == http.StatusSwitchingProtocols {
		return n, io.ErrClosedPipe // after io.EOF, the proxy would wait for the client to close
	}
	maps.Copy(d.response.Trailer, responseHeader(d.result.Trailer))
	return n, err
}

func (d *download) Write(p []byte) (int, error) { return d.input.Write(p) }

// CloseWrite passes on the client's EOF, and gives its last bytes time to arrive.
func (d *download) CloseWrite() error {
	time.AfterFunc(linger, d.cancel)
	return d.input.Close()
}

// Close does nothing, because Serve releases the result.
func (*download) Close() error { return nil }

// release releases the result and reports whether reading it failed. Cancel the call first.
func (d *download) release() (broken bool) {
	if d.input != nil {
		_ = d.input.Close()
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.result.Release()
	d.result = nil
	return d.broken
}
