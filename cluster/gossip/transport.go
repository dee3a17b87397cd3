package gossip

import (
	"context"
	"fmt"
	"log"
	"net"
	"time"

	"github.com/hashicorp/memberlist"
)

// bindAttempts limits the search for a port that is free for both TCP and UDP.
const bindAttempts = 10

// transport adds cancellation to memberlist's transport. Without it, a dial to an
// unreachable address would delay shutdown.
type transport struct {
	*memberlist.NetTransport
	ctx context.Context
}

var _ memberlist.NodeAwareTransport = (*transport)(nil)

// listenNet binds host:port, or a free port if port is 0.
func listenNet(ctx context.Context, host string, port int, logger *log.Logger) (memberlist.NodeAwareTransport, int, error) {
	config := &memberlist.NetTransportConfig{BindAddrs: []string{host}, BindPort: port, Logger: logger}
	var err error
	for range bindAttempts {
		var inner *memberlist.NetTransport
		if inner, err = memberlist.NewNetTransport(config); err == nil {
			return &transport{NetTransport: inner, ctx: ctx}, inner.GetAutoBindPort(), nil
		}
		if port != 0 {
			break
		}
	}
	return nil, 0, fmt.Errorf("bind gossip port: %w", err)
}

// DialTimeout connects to a peer. The connection is closed on shutdown, because
// memberlist would keep waiting for a response.
func (t *transport) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	dialer := net.Dialer{Timeout: timeout}
	conn, err := dialer.DialContext(t.ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(t.ctx, func() { _ = conn.Close() })
	return &cancelConn{Conn: conn, stop: stop}, nil
}

// cancelConn is a connection that is closed when a context is canceled.
type cancelConn struct {
	net.Conn
	stop func() bool
}

// Close implements net.Conn.
func (c *cancelConn) Close() error {
	c.stop()
	return c.Conn.Close()
}

// DialAddressTimeout connects to a peer.
func (t *transport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return t.DialTimeout(a.Addr, timeout)
}
