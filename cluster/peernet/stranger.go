package peernet

import (
	"context"
	"errors"
	"math"
	"net"
	"time"

	"github.com/covey-dev/covey/internal/lobby"
)

const (
	// handshakeBytes limits what a client may send during its handshake, which takes about 3 KiB.
	// crypto/tls would buffer 256 KiB.
	handshakeBytes = 16 << 10
	// anonymousBytes and anonymousTime limit a connection of an AnyPeer protocol after that.
	anonymousBytes, anonymousTime = 40 << 10, 30 * time.Second
)

var errTooMuch = errors.New("the client sent too much without a certificate")

// strangers holds the connections that no certificate vouches for. Each stage has its own lobby,
// so that connections which cost an attacker little cannot displace those that got further.
type strangers struct {
	silent      *lobby.Lobby // until the ClientHello has arrived
	handshaking *lobby.Lobby
	anonymous   *lobby.Lobby // for as long as they speak an AnyPeer protocol
}

func newStrangers(size int) strangers {
	return strangers{silent: lobby.New(2 * size), handshaking: lobby.New(size), anonymous: lobby.New(size)}
}

func (s strangers) enter(raw net.Conn) *stranger {
	return &stranger{Conn: raw, allowance: handshakeBytes, leave: s.silent.Enter(raw)}
}

// stranger is an accepted connection. Mux.serve owns its fields, except that the allowance
// passes to the reader on delivery.
type stranger struct {
	net.Conn
	allowance int64       // bytes that it may still send
	leave     func() bool // reports false if the lobby has closed the connection
}

func (c *stranger) Read(p []byte) (int, error) {
	if c.allowance == 0 {
		return 0, errTooMuch
	}
	n, err := c.Conn.Read(p[:min(int64(len(p)), c.allowance)])
	c.allowance -= int64(n)
	return n, err
}

func (c *stranger) moveTo(next *lobby.Lobby) {
	if c.leave() {
		c.leave = next.Enter(c.Conn)
	}
}

// trust lifts the limits for a member.
func (c *stranger) trust() {
	stayed := c.leave()
	c.allowance = math.MaxInt64
	c.leave = func() bool { return stayed }
}

// serveAnonymous delivers a connection without a certificate, and returns once it is closed.
func (m *Mux) serveAnonymous(l *listener, c *peerConn, raw *stranger) {
	raw.allowance = anonymousBytes
	raw.moveTo(m.waiting.anonymous)
	ctx, cancel := context.WithTimeout(m.ctx, anonymousTime)
	defer cancel()
	c.ended = cancel
	m.deliver(l, c)
	<-ctx.Done()
	_ = c.Close()
}
