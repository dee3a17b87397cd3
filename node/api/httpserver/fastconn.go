package httpserver

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/node/client/wire"
)

// watchAfter is how long a call runs before the server starts watching for a client
// disconnect. Watching costs as much as a short call, so it must not begin just because
// an overloaded node has queued the call.
const watchAfter = 250 * time.Millisecond

const (
	// minFastBuffer and maxFastRequest bound a connection's buffer, which it keeps
	// while idle. A request takes the fast path only if its header and body fit.
	minFastBuffer, maxFastRequest = 2 << 10, 16 << 10
	// fastReadTimeout is how long the rest of a request may take to arrive. Slower
	// requests go to net/http, which has its own limits.
	fastReadTimeout = 100 * time.Millisecond
	// finalReadTimeout bounds the last read from an idle connection during shutdown.
	finalReadTimeout = time.Millisecond
	// maxLineBreaks is how many CR and LF bytes may follow a request, as in net/http.
	maxLineBreaks = 4
)

// errSlowPath means that net/http must take over the connection.
var errSlowPath = errors.New("request needs net/http")

// fastConn is a client connection on the fast path. One goroutine serves it, and a
// second one watches for a disconnect during slow calls.
type fastConn struct {
	s    *Server
	conn *conn
	hold *budget.Hold // released after each call
	// ctx is shared by all calls and is canceled when the connection closes.
	ctx    context.Context
	cancel context.CancelFunc

	buf       []byte // buf[:filled] has been read but not yet served
	filled    int
	skippable int       // CR and LF bytes that may still precede the next request
	readEnd   time.Time // the current read deadline
	req       fastRequest
	response  fastResponse

	watch   *time.Timer
	watched chan struct{} // signals that the watcher has returned
	peeked  [1]byte       // a byte that the watcher read
	peeks   int

	mu       sync.Mutex
	finished bool // guarded by mu; the call has finished
}

func newFastConn(s *Server, nc *conn) *fastConn {
	c := &fastConn{s: s, conn: nc, buf: make([]byte, minFastBuffer), watched: make(chan struct{}, 1)}
	c.ctx, c.cancel = context.WithCancel(withConn(context.Background(), nc))
	c.ctx, c.hold = s.cfg.Budget.Hold(c.ctx, nc.share)
	c.response = fastResponse{conn: nc, header: http.Header{}}
	return c
}

// serve handles requests until the connection closes. With errSlowPath, it also returns
// the unconsumed bytes.
func (c *fastConn) serve(closing *atomic.Bool) (unread []byte, err error) {
	defer c.cancel()
	for {
		// A connection that has sent nothing yet is idle too. After a burst, clients pool
		// the spare ones that they dialed, and a shorter timeout would race with their use.
		n, err := c.request(c.s.cfg.IdleTimeout, closing)
		if err != nil {
			if closing.Load() && errors.Is(err, os.ErrDeadlineExceeded) {
				// If a request is on its way, its client learns that it did not run. 408 is
				// the one status that clients expect on an idle connection (RFC 9110, 15.5.9).
				writeRefusal(c.conn.Conn, http.StatusRequestTimeout, wire.CodeDraining, "the node is stopping; send the request to another")
			}
			return c.buf[:c.filled], err
		}
		c.conn.requests.Store(1)
		err = c.call(n)
		c.hold.Release()
		_ = c.hold.Assign(c.conn.share.Kind, c.conn.share.Name) // an empty hold always fits
		c.skippable = maxLineBreaks
		copy(c.buf, c.buf[n:c.filled])
		c.filled -= n
		if c.peeks > 0 && err == nil {
			c.keep()
		}
		c.conn.requests.Store(0)
		if err != nil || closing.Load() {
			return nil, err
		}
	}
}

// request waits until the buffer starts with a complete request and returns its length.
func (c *fastConn) request(idle time.Duration, closing *atomic.Bool) (int, error) {
	for {
		c.skipLineBreaks()
		n, err := c.req.parse(c, c.buf[:c.filled])
		if err != nil || n > 0 && n <= c.filled {
			return n, err
		}
		if n = max(n, c.filled+1); n > len(c.buf) {
			if n > maxFastRequest {
				return 0, errSlowPath
			}
			larger := make([]byte, min(max(n, 2*len(c.buf)), maxFastRequest))
			copy(larger, c.buf[:c.filled])
			c.buf = larger
		}
		if c.filled > 0 {
			idle = fastReadTimeout
		}
		got, err := c.read(idle, closing)
		c.filled += got
		if err != nil && c.filled > 0 && errors.Is(err, os.ErrDeadlineExceeded) {
			c.readUntil(time.Time{}, 0)
			return 0, errSlowPath
		}
		if err != nil && got == 0 {
			return 0, err
		}
	}
}

// skipLineBreaks drops the empty line that old clients send after a POST (RFC 9112, 2.2).
func (c *fastConn) skipLineBreaks() {
	for ; c.skippable > 0 && c.filled > 0 && (c.buf[0] == '\r' || c.buf[0] == '\n'); c.skippable-- {
		c.filled = copy(c.buf, c.buf[1:c.filled])
	}
}

// read waits for more bytes. During shutdown it reads one last time: on a busy machine
// a request may already be waiting, and dropping it would leave the client unsure
// whether the call ran.
func (c *fastConn) read(idle time.Duration, closing *atomic.Bool) (int, error) {
	c.readUntil(time.Now().Add(idle), idle)
	if !closing.Load() {
		n, err := c.conn.Conn.Read(c.buf[c.filled:])
		if !closing.Load() || !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
	}
	if c.filled == 0 {
		idle = finalReadTimeout
	}
	c.readEnd = time.Time{} // wake may have moved it
	c.readUntil(time.Now().Add(idle), idle)
	return c.conn.Conn.Read(c.buf[c.filled:])
}

// readUntil sets the read deadline unless the current one is close enough, which saves
// half a microsecond per call.
func (c *fastConn) readUntil(end time.Time, idle time.Duration) {
	if off := end.Sub(c.readEnd); off < 0 || off > idle/64 {
		_ = c.conn.SetReadDeadline(end) // the next read reports a closed connection
		c.readEnd = end
	}
}

// call serves the request of n bytes at the beginning of the buffer.
func (c *fastConn) call(n int) (err error) {
	c.beginWatch()
	defer func() {
		gone := c.endWatch()
		if p := recover(); p != nil {
			if p != http.ErrAbortHandler { //nolint:errorlint // The very value that handlers panic with.
				c.s.log.Error().Str("err", fmt.Sprint(p)).Bytes("stack", debug.Stack()).Msg("a request handler panicked")
			}
			err = http.ErrAbortHandler
		}
		if err == nil && gone {
			err = net.ErrClosed
		}
	}()
	c.response.reset()
	c.req.serve(c.s, &c.response, c.buf[c.req.size:n])
	return c.response.finish()
}

// beginWatch schedules watchClient to start after watchAfter.
func (c *fastConn) beginWatch() {
	c.finished = false // no watcher is running, so this needs no lock
	if c.watch == nil {
		c.watch = time.AfterFunc(watchAfter, c.watchClient)
		return
	}
	c.watch.Reset(watchAfter)
}

// watchClient cancels the call if the client disconnects. It stops watching if the next
// request arrives.
func (c *fastConn) watchClient() {
	defer func() { c.watched <- struct{}{} }()
	c.mu.Lock()
	if !c.finished {
		_ = c.conn.SetReadDeadline(time.Time{})
	}
	c.mu.Unlock()
	n, err := c.conn.Conn.Read(c.peeked[:])
	if c.peeks = n; err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.cancel()
	}
}

// endWatch stops the watcher and reports whether the client disconnected.
func (c *fastConn) endWatch() bool {
	if c.watch.Stop() {
		return false
	}
	c.mu.Lock()
	c.finished = true
	_ = c.conn.SetReadDeadline(time.Unix(1, 0)) // interrupts the read
	c.mu.Unlock()
	<-c.watched
	_ = c.conn.SetReadDeadline(time.Time{})
	c.readEnd = time.Time{}
	return c.ctx.Err() != nil
}

// keep appends the bytes that the watcher read. The finished request has just freed
// space for them.
func (c *fastConn) keep() {
	c.buf[c.filled] = c.peeked[0]
	c.filled++
	c.peeks = 0
}

// wake interrupts an idle connection's read during shutdown. It does nothing during a
// call.
func (c *fastConn) wake() {
	if c.conn.requests.Load() == 0 {
		_ = c.conn.SetReadDeadline(time.Unix(1, 0)) // fails on a closed connection
	}
}

// abort closes the connection and cancels its call.
func (c *fastConn) abort() {
	c.cancel()
	_ = c.conn.Close()
}

// fastRequest is the request at the start of a connection's buffer. Clients tend to
// repeat the same header, so the parsed header and its route are cached.
type fastRequest struct {
	head []byte // the raw request line and header
	http *http.Request
	size int // length of head
	body bytes.Reader
	// invoke is the cached handler, or nil if the request must be routed.
	invoke http.HandlerFunc
}

// parse returns the length of the first request in b, 0 if its header is incomplete, or
// errSlowPath.
func (q *fastRequest) parse(c *fastConn, b []byte) (int, error) {
	if q.size > 0 && bytes.HasPrefix(b, q.head) && c.s.handler.Fast(q.http) {
		return q.size + int(q.http.ContentLength), nil
	}
	end := bytes.Index(b, []byte("\r\n\r\n"))
	if end < 0 {
		if len(b) > 0 && b[0] != 'P' {
			return 0, errSlowPath // not a POST
		}
		return 0, nil
	}
	end += 4
	if end > c.s.cfg.MaxHeader || headerCost(end, bytes.Count(b[:end], []byte("\n"))) > freeHeader || !plainHead(b[:end]) {
		return 0, errSlowPath
	}
	r, err := http.ReadRequest(bufio.NewReaderSize(bytes.NewReader(b[:end]), 16))
	if err != nil || !smallCall(r) || !c.s.handler.Fast(r) {
		return 0, errSlowPath // net/http produces the error response
	}
	r.RemoteAddr = c.conn.RemoteAddr().String()
	q.http, q.invoke = r.WithContext(c.ctx), nil
	q.head, q.size = append(q.head[:0], b[:end]...), end
	return end + int(r.ContentLength), nil
}

// smallCall reports whether a request is a small invocation or event that uses no
// special HTTP features.
func smallCall(r *http.Request) bool {
	if r.Method != http.MethodPost || r.ProtoMajor != 1 || r.ProtoMinor != 1 || r.Close || r.ContentLength < 0 ||
		r.ContentLength > maxFastRequest || len(r.TransferEncoding) > 0 || r.URL.Host != "" ||
		strings.HasPrefix(r.URL.Path, "/app/") || strings.HasPrefix(r.URL.Path, "/function/") ||
		!strings.HasSuffix(r.URL.Path, "/invocations") && !strings.HasSuffix(r.URL.Path, "/events") {
		return false
	}
	for name := range r.Header {
		switch name {
		case "Expect", "Upgrade", "Trailer", "Te":
			return false
		case "Connection":
			if !strings.EqualFold(r.Header[name][0], "keep-alive") {
				return false
			}
		}
	}
	return true
}

// plainHead reports whether a header has exactly one Host and no characters that
// servers and proxies interpret differently. [http.ReadRequest] accepts some that
// http.Server rejects.
func plainHead(head []byte) bool {
	hosts := 0
	for lines := head; len(lines) > 2; {
		end := bytes.IndexByte(lines, '\n')
		if end < 1 || lines[end-1] != '\r' || lines[0] == ' ' || lines[0] == '\t' {
			return false
		}
		line := lines[:end-1]
		name, value, _ := bytes.Cut(line, []byte(":"))
		for _, ch := range line {
			if ch < ' ' && ch != '\t' || ch >= 0x7f {
				return false
			}
		}
		if len(lines) < len(head) && bytes.ContainsFunc(name, unusual) {
			return false
		}
		if bytes.EqualFold(name, []byte("Host")) {
			hosts++
			if bytes.ContainsFunc(bytes.Trim(value, " "), func(ch rune) bool { return ch != ':' && ch != '.' && unusual(ch) }) {
				return false
			}
		}
		lines = lines[end+1:]
	}
	return hosts == 1
}

// unusual reports whether ch is uncommon in a header name, even if the standard allows
// it.
func unusual(ch rune) bool {
	return (ch < 'a' || ch > 'z') && (ch < 'A' || ch > 'Z') && (ch < '0' || ch > '9') && ch != '-' && ch != '_'
}

// serve runs the request's handler.
func (q *fastRequest) serve(s *Server, w http.ResponseWriter, body []byte) {
	q.body.Reset(body)
	q.http.Body = io.NopCloser(&q.body)
	if q.invoke != nil {
		q.invoke(w, q.http)
		return
	}
	s.handler.ServeHTTP(w, q.http) // sets q.http.Pattern
	q.invoke = s.handler.Direct(q.http.Pattern)
}
