package httpserver

import (
	"crypto/tls"
	"net"
	"slices"
	"time"
)

// tlsHandshake is the first byte that a TLS client sends. No HTTP request starts with it.
const tlsHandshake = 0x16

// withHTTP returns a copy of cfg that offers both versions of HTTP. It accepts nil.
func withHTTP(cfg *tls.Config) *tls.Config {
	cfg = cfg.Clone()
	for _, protocol := range []string{"h2", "http/1.1"} {
		if cfg != nil && !slices.Contains(cfg.NextProtos, protocol) {
			cfg.NextProtos = append(slices.Clip(cfg.NextProtos), protocol)
		}
	}
	return cfg
}

// startsTLS reports whether the connection is new and needs a handshake.
func (c *fastConn) startsTLS() bool {
	undecided := c.s.cfg.TLS != nil && c.tls == nil && c.req.http == nil
	handshake := c.filled > 0 && c.buf[0] == tlsHandshake
	return undecided && (handshake || !c.s.cfg.AlsoPlain)
}

// handshake starts TLS. It returns errSlowPath unless the client speaks HTTP/1.1. That
// includes a failed handshake: net/http logs it, and answers a client that sent plain HTTP.
func (c *fastConn) handshake() error {
	if !c.conn.owner.grow(c.conn, tlsMemory) {
		return net.ErrClosed
	}
	c.conn.tls = true
	c.conn.unread = slices.Clone(c.buf[:c.filled])
	c.filled = 0
	secure := tls.Server(c.conn, c.s.cfg.TLS)
	c.stream = secure
	c.readEnd = time.Now().Add(min(c.s.cfg.HeaderTimeout, c.s.cfg.BodyTimeout))
	_ = c.conn.SetReadDeadline(c.readEnd) // the handshake reports a closed connection
	if c.closing.Load() {                 // the line above may have undone wake
		return net.ErrClosed
	}
	if secure.HandshakeContext(c.ctx) != nil {
		return errSlowPath
	}
	state := secure.ConnectionState()
	if state.NegotiatedProtocol == "h2" && !c.conn.owner.grow(c.conn, http2Memory) {
		return net.ErrClosed
	}
	if state.NegotiatedProtocol != "" && state.NegotiatedProtocol != "http/1.1" {
		return errSlowPath
	}
	c.tls = &state
	return nil
}

// resumedTLS is a TLS connection that net/http takes over between two requests. net/http
// finds Request.TLS through the method ConnectionState.
type resumedTLS struct {
	*tls.Conn
	counted *conn
	unread  []byte // already decrypted
}

func (c *resumedTLS) Read(p []byte) (int, error) {
	n, err := c.read(p)
	if c.counted.requests.Load() == 0 {
		c.counted.head.add(p[:n])
	}
	return n, err
}

func (c *resumedTLS) read(p []byte) (int, error) {
	if len(c.unread) == 0 {
		c.unread = nil
		return c.Conn.Read(p)
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}
