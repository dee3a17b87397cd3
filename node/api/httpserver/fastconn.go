package httpserver

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/node/auth"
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
	// stream carries HTTP. It is conn, or a *tls.Conn on top of it.
	stream     net.Conn
	tls        *tls.ConnectionState // nil for plain HTTP
	remoteAddr string
	closing    *atomic.Bool // the server is shutting down
	hold       *budget.Hold // released after each call
	credential *auth.Watch  // stopped after each call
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

func newFastConn(l *fastListener, nc *conn) *fastConn {
	c := &fastConn{
		s: l.s, conn: nc, stream: nc, remoteAddr: nc.RemoteAddr().String(), closing: &l.closing,
		buf: make([]byte, minFastBuffer), watched: make(chan struct{}, 1),
	}
	c.ctx, c.cancel = context.WithCancel(withConn(l.base, nc))
	c.ctx, c.hold = l.s.cfg.Budget.Hold(c.ctx, nc.share)
	c.ctx, c.credential = auth.NewWatch(c.ctx, l.s.cfg.Valid, func() { _ = nc.Close(); c.cancel() })
	c.hold.Notify(nc)
	limitUnsent(nc.Conn, maxUnsent)
	c.response = fastResponse{conn: c, header: http.Header{}}
	return c
}

// serve handles requests until the connection must close. With errSlowPath, it must pass to
// net/http instead; see [fastConn.remainder].
func (c *fastConn) serve() error {
	defer c.cancel()
	for {
		n, err := c.request()
		if err != nil {
			if c.closing.Load() && errors.Is(err, os.ErrDeadlineExceeded) {
				// If a request is on its way, its client learns that it did not run. 408 is
				// the one status that clients expect on an idle connection (RFC 9110, 15.5.9).
				writeRefusal(c.stream, http.StatusRequestTimeout, wire.CodeDraining, "the node is stopping; send the request to another")
			}
			return err
		}
		c.conn.requests.Store(1)
		if c.tls != nil {
			c.conn.header.reset(false)
		}
		c.conn.patient.Store(false)
		_ = c.hold.Assign(c.req.share.Kind, c.req.share.Name) // an empty hold always fits
		c.conn.head.set(c.req.head)
		err = c.call(n)
		c.conn.head.set(nil)
		c.hold.Release()
		c.skippable = 0
		if c.req.http.Method == http.MethodPost {
			c.skippable = maxLineBreaks
		}
		copy(c.buf, c.buf[n:c.filled])
		c.filled -= n
		if c.peeks > 0 && err == nil {
			c.keep()
		}
		c.conn.requests.Store(0)
		if err != nil || c.closing.Load() {
			return err
		}
	}
}

// remainder returns the connection for net/http, which starts with the unserved bytes.
func (c *fastConn) remainder() net.Conn {
	c.readUntil(time.Time{}, 0)
	secure, ok := c.stream.(*tls.Conn)
	switch {
	case !ok:
		c.conn.unread = c.buf[:c.filled]
	case c.tls != nil:
		return &resumedTLS{Conn: secure, counted: c.conn, unread: c.buf[:c.filled]}
	}
	return c.stream
}

// request waits until the buffer starts with a complete request and returns its length.
func (c *fastConn) request() (int, error) {
	var begun time.Time // when a part of the request was first found
	for {
		if c.startsTLS() {
			if err := c.handshake(); err != nil {
				return 0, err
			}
		}
		c.skipLineBreaks()
		n, err := c.req.parse(c, c.buf[:c.filled])
		if err != nil || n > 0 && n <= c.filled {
			return n, err
		}
		n = max(n, c.filled+1)
		if n > len(c.buf) {
			if n > maxFastRequest {
				return 0, errSlowPath
			}
			larger := make([]byte, min(max(n, 2*len(c.buf)), maxFastRequest))
			copy(larger, c.buf[:c.filled])
			c.buf = larger
		}
		// A connection that has sent nothing yet is idle too. After a burst, clients pool
		// the spare ones that they dialed, and a shorter timeout would race with their use.
		wait := c.s.cfg.IdleTimeout
		if c.filled > 0 {
			if begun.IsZero() {
				begun = time.Now()
			}
			wait = fastReadTimeout - time.Since(begun)
		}
		got, err := c.read(wait)
		c.filled += got
		switch {
		case err == nil || got > 0:
		case c.filled > 0:
			return 0, errSlowPath // the request is slow or cut short
		default:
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
func (c *fastConn) read(idle time.Duration) (int, error) {
	c.readUntil(time.Now().Add(idle), idle)
	if !c.closing.Load() {
		n, err := c.receive(c.buf[c.filled:])
		if !c.closing.Load() || !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
	}
	if c.filled == 0 {
		idle = finalReadTimeout
	}
	c.readEnd = time.Time{} // wake may have moved it
	c.readUntil(time.Now().Add(idle), idle)
	return c.receive(c.buf[c.filled:])
}

// receive reads from the client. Plain bytes need no metering, because the buffer is small.
// crypto/tls has buffers of its own, so it reads through the meter.
func (c *fastConn) receive(p []byte) (int, error) {
	if c.tls != nil {
		return c.stream.Read(p)
	}
	return c.conn.Conn.Read(p)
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
		c.credential.Stop()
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
	c.req.body.Reset(c.buf[len(c.req.head):n])
	c.s.handler.ServeHTTP(&c.response, c.req.http)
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
	n, err := c.receive(c.peeked[:])
	c.peeks = n
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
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
