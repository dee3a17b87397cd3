package httpserver

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/lobby"
	"github.com/covey-dev/covey/node/client/wire"
)

// limits are the resource limits of client connections.
type limits struct {
	budget *budget.Budget
	total  int           // open connections; 0 means no bound
	header time.Duration // timeout of a request header
	write  time.Duration // timeout of one write
	tls    bool          // clients expect TLS, so a plain-text 503 is useless
}

// listener counts connections and refuses those over the limit, so that a flood
// from one address cannot keep out the others or use up descriptors.
type listener struct {
	net.Listener
	limits  limits
	metrics *metrics
	*connTable
}

// accept returns the next connection within the limits. Excess connections get a 503
// and are closed, because leaving them in the backlog would block all other clients.
func (l *listener) accept() (*conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		counted := &conn{Conn: c, owner: l, ip: lobby.Source(c), header: headerMeter{wasReset: make(chan struct{}, 1)}}
		counted.tls = l.limits.tls
		counted.remote = otherMachine(c)
		counted.share = budget.Share{Kind: budget.Client, Name: counted.ip.String()}
		_, counted.header.hold = l.limits.budget.Hold(context.Background(), counted.share)
		counted.active.Store(int64(time.Since(l.start)))
		if l.grow(counted, ConnMemory) {
			return counted, nil
		}
		l.refuse(c, fmt.Sprintf("the node has reached its limit of %d connections; retry, or raise --max-connections", l.limits.total))
		_ = c.Close()
	}
}

// refuse writes a 503 to a connection that has no response in progress.
func (l *listener) refuse(c net.Conn, detail string) {
	if !l.limits.tls {
		writeRefusal(c, http.StatusServiceUnavailable, wire.CodeOverloaded, detail)
	}
}

// writeRefusal writes a connection's last response, without reading a request.
func writeRefusal(c net.Conn, status int, code wire.Code, detail string) {
	body := problem(status, code, detail)
	_ = c.SetWriteDeadline(time.Now().Add(time.Second)) // an idle socket's buffer takes it at once
	_, _ = fmt.Fprintf(c, "HTTP/1.1 %d %s\r\nConnection: close\r\nRetry-After: 1\r\n"+
		"Content-Type: application/problem+json\r\nContent-Length: %d\r\n\r\n%s", status, http.StatusText(status), len(body), body)
}

// otherMachine returns the client's address, or the zero Addr if the client is on this machine.
func otherMachine(c net.Conn) netip.Addr {
	remote, _ := c.RemoteAddr().(*net.TCPAddr)
	local, _ := c.LocalAddr().(*net.TCPAddr)
	if ip := remote.AddrPort().Addr().Unmap(); !ip.IsLoopback() && ip != local.AddrPort().Addr().Unmap() {
		return ip.WithZone("")
	}
	return netip.Addr{}
}

// Exposed reports whether r came from another machine in plain HTTP, and from which address.
func Exposed(r *http.Request) (peer netip.Addr, exposed bool) {
	c, ok := r.Context().Value(connKey{}).(*conn)
	if !ok {
		return netip.Addr{}, false
	}
	return c.remote, !c.tls && c.remote.IsValid()
}

// Accepted returns the connection of a request's context as its listener returned it, or nil.
func Accepted(ctx context.Context) net.Conn {
	if c, ok := ctx.Value(connKey{}).(*conn); ok {
		return c.Conn
	}
	return nil
}

// conn is a counted connection whose writes time out.
type conn struct {
	net.Conn
	owner          *listener
	ip             netip.Addr
	remote         netip.Addr // the client's address, unless it is on this machine
	tls            bool       // set before the handshake
	closed         atomic.Bool
	known          atomic.Bool // a request on it has authenticated
	patient        atomic.Bool // the latest has. A proxy's connection also carries those of strangers.
	memory         int64       // guarded by owner.mu; 0 unless it is in the table
	admitted       bool        // guarded by owner.mu; it is or was in the table
	preface        int         // how much of http2Preface has arrived, or -1 after anything else
	cleartextHTTP2 atomic.Bool
	// deadline is the current write deadline, and active the time of the last write.
	deadline, active atomic.Int64
	requests         atomic.Int32 // running handlers
	share            budget.Share // pays until a request is authenticated
	header           headerMeter
	head             rawHead
	unread           []byte // bytes that the fast path left for net/http
}

// opaque reports whether the connection's bytes are encrypted or framed, so that they do not
// show where a header ends.
func (c *conn) opaque() bool { return c.tls || c.cleartextHTTP2.Load() }

// Read serves net/http and crypto/tls, and charges large headers as they arrive.
func (c *conn) Read(p []byte) (n int, err error) {
	if err := c.chargeHeader(); err != nil {
		if !c.tls {
			c.owner.refuse(c.Conn, err.Error())
		}
		return 0, errors.Join(err, c.Close())
	}
	if len(c.unread) == 0 {
		n, err = c.Conn.Read(p)
	} else {
		n = copy(p, c.unread)
		c.unread = c.unread[n:]
		if len(c.unread) == 0 {
			c.unread = nil // an idle connection keeps no buffer
		}
	}
	if n == 0 || c.requests.Load() > 0 {
		return n, err
	}
	if c.startsHTTP2(p[:n]) {
		c.cleartextHTTP2.Store(true)
		if !c.owner.grow(c, http2Memory) {
			return 0, errors.Join(net.ErrClosed, c.Close())
		}
	}
	c.header.add(p[:n], c.opaque())
	if !c.opaque() {
		c.head.add(p[:n])
	}
	return n, err
}

const http2Preface = "PRI "

// startsHTTP2 reports whether p completes the start of HTTP/2 without TLS. A client may send
// that byte by byte.
func (c *conn) startsHTTP2(p []byte) bool {
	if c.preface < 0 {
		return false
	}
	missing := http2Preface[c.preface:]
	if len(p) < len(missing) && string(p) == missing[:len(p)] {
		c.preface += len(p)
		return false
	}
	c.preface = -1
	return bytes.HasPrefix(p, []byte(missing))
}

// Write fails when the client does not read for the write timeout, which is
// longer for a large p. The deadline is moved only when half of it has passed:
// moving it each time would cost a warm call half a microsecond. A client that has
// authenticated may take any time, as long as it reads.
func (c *conn) Write(p []byte) (written int, _ error) {
	for {
		n, err := c.writeOnce(p[written:])
		written += n
		ownDeadline := err != nil && errors.Is(err, os.ErrDeadlineExceeded) && c.deadline.Load() != 0
		if !ownDeadline || n == 0 || !c.patient.Load() {
			return written, err
		}
	}
}

func (c *conn) writeOnce(p []byte) (int, error) {
	allowed := c.owner.limits.write + TransferTime(int64(len(p)))
	now := time.Since(c.owner.start)
	c.active.Store(int64(now))
	if c.deadline.Load()-int64(now) < int64(allowed/2) {
		if err := c.SetWriteDeadline(time.Now().Add(allowed)); err != nil {
			return 0, err
		}
		c.deadline.Store(int64(now + allowed))
	}
	return c.Conn.Write(p)
}

// SetWriteDeadline makes the next Write set its own deadline. It ignores the zero time,
// which net/http sets after each response.
func (c *conn) SetWriteDeadline(t time.Time) error {
	if t.IsZero() {
		return nil
	}
	c.deadline.Store(0)
	return c.Conn.SetWriteDeadline(t)
}

// SetDeadline sets the read and write deadlines.
func (c *conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// Close closes the connection and frees its slot. It is idempotent.
func (c *conn) Close() error {
	if !c.closed.Swap(true) {
		c.header.reset(true)
		c.owner.release(c)
	}
	return c.Conn.Close()
}

// MinRate is the minimum transfer rate of a large body, in bytes per second.
const MinRate = 64 << 10

// TransferTime returns how long n bytes take at [MinRate].
func TransferTime(n int64) time.Duration {
	if n <= 0 {
		return 0
	}
	return time.Duration(n) * time.Second / MinRate
}

type metrics struct {
	connections prometheus.Gauge
	refused     prometheus.Counter
}

func newMetrics() *metrics {
	return &metrics{
		connections: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "covey_api_connections", Help: "Open client connections.",
		}),
		refused: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "covey_api_connections_refused_total", Help: "Connections closed because a limit was reached.",
		}),
	}
}
