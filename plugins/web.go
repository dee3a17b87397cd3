package plugins

import (
	"bytes"
	"cmp"
	"container/list"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/plugins/frame"
)

const (
	// MaxBufferedRequest is the largest request body that fits in a socket's buffer, so
	// that it can be written before the response is read.
	MaxBufferedRequest = 64 << 10
	// maxBufferedResponse is the largest response to a proxied call that is not streamed.
	maxBufferedResponse = 8 << 10
	// maxResponseHead keeps a response's header within the limit of a frame between nodes.
	maxResponseHead = 56 << 10
	// exitWait is how long a failed request waits to see whether the server has crashed.
	exitWait = 100 * time.Millisecond
	// headerErrorType, as a header or trailer, fails a call that is not proxied.
	headerErrorType = "X-Covey-Error-Type"
)

// webConn sends calls straight to an instance's web server. The connection to the runtime
// carries only host calls and the instance's lifecycle, unless the runtime hosts events.
type webConn struct {
	*Conn
	hostsEvents  bool
	clientHeader string

	pool    webPool
	sent    sentRequests
	reads   atomic.Uint64 // counts signs of life
	settled chan struct{} // always closed: disconnecting is the only way to cancel a request
}

func newWebConn(ctx context.Context, runtime *Conn, process Process) (*webConn, error) {
	conn, err := dialInstance(ctx, filepath.Join(process.Dir(), DialSocket))
	if err != nil {
		return nil, fmt.Errorf("connect to the http runtime: %w", err)
	}
	c := &webConn{Conn: runtime, settled: make(chan struct{})}
	c.pool.runtime = conn.(*net.UnixConn)
	c.pool.dials = make(chan struct{}, maxDials)
	close(c.settled)
	return c, nil
}

// Close closes the idle connections and the one to the runtime.
func (c *webConn) Close() error {
	c.pool.close()
	return c.Conn.Close()
}

// Invoke sends one request. A proxied call fails with ErrTimeout once it has made no
// progress for call.Remaining.
//
// Closing the connection is the only way to tell a server of a disconnect. Some servers then cancel
// their handler, and none can report its end. So with call.RunToEnd, ctx closes it only once the
// response has begun as a stream.
func (c *webConn) Invoke(ctx context.Context, call *Call) (*Result, error) {
	if c.hostsEvents && !call.Proxied {
		return c.Conn.Invoke(ctx, call)
	}
	head, method, err := requestHead(call, c.clientHeader)
	if err != nil {
		return nil, err
	}
	began := time.Now()
	replayable := call.Replayable()
	conn, err := c.pool.get(ctx, call.Deadline, replayable)
	caller := ctx
	if call.RunToEnd && err == nil {
		ctx = context.WithoutCancel(ctx)
	}
	for sent := false; ; sent = true {
		x := &webExchange{c: c, ctx: ctx, conn: conn, proxied: call.Proxied, timeout: call.Remaining}
		if err != nil {
			if ctx.Err() != nil || errors.Is(err, os.ErrDeadlineExceeded) || sent {
				return nil, x.classify(err)
			}
			_ = c.session.Close() // the instance is useless without connections
			return nil, &ExitError{Cause: fmt.Errorf("%w: connect to the server: %w", ErrNotStarted, err)}
		}
		if err = x.roundTrip(call, head, method); err == nil {
			result, err := x.result(call)
			if err != nil {
				return nil, err
			}
			if result.Stream != nil && call.RunToEnd {
				x.watch(caller)
			}
			result.Stats.Run = time.Since(began)
			return result, nil
		}
		_ = x.Close()
		gaveUp := ctx.Err() != nil || x.cutShort.Load() || errors.Is(err, os.ErrDeadlineExceeded)
		stale := !conn.idleSince.IsZero() && x.received == 0 && !gaveUp
		if stale {
			c.pool.closesSilently.Store(true)
		}
		if !stale || !replayable {
			return nil, x.classify(err)
		}
		conn, err = c.pool.dial(ctx, call.Deadline)
	}
}

// Hung reports whether the instance's web server sends nothing on any connection until the
// deadline, although it gets a request that needs no work. It is false for other runtimes.
func (c *Client) Hung(ctx context.Context, deadline time.Time) bool {
	web, ok := c.protocol.(*webConn)
	if !ok {
		return false
	}
	before := web.reads.Load()
	conn, err := web.pool.dial(ctx, deadline)
	if err == nil {
		defer conn.close()
		defer context.AfterFunc(ctx, conn.close)()
		_ = conn.SetDeadline(deadline)
		_ = conn.write([]byte("OPTIONS /.well-known/covey-probe HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")) // the read fails too
		_, err = conn.read(make([]byte, 4<<10), false)
	}
	return errors.Is(err, os.ErrDeadlineExceeded) && web.reads.Load() == before
}

// webExchange is one request and its response. It is also the result's stream.
type webExchange struct {
	c       *webConn
	ctx     context.Context
	conn    *serverConn
	request *list.Element // in c.sent
	stop    func() bool   // stops watching ctx
	proxied bool
	timeout time.Duration

	response  *http.Response
	out       Result
	received  int
	exclusive bool // the connection cannot be reused
	closed    bool

	// These are shared with the goroutine that uploads.
	longLived atomic.Bool
	cutShort  atomic.Bool // the client did not send its whole request
}

type readerFunc func(p []byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// watch closes the connection when ctx is done.
func (x *webExchange) watch(ctx context.Context) {
	x.ctx = ctx
	x.stop = context.AfterFunc(ctx, x.conn.close)
}

// roundTrip sends the request and reads the header of the final response.
func (x *webExchange) roundTrip(call *Call, head []byte, method string) error {
	x.watch(x.ctx)
	_ = x.conn.SetDeadline(call.Deadline) // reads and writes report a closed connection
	x.conn.reader.Reset(readerFunc(x.receive))
	upload := call.Upload
	size := len(head) + len(call.Body)
	if len(call.Body) > MaxBufferedRequest {
		upload = &Upload{Source: bytes.NewReader(bytes.Clone(call.Body)), Length: int64(len(call.Body))}
	} else {
		head = append(head, call.Body...)
	}
	// A server may respond without reading the whole request, so a failed write is not final.
	x.exclusive = x.conn.write(head) != nil || call.endsConnection(method)
	x.request = x.c.sent.add(x.conn, size)
	if upload != nil && upload.Length != 0 {
		x.startUpload(upload)
	}
	for x.response == nil {
		response, err := http.ReadResponse(x.conn.reader, &http.Request{Method: method})
		switch {
		case err != nil:
			return err
		case response.StatusCode >= http.StatusOK && x.cutShort.Load():
			return io.ErrUnexpectedEOF
		case response.StatusCode >= http.StatusOK:
			x.response = response
		case response.StatusCode != http.StatusSwitchingProtocols: // informational
		case upload == nil || upload.Length != 0:
			return errors.New("status 101 without a request to upgrade")
		default:
			x.response = response
			response.ContentLength = -1
			response.Body = io.NopCloser(x.conn.reader)
			x.longLived.Store(true)
			x.startUpload(upload)
		}
	}
	return nil
}

// receive reads from the connection, within the limits on time and on the header's size.
func (x *webExchange) receive(p []byte) (int, error) {
	if x.response != nil {
		x.extend()
	} else if x.received > maxResponseHead {
		return 0, fmt.Errorf("the response header exceeds %d bytes: %w", maxResponseHead, frame.ErrTooLarge)
	}
	n, err := x.conn.read(p, x.received > 0)
	x.received += n
	if n > 0 {
		x.c.reads.Add(1)
	}
	return n, err
}

// extend restarts the timeout of a proxied call.
func (x *webExchange) extend() {
	if x.proxied && !x.longLived.Load() {
		_ = x.conn.SetDeadline(time.Now().Add(x.timeout))
	}
	if x.longLived.Load() { // checked again, because the other goroutine may have set it
		_ = x.conn.SetDeadline(time.Time{})
	}
}

// startUpload copies the request body to the server while the response is read.
func (x *webExchange) startUpload(u *Upload) {
	x.exclusive = true
	go func() { // ends with the connection or with u, which its creator interrupts
		var err error
		if u.Length < 0 {
			err = x.sendChunked(u)
		} else {
			_, err = io.Copy(x, u)
		}
		x.cutShort.Store(u.failed && u.Length != 0)
		if err != nil || u.failed || u.Length == 0 {
			// The server sees what the client did. The call lasts until it responds or closes its side.
			_ = x.conn.CloseWrite()
		}
	}()
}

func (x *webExchange) sendChunked(u *Upload) error {
	if _, err := io.Copy(httputil.NewChunkedWriter(x), u); err != nil {
		return err
	}
	end := bytes.NewBufferString("0\r\n")
	for _, field := range u.Trailer {
		writeField(end, field.Name, field.Value)
	}
	end.WriteString("\r\n")
	_, err := end.WriteTo(x)
	return err
}

// Write sends part of the upload.
func (x *webExchange) Write(p []byte) (int, error) {
	x.extend()
	if err := x.conn.write(p); err != nil {
		return 0, err
	}
	return len(p), nil
}

// result converts the response, and either reads its body or leaves it to the stream.
func (x *webExchange) result(call *Call) (*Result, error) {
	response := x.response
	out := &x.out
	cfg := &x.c.cfg
	out.Status = uint16(response.StatusCode)
	out.ContentType = response.Header.Get("Content-Type")
	for name := range response.Trailer {
		response.Header.Add("Trailer", name)
	}
	out.Attributes = AppendHeader(make(Attributes, 0, len(response.Header)), "", response.Header)
	x.longLived.Store(x.proxied && out.LongLived())
	size := response.ContentLength
	if response.Body == http.NoBody {
		size = 0
	}
	// An event has no client that would see the status, and must be retried.
	eventFailed := response.StatusCode >= call.lowestFailure() && call.Attributes.Get(asserted.Method) == ""
	failed := !x.proxied && (eventFailed || response.Header.Get(headerErrorType) != "")
	relayed := x.proxied && (size > maxBufferedResponse || out.LongLived())
	if !failed && (size < 0 || relayed) {
		out.Stream = x
		return out, nil
	}
	defer x.Close()
	switch {
	case failed:
		text, _ := io.ReadAll(io.LimitReader(x, maxBufferedResponse)) // part of the message will do
		return nil, serverError(response.Header, response.StatusCode, text)
	case size > int64(cfg.MaxBody):
		return nil, ResponseTooLarge(int64(cfg.MaxBody))
	case size > maxBufferedResponse && cfg.Reserve != nil:
		release, err := cfg.Reserve(frame.ResultReply, nil, size)
		if err != nil {
			return nil, &FunctionError{Type: "ResponseDropped", Message: err.Error(), Unhandled: true}
		}
		defer release()
	}
	out.Body = make([]byte, size)
	if _, err := io.ReadFull(response.Body, out.Body); err != nil {
		return nil, x.classify(err)
	}
	x.finish()
	return out, nil
}

// lowestFailure returns the lowest status that fails an event. Only 2xx acknowledges a binary CloudEvent,
// because frameworks answer 400 or 404 for one that never reached the function.
func (c *Call) lowestFailure() int {
	if c.Attributes.Get(asserted.HeaderPrefix+"ce-specversion") != "" {
		return http.StatusMultipleChoices
	}
	return http.StatusInternalServerError
}

// serverError returns the error that a response's header or trailer describes.
func serverError(h http.Header, status int, text []byte) *FunctionError {
	var fields struct{ ErrorMessage, StackTrace string }
	_ = json.Unmarshal(text, &fields) // the body may be plain text
	return reported(&FunctionError{
		Type:    cmp.Or(h.Get(headerErrorType), fmt.Sprint("HTTP", status)),
		Message: validText(cmp.Or(h.Get("X-Covey-Error-Message"), fields.ErrorMessage, strings.TrimSpace(string(text)))),
		Stack:   fields.StackTrace, Unhandled: h.Get("X-Covey-Error-Unhandled") == "true",
	})
}

// Read reads the response body.
func (x *webExchange) Read(p []byte) (int, error) {
	n, err := x.response.Body.Read(p)
	switch trailer := x.response.Trailer; {
	case err == nil:
	case !errors.Is(err, io.EOF):
		err = x.classify(err)
	case x.endedByCrash():
		err = &ExitError{Cause: errors.New("the server exited during its response")}
	case !x.proxied && trailer.Get(headerErrorType) != "":
		err = serverError(trailer, x.response.StatusCode, nil)
	default:
		x.out.Trailer = AppendHeader(nil, "", trailer)
		x.finish()
	}
	return n, err
}

// endedByCrash is asked at the end of a body. Without a length or chunks, a body ends when the server
// closes the connection, and a crash does that too.
func (x *webExchange) endedByCrash() bool {
	r := x.response
	framed := r.ContentLength >= 0 || len(r.TransferEncoding) > 0 || r.Body == http.NoBody
	if framed || r.StatusCode == http.StatusSwitchingProtocols {
		return false
	}
	return !x.c.accepts(x.ctx) && x.c.crashed(x.ctx)
}

// accepts reports whether the server accepts an empty connection, which it does not log as a request.
// A dying server may still be listening, but then the kernel resets the connection. This spares the
// usual response the wait in crashed.
func (c *webConn) accepts(ctx context.Context) bool {
	deadline := time.Now().Add(exitWait)
	conn, err := c.pool.dial(ctx, deadline)
	if err != nil {
		return false
	}
	defer conn.close()
	_ = conn.SetDeadline(deadline) // the read reports a closed connection
	_ = conn.CloseWrite()
	_, err = conn.read(make([]byte, 1), false)
	return err == nil || errors.Is(err, io.EOF)
}

// finish returns the connection to the pool after a complete response, if possible. Some
// servers wrongly send a body after HEAD, which would pass for the next response.
func (x *webExchange) finish() {
	if x.closed || x.exclusive || x.response.Close {
		return
	}
	nothingFollows := x.response.Request.Method != http.MethodHead && x.conn.reader.Buffered() == 0
	if nothingFollows && x.stop() {
		x.closed = true
		x.c.sent.end(x.request)
		x.conn.maxIdle = idleLimit(x.response.Header)
		x.c.pool.put(x.conn)
	}
}

// Close cancels the request unless it has finished.
func (x *webExchange) Close() error {
	if !x.closed {
		x.closed = true
		x.c.sent.end(x.request)
		x.stop()
		x.conn.close()
	}
	return nil
}

// Settled returns a closed channel.
func (x *webExchange) Settled() <-chan struct{} { return x.c.settled }

// classify returns the error for a missing or truncated response.
func (x *webExchange) classify(err error) error {
	switch {
	case x.ctx.Err() != nil:
		return frame.Canceled(context.Cause(x.ctx), x.c.settled)
	case x.cutShort.Load():
		return frame.Canceled(context.Canceled, x.c.settled)
	case errors.Is(err, frame.ErrTooLarge):
		return &FunctionError{Type: frame.ErrorResponseTooLarge, Message: err.Error()}
	case !errors.Is(err, os.ErrDeadlineExceeded):
	case !x.proxied:
		return frame.Canceled(context.DeadlineExceeded, x.c.settled)
	default:
		return ErrTimeout
	}
	if x.c.crashed(x.ctx) {
		return &ExitError{Cause: errors.New("the server exited")}
	}
	return &FunctionError{Type: "NoAnswer", Message: fmt.Sprintf("the server's response is incomplete or invalid (%.300v); see `covey logs`", err), Unhandled: true}
}

// crashed reports whether the instance is exiting. On a busy machine that takes longer
// than exitWait, so it also checks that the server still accepts connections.
func (c *webConn) crashed(ctx context.Context) bool {
	select {
	case <-c.Done():
		return true
	case <-time.After(exitWait):
	}
	conn, err := c.pool.dial(ctx, time.Now().Add(50*exitWait))
	if err == nil {
		conn.close()
	} else if ctx.Err() == nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		_ = c.session.Close()
	}
	return isClosed(c.Done())
}
