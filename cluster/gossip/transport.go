package gossip

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"time"

	"github.com/hashicorp/memberlist"
)

// bindAttempts limits the search for a port that is free for both TCP and UDP.
const bindAttempts = 10

// transport adds authentication and cancellation to memberlist's streams. Without the
// latter, a dial to an unreachable address would delay shutdown.
type transport struct {
	*sockets
	ctx  context.Context
	key  streamKey
	gate *gate
}

var _ memberlist.NodeAwareTransport = (*transport)(nil)

// listen binds host:port, or a free port if port is 0.
func (k streamKey) listen(ctx context.Context, host string, port int, logger *log.Logger) (memberlist.NodeAwareTransport, int, error) {
	var err error
	for range bindAttempts {
		var inner *sockets
		if inner, err = bind(host, port, logger); err == nil {
			return &transport{sockets: inner, ctx: ctx, key: k, gate: newGate(k, inner.streams)}, inner.addr.Port, nil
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
	c := &cancelConn{Conn: conn, stop: stop}
	if err := t.key.prove(c, timeout); err != nil {
		return nil, errors.Join(fmt.Errorf("authenticate gossip stream: %w", err), c.Close())
	}
	return c, nil
}

// StreamCh returns the inbound connections of cluster members.
func (t *transport) StreamCh() <-chan net.Conn { return t.gate.admitted }

// Shutdown closes the ports, and then the gate that their accept loop sends to.
func (t *transport) Shutdown() error {
	t.close()
	t.gate.close()
	return nil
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
