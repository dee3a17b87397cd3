package httpserver

import (
	"errors"
	"io"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// limits are the resource limits of client connections.
type limits struct {
	total, perIP int           // open connections; 0 means no bound
	write        time.Duration // timeout of one write
	tls          bool          // clients expect TLS, so a plain-text 503 is useless
}

// listener counts connections and refuses those over the limit, so that a flood
// from one address cannot keep out the others or use up descriptors.
type listener struct {
	net.Listener
	limits  limits
	metrics *metrics

	mu    sync.Mutex
	open  int                // guarded by mu
	perIP map[netip.Addr]int // guarded by mu; no zero values
	// fresh holds the connections that have not sent anything yet.
	fresh map[*conn]struct{} // guarded by mu
}

func newListener(inner net.Listener, l limits, m *metrics) *listener {
	return &listener{Listener: inner, limits: l, metrics: m, perIP: map[netip.Addr]int{}, fresh: map[*conn]struct{}{}}
}

// Accept returns the next connection within the limits. Excess connections get a 503
// and are closed, because leaving them in the backlog would block all other clients.
func (l *listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		ip := remoteIP(c)
		if l.admit(ip) {
			l.metrics.connections.Inc()
			counted := &conn{Conn: c, owner: l, ip: ip}
			l.mu.Lock()
			l.fresh[counted] = struct{}{}
			l.mu.Unlock()
			return counted, nil
		}
		l.metrics.refused.Inc()
		if !l.limits.tls {
			// A fresh socket's buffer takes these bytes without blocking.
			_ = c.SetWriteDeadline(time.Now().Add(time.Second))
			_, _ = io.WriteString(c, "HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\nRetry-After: 1\r\nContent-Length: 0\r\n\r\n")
		}
		_ = c.Close()
	}
}

// admit reserves a connection slot and reports whether one was free.
func (l *listener) admit(ip netip.Addr) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.limits.total > 0 && l.open >= l.limits.total {
		return false
	}
	if l.limits.perIP > 0 && l.perIP[ip] >= l.limits.perIP {
		return false
	}
	l.open++
	l.perIP[ip]++
	return true
}

// touched removes a connection from fresh when it sends data or closes.
func (l *listener) touched(c *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.fresh, c)
}

// closeFresh closes the connections that have not sent anything yet.
func (l *listener) closeFresh() {
	l.mu.Lock()
	conns := slices.Collect(maps.Keys(l.fresh))
	l.mu.Unlock()
	for _, c := range conns {
		_ = c.Close() // nothing can be lost
	}
}

// connections returns the number of open connections.
func (l *listener) connections() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.open
}

// release frees the slot of a closed connection.
func (l *listener) release(ip netip.Addr) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.open--
	if l.perIP[ip]--; l.perIP[ip] == 0 {
		delete(l.perIP, ip)
	}
	l.metrics.connections.Dec()
}

// remoteIP returns the client's address, treating IPv4-mapped addresses as IPv4.
func remoteIP(c net.Conn) netip.Addr {
	if a, ok := c.RemoteAddr().(*net.TCPAddr); ok {
		return a.AddrPort().Addr().Unmap()
	}
	return netip.Addr{}
}

// conn is a counted connection whose writes time out.
type conn struct {
	net.Conn
	owner  *listener
	ip     netip.Addr
	closed atomic.Bool
	used   atomic.Bool // the client has sent data
	// deadline is the current write deadline, or nil.
	deadline atomic.Pointer[time.Time]
}

// Read records that the client has sent data.
func (c *conn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 && !c.used.Load() {
		c.used.Store(true)
		c.owner.touched(c)
	}
	return n, err
}

// Write fails when the client does not read for the write timeout, which is
// longer for a large p. The deadline is moved only when half of it has passed:
// moving it each time would cost a warm call half a microsecond.
func (c *conn) Write(p []byte) (int, error) {
	allowed := c.owner.limits.write + TransferTime(int64(len(p)))
	now := time.Now()
	if set := c.deadline.Load(); set == nil || set.Sub(now) < allowed/2 {
		until := now.Add(allowed)
		if err := c.SetWriteDeadline(until); err != nil {
			return 0, err
		}
		c.deadline.Store(&until)
	}
	return c.Conn.Write(p)
}

// SetWriteDeadline makes the next Write set its own deadline. It ignores the zero time,
// which net/http sets after each response.
func (c *conn) SetWriteDeadline(t time.Time) error {
	if t.IsZero() {
		return nil
	}
	c.deadline.Store(nil)
	return c.Conn.SetWriteDeadline(t)
}

// SetDeadline sets the read and write deadlines.
func (c *conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// Close closes the connection and frees its slot. It is idempotent.
func (c *conn) Close() error {
	if !c.closed.Swap(true) {
		c.owner.touched(c)
		c.owner.release(c.ip)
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
