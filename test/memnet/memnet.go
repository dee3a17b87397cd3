// Package memnet is a TCP-like network in memory. Waiting on it lets the fake clock of
// testing/synctest advance, which waiting on a socket does not.
package memnet

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"syscall"
)

// backlog is how many connections may wait for Accept.
const backlog = 128

// Network connects listeners and dialers. The zero value is ready to use.
type Network struct {
	mu        sync.Mutex
	listeners map[string]*listener
	ports     uint16 // assigned so far
}

// Address returns a host:port that it has not returned before.
func (n *Network) Address() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ports++
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), 1024+n.ports).String()
}

// Listen binds an IP address and port. Port 0 picks one.
func (n *Network) Listen(address string) (net.Listener, error) {
	at, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	} else if at.Port() == 0 {
		return n.Listen(n.Address())
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.listeners[address] != nil {
		return nil, syscall.EADDRINUSE
	} else if n.listeners == nil {
		n.listeners = map[string]*listener{}
	}
	l := &listener{net: n, addr: net.TCPAddrFromAddrPort(at), queue: make(chan net.Conn, backlog)}
	n.listeners[address] = l
	return l, nil
}

// Dial connects to a listener.
func (n *Network) Dial(ctx context.Context, address string) (net.Conn, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.listeners[address]
	if l == nil || len(l.queue) == backlog {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	}
	up := newPipe()
	down := newPipe()
	client := &net.TCPAddr{IP: l.addr.IP}
	l.queue <- &conn{in: up, out: down, local: l.addr, remote: client}
	return &conn{in: down, out: up, local: client, remote: l.addr}, nil
}

type listener struct {
	net   *Network
	addr  *net.TCPAddr
	queue chan net.Conn // sent to and closed under net.mu
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	if c, ok := <-l.queue; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

// Close implements net.Listener.
func (l *listener) Close() error {
	l.net.mu.Lock()
	defer l.net.mu.Unlock()
	if l.net.listeners[l.addr.String()] != l {
		return net.ErrClosed
	}
	delete(l.net.listeners, l.addr.String())
	close(l.queue)
	for c := range l.queue {
		_ = c.Close()
	}
	return nil
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return l.addr }
