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
)

// watchAfter is how long a call takes before its client is watched, so that a call
// whose client leaves is cancelled.
const watchAfter = 20 * time.Millisecond

const (
	// minFastBuffer and maxFastRequest bound the buffer of a connection, and with it the
	// requests that are answered here, head and body. Idle connections keep it.
	minFastBuffer, maxFastRequest = 2 << 10, 16 << 10
	// quickPatience is how long the rest of a request may take. Net/http, which has
	// its own limits for slow clients, gets those that take longer.
	quickPatience = 100 * time.Millisecond
	// quickLook is how long a connection without a request is read from for the last time.
	quickLook = time.Millisecond
)

// errSlowPath says that net/http has to serve the connection from here on.
var errSlowPath = errors.New("not a small call")

// fastConn is one client's connection. One goroutine runs it, and a second one
// reads from it while a call takes long.
type fastConn struct {
	s    *Server
	conn net.Conn
	busy atomic.Bool // with a call
	// ctx is that of all calls: it ends with the connection.
	ctx    context.Context
	cancel context.CancelFunc

	buf     []byte // buf[:filled] was read and not served
	filled  int
	readEnd time.Time // the read deadline in force
	req     fastRequest
	answer  fastResponse

	watch   *time.Timer
	watched chan struct{} // has room for the word that the watch is over
	peeked  [1]byte       // what came during it
	peeks   int

	mu   sync.Mutex
	over bool // guarded by mu; the call is, and with it the watch
}

func newFastConn(s *Server, nc net.Conn) *fastConn {
	c := &fastConn{s: s, conn: nc, buf: make([]byte, minFastBuffer), watched: make(chan struct{}, 1)}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.answer = fastResponse{conn: nc, header: http.Header{}}
	return c
}

// serve answers calls. With errSlowPath comes what was read and not served.
func (c *fastConn) serve(closing *atomic.Bool) (unread []byte, err error) {
	defer c.cancel()
	idle := c.s.cfg.HeaderTimeout // for the first request, as in net/http
	for {
		n, err := c.request(idle, closing)
		if err != nil {
			return c.buf[:c.filled], err
		}
		c.busy.Store(true)
		err = c.call(n)
		copy(c.buf, c.buf[n:c.filled])
		c.filled -= n
		if c.peeks > 0 && err == nil {
			c.keep()
		}
		c.busy.Store(false)
		if err != nil || closing.Load() {
			return nil, err
		}
		idle = c.s.cfg.IdleTimeout
	}
}

// request waits until a whole request is at the beginning of the buffer and returns
// its length.
func (c *fastConn) request(idle time.Duration, closing *atomic.Bool) (int, error) {
	for {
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
			idle = quickPatience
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

// read waits for more of a request. When the server closes it looks once more: a request
// may have come that a busy machine left lying, and its client would not know whether the
// call ran.
func (c *fastConn) read(idle time.Duration, closing *atomic.Bool) (int, error) {
	c.readUntil(time.Now().Add(idle), idle)
	if !closing.Load() {
		n, err := c.conn.Read(c.buf[c.filled:])
		if !closing.Load() || !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
	}
	if c.filled == 0 {
		idle = quickLook
	}
	c.readEnd = time.Time{} // wake may have moved it
	c.readUntil(time.Now().Add(idle), idle)
	return c.conn.Read(c.buf[c.filled:])
}

// rest.SetReadDeadline moves the read deadline, unless the one in force is nearly the same:
// moving it costs each call half a microsecond.
func (c *fastConn) readUntil(end time.Time, idle time.Duration) {
	if off := end.Sub(c.readEnd); off < 0 || off > idle/64 {
		_ = c.conn.SetReadDeadline(end) // fails on a closed connection, as reading will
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
	c.answer.reset()
	c.req.serve(c.s, &c.answer, c.buf[c.req.size:n])
	return c.answer.finish()
}

// beginWatch has the client watched if the call takes long.
func (c *fastConn) beginWatch() {
	c.over = false // nobody watches
	if c.watch == nil {
		c.watch = time.AfterFunc(watchAfter, c.watchClient)
		return
	}
	c.watch.Reset(watchAfter)
}

// watchClient cancels the call when the connection breaks. What comes instead is
// the client's next request, after which nothing can be seen any more.
func (c *fastConn) watchClient() {
	defer func() { c.watched <- struct{}{} }()
	c.mu.Lock()
	if !c.over {
		_ = c.conn.SetReadDeadline(time.Time{})
	}
	c.mu.Unlock()
	n, err := c.conn.Read(c.peeked[:])
	if c.peeks = n; err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.cancel()
	}
}

// endWatch ends the watch and reports whether the client has gone.
func (c *fastConn) endWatch() bool {
	if c.watch.Stop() {
		return false
	}
	c.mu.Lock()
	c.over = true
	_ = c.conn.SetReadDeadline(time.Unix(1, 0)) // ends the reading
	c.mu.Unlock()
	<-c.watched
	_ = c.conn.SetReadDeadline(time.Time{})
	c.readEnd = time.Time{}
	return c.ctx.Err() != nil
}

// keep puts what came during a watch behind what is in the buffer, in which a
// request has just made room.
func (c *fastConn) keep() {
	c.buf[c.filled] = c.peeked[0]
	c.filled++
	c.peeks = 0
}

// wake ends the waiting for a request, once the server closes. During a call it does
// nothing.
func (c *fastConn) wake() {
	if !c.busy.Load() {
		_ = c.conn.SetReadDeadline(time.Unix(1, 0)) // fails on a closed connection
	}
}

// abort ends the connection with its call.
func (c *fastConn) abort() {
	c.cancel()
	_ = c.conn.Close()
}

// fastRequest is the request at the beginning of a connection's buffer. Clients
// repeat themselves: when the head is the one of the request before, what is known
// of that one still holds.
type fastRequest struct {
	head []byte // the head as it came
	http *http.Request
	size int // of the head
	body bytes.Reader
	// invoke serves it; nil until the mux has found out.
	invoke http.HandlerFunc
}

// parse returns the length of the request that b begins with, as soon as that is
// known and 0 before, or errSlowPath.
func (q *fastRequest) parse(c *fastConn, b []byte) (int, error) {
	if q.size > 0 && bytes.HasPrefix(b, q.head) {
		return q.size + int(q.http.ContentLength), nil
	}
	end := bytes.Index(b, []byte("\r\n\r\n"))
	if end < 0 {
		if len(b) > 0 && b[0] != 'P' {
			return 0, errSlowPath // no POST: no reason to wait for more
		}
		return 0, nil
	}
	end += 4
	if end > c.s.cfg.MaxHeader || !plainHead(b[:end]) {
		return 0, errSlowPath
	}
	r, err := http.ReadRequest(bufio.NewReaderSize(bytes.NewReader(b[:end]), 16))
	if err != nil || !smallCall(r) {
		return 0, errSlowPath // net/http says what is wrong with it
	}
	r.RemoteAddr = c.conn.RemoteAddr().String()
	q.http, q.invoke = r.WithContext(c.ctx), nil
	q.head, q.size = append(q.head[:0], b[:end]...), end
	return end + int(r.ContentLength), nil
}

// smallCall reports whether a request is a call or brings an event, and nothing about it is
// special.
func smallCall(r *http.Request) bool {
	if r.Method != http.MethodPost || r.ProtoMajor != 1 || r.ProtoMinor != 1 || r.Close || r.ContentLength < 0 ||
		r.ContentLength > maxFastRequest || len(r.TransferEncoding) > 0 || r.URL.Host != "" ||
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

// plainHead reports whether a head has one host and no character that servers and
// proxies differ about. [http.ReadRequest] lets some pass that http.Server refuses.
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

// unusual reports what does not belong into the name of a field. Standards allow some
// more, which nobody uses.
func unusual(ch rune) bool {
	return (ch < 'a' || ch > 'z') && (ch < 'A' || ch > 'Z') && (ch < '0' || ch > '9') && ch != '-' && ch != '_'
}

// serve runs the handler of the request with its body.
func (q *fastRequest) serve(s *Server, w http.ResponseWriter, body []byte) {
	q.body.Reset(body)
	q.http.Body = io.NopCloser(&q.body)
	if q.invoke != nil {
		q.invoke(w, q.http)
		return
	}
	s.handler.ServeHTTP(w, q.http) // the mux leaves what it found in the request
	q.invoke = s.handler.Direct(q.http.Pattern)
}
