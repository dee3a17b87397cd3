//go:build linux

package network

import (
	"context"
	"errors"
	"net"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// The node cannot see a function close a UDP socket. Like a NAT, it ends a flow after
	// udpIdle, or when it is the least recently used of maxUDPFlows.
	udpIdle     = 2 * time.Minute
	maxUDPFlows = 128
)

// udpFlow relays datagrams between one socket of the function and one destination.
type udpFlow struct {
	*flow
	first packet // without its payload
	conn  *net.UDPConn
	used  time.Time // only for the goroutine that dispatches packets
}

func (l *Link) handleDatagram(p packet) {
	l.mu.Lock()
	u := l.datagrams[p.endpoints]
	l.mu.Unlock()
	if u == nil || u.ctx.Err() != nil {
		u = l.openUDP(p)
		if u == nil {
			return
		}
	}
	u.used = time.Now()
	_ = u.conn.SetDeadline(u.used.Add(udpIdle))
	n, err := u.conn.Write(p.body[udpHeader:])
	if err != nil {
		l.refuse(p)
		return
	}
	l.meter(int64(n), 0)
}

// openUDP starts a flow, or refuses p and returns nil.
func (l *Link) openUDP(p packet) *udpFlow {
	u := &udpFlow{flow: l.admit(p), first: p}
	if u.flow == nil {
		return nil
	}
	u.first.body = slices.Clone(p.body[:udpHeader])
	err := errors.New("the node cannot resolve the name, and a proxy cannot carry UDP")
	if u.to.Addr.IsValid() {
		u.conn, err = net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(p.to))
	}
	if err != nil {
		l.release(u.flow)
		l.fail(p, u.flow, "failed", err)
		return nil
	}
	l.gateway.results.WithLabelValues("ok").Inc()
	context.AfterFunc(u.ctx, func() { _ = u.conn.Close() })
	var oldest *udpFlow
	l.mu.Lock()
	if len(l.datagrams) >= maxUDPFlows {
		for _, other := range l.datagrams {
			if oldest == nil || other.used.Before(oldest.used) {
				oldest = other
			}
		}
	}
	l.datagrams[p.endpoints] = u
	l.mu.Unlock()
	if oldest != nil {
		l.closeUDP(oldest)
	}
	l.work.Go(func() { l.relayReplies(u) })
	return u
}

// relayReplies runs until the flow is idle or cancelled.
func (l *Link) relayReplies(u *udpFlow) {
	defer l.closeUDP(u)
	for {
		err := l.gateway.receive(u.conn, func(payload []byte) {
			_ = u.conn.SetDeadline(time.Now().Add(udpIdle))
			l.meter(0, int64(len(payload)))
			l.send(u.first.datagram(payload))
		})
		if errors.Is(err, unix.ECONNREFUSED) {
			l.refuse(u.first)
		} else if err != nil {
			return
		}
	}
}

func (l *Link) closeUDP(u *udpFlow) {
	l.release(u.flow)
	_ = u.conn.Close()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.datagrams[u.first.endpoints] == u {
		delete(l.datagrams, u.first.endpoints)
	}
}
