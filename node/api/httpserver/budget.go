package httpserver

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/lobby"
	"github.com/covey-dev/covey/internal/sender"
	"github.com/covey-dev/covey/internal/wake"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// ConnMemory is roughly the memory of a connection with a small request in flight.
	// Config.MaxConns bounds the total, so such requests never touch the budget.
	ConnMemory = 32 << 10
	// freeHeader is the part of ConnMemory that a parsed header may use.
	freeHeader = 12 << 10
	// freeEncrypted allows for a TLS handshake and one record, which may include body bytes.
	freeEncrypted = 20 << 10
	// streamMemory is the cost of an HTTP/2 request, which has no connection of its own.
	streamMemory = 24 << 10
	// streamWindow is how much of an HTTP/2 body arrives before the handler asks for it.
	streamWindow = 512 << 10
	// maxDiscard and discardTimeout bound the draining of a refused request's body.
	maxDiscard, discardTimeout = 16 << 20, 2 * time.Second
	// maxOverdraft limits the memory of strangers' requests that are being refused.
	maxOverdraft = 8 << 20
)

// headerCost estimates the memory of a parsed header.
func headerCost(size, fields int) int64 { return int64(2*size + 96*fields) }

// headerMeter charges a request's header to the budget while it arrives.
type headerMeter struct {
	wasReset chan struct{} // capacity 1

	mu            sync.Mutex // guards the rest
	hold          *budget.Hold
	size, fields  int
	cost, charged int64
	closed        bool
}

// add accounts for bytes that were read between requests.
func (m *headerMeter) add(p []byte, encrypted bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if encrypted {
		// These bytes may also be HTTP/2 data for a finished stream, so stop counting at the
		// largest header. Assume that its fields are tiny.
		m.size = min(m.size+len(p), 64<<10)
		m.cost = headerCost(m.size-freeEncrypted, (m.size-freeEncrypted)/6)
		return
	}
	// Count body bytes too. A pipelined header can start anywhere.
	m.size = m.size + len(p)
	m.fields = m.fields + bytes.Count(p, []byte("\n"))
	m.cost = headerCost(m.size, m.fields) - freeHeader
}

// charge reserves memory for the bytes added so far.
func (m *headerMeter) charge() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed || m.cost <= m.charged {
		return nil
	}
	err := m.hold.Take(m.cost - m.charged)
	if err == nil {
		m.charged = m.cost
	}
	return err
}

// chargeHeader runs when net/http asks for more bytes, so a header that is already
// complete is never refused before its caller is known. HTTP/2 reads on while the handler
// is starting, so an encrypted connection waits for that before it gives up.
func (c *conn) chargeHeader() error {
	for c.requests.Load() == 0 {
		err := c.header.charge()
		if err == nil || !c.opaque() {
			return err
		}
		select {
		case <-c.header.wasReset:
		case <-time.After(c.owner.limits.header):
			return err
		}
	}
	return nil
}

// reset releases the reservation when a handler takes over or the connection closes.
func (m *headerMeter) reset(closed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.hold.Release()
	m.size = 0
	m.fields = 0
	m.cost = 0
	m.charged = 0
	m.closed = m.closed || closed
	wake.Up(m.wasReset)
}

// trust takes the connection's later headers out of the strangers' share.
func (m *headerMeter) trust() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.hold.Release()
	m.charged = 0
	_ = m.hold.Assign(budget.App, "") // an empty hold always fits
}

type connKey struct{}

// withConn makes the counted connection available to serveBudgeted.
func withConn(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, countedConn(c))
}

// countedConn returns the connection below any TLS.
func countedConn(c net.Conn) *conn {
	if secure, ok := c.(interface{ NetConn() net.Conn }); ok {
		c = secure.NetConn()
	}
	return c.(*conn)
}

// shareOf returns who pays for a request until it is authenticated. A proxy's connection
// carries the requests of many clients.
func (c *conn) shareOf(r *http.Request) budget.Share {
	from := sender.Of(r)
	if !from.Proxied() {
		return c.share
	}
	return budget.Share{Kind: budget.Client, Name: lobby.Host(from.Addr).String()}
}

// serveBudgeted runs the handler for net/http, with a hold on the budget.
func (s *Server) serveBudgeted(w http.ResponseWriter, r *http.Request) {
	c := r.Context().Value(connKey{}).(*conn)
	c.requests.Add(1)
	c.patient.Store(false)
	defer func() {
		c.head.set(nil)
		c.active.Store(int64(time.Since(c.owner.start))) // net/http has yet to flush the response
		c.header.reset(false)                            // a concurrent read may have counted body bytes
		c.requests.Add(-1)
	}()
	c.header.reset(false)
	share := c.shareOf(r)
	cost := requestCost(r)
	if cost > 0 {
		share = cmp.Or(s.handler.Share(r), share)
	}
	ctx, hold := s.cfg.Budget.Hold(r.Context(), share)
	defer hold.Release()
	hold.Notify(c)
	if hold.Trusted() {
		c.Trust()
	}
	control := http.NewResponseController(w)
	if err := hold.Take(cost); err != nil {
		s.overloaded(w, r, c, cost, err)
		return
	}
	if r.ProtoMajor > 1 {
		growStack(0)
		w = &streamWriter{ResponseWriter: w, control: control, timeout: s.cfg.WriteTimeout, hold: hold}
	}
	s.handler.ServeHTTP(w, r.WithContext(ctx))
	if hold.Refused() && r.ProtoMajor == 1 && r.Header.Get("Expect") == "" {
		hold.Release()
		if hold.Take(cost) != nil { // only the header is still in memory
			_ = c.SetReadDeadline(time.Now()) // or net/http would wait for the body
			return
		}
		// Many clients read the response only after they have sent the whole body. Errors
		// here mean that the client is gone or too slow.
		_ = control.SetReadDeadline(time.Now().Add(discardTimeout))
		_ = control.Flush()
		_, _ = io.CopyN(io.Discard, r.Body, maxDiscard)
	}
	// After the handler, net/http keeps the request until the client has read the response and
	// sent the rest of its body. A stranger pays for that time. A hijacked connection is closed.
	if cost > 0 && !c.known.Load() && !c.closed.Load() {
		_ = control.Flush()
		_ = r.Body.Close()
	}
}

// overloaded refuses a request that has no room in the budget. It is in memory anyway, until the
// client has taken the response. If too many are, a stranger gets none.
func (s *Server) overloaded(w http.ResponseWriter, r *http.Request, c *conn, cost int64, err error) {
	defer s.conns.overdraft.Add(-cost)
	if s.conns.overdraft.Add(cost) > maxOverdraft && !c.known.Load() {
		_ = c.Close()
		return
	}
	var body []byte
	if r.ProtoMajor == 1 { // with HTTP/2 flow control, the client could block this write
		body = problem(http.StatusServiceUnavailable, wire.CodeOverloaded, err.Error())
	}
	w.Header().Set("Retry-After", "1")
	w.Header().Set("Content-Type", "application/problem+json")
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	w.Header().Set("Connection", "close")
	w.WriteHeader(http.StatusServiceUnavailable)
	_, _ = w.Write(body)
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Now().Add(discardTimeout))
	_ = control.Flush()
	_ = r.Body.Close()
}

// growStack gives a goroutine the stack that a call needs. Each HTTP/2 request has a new one,
// and growing it in steps, deep inside the call, took a fifth of the CPU time.
//
//go:noinline
func growStack(i int) byte {
	var frame [8 << 10]byte
	return frame[i]
}

// requestCost returns the memory that net/http holds for r beyond ConnMemory.
func requestCost(r *http.Request) int64 {
	cost := headerCost(len(r.RequestURI)+len(r.Host), strings.Count(r.URL.RawQuery, "&"))
	cost += headerCost(0, len(r.Trailer))
	for name, values := range r.Header {
		for _, value := range values {
			cost += headerCost(len(name)+len(value), 1)
		}
	}
	switch {
	case r.ProtoMajor == 1:
		return cost - freeHeader
	case r.ContentLength < 0:
		return cost + streamMemory + streamWindow
	}
	return cost + streamMemory + min(r.ContentLength, streamWindow)
}

// streamWriter applies the write timeout to an HTTP/2 stream. A client can stall one
// through flow control without ever blocking the connection.
type streamWriter struct {
	http.ResponseWriter
	control *http.ResponseController
	timeout time.Duration
	hold    *budget.Hold
}

// Write sends p within the write timeout. For a caller that has authenticated, that applies to each part.
func (w *streamWriter) Write(p []byte) (written int, err error) {
	if len(p) <= 4*MinRate || !w.hold.Trusted() {
		return w.writeOnce(p)
	}
	for part := range slices.Chunk(p, 4*MinRate) {
		n, err := w.writeOnce(part)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

func (w *streamWriter) writeOnce(p []byte) (int, error) {
	// Setting a deadline fails only on a closed stream, which the write reports.
	_ = w.control.SetWriteDeadline(time.Now().Add(w.timeout + TransferTime(int64(len(p)))))
	if length := w.Header()["Content-Length"]; len(length) == 1 && length[0] == strconv.Itoa(len(p)) {
		// p is the whole body. Without a flush, its last frame also ends the stream. That
		// happens when the handler returns, so the deadline stays.
		return w.ResponseWriter.Write(p)
	}
	defer func() { _ = w.control.SetWriteDeadline(time.Time{}) }()
	n, err := w.ResponseWriter.Write(p)
	w.Flush()
	return n, err
}

// Flush implements [http.Flusher].
func (w *streamWriter) Flush() { _ = w.control.Flush() }

// SetReadDeadline sets the deadline for the request body.
func (w *streamWriter) SetReadDeadline(t time.Time) error { return w.control.SetReadDeadline(t) }

// problem returns the body of a refusal that is sent before any handler runs.
func problem(status int, code wire.Code, detail string) []byte {
	body, _ := json.Marshal(wire.Problem{ // strings and numbers always encode
		Type: "urn:covey:error:" + string(code), Title: http.StatusText(status),
		Status: status, Code: code, Resend: wire.ResendSafe, Detail: detail,
	})
	return body
}
