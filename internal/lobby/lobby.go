// Package lobby limits the connections whose peers have not authenticated yet.
//
// A full lobby never refuses a connection, because strangers could then keep members out by
// filling it. It closes the oldest connection of the address that has the most. A flood from a
// few addresses therefore displaces only itself. The caller bounds each connection's time and memory.
package lobby

import (
	"net"
	"net/netip"
	"slices"
	"sync"
)

// Lobby holds a fixed number of connections. It is safe for concurrent use.
type Lobby struct {
	size int

	mu      sync.Mutex
	seats   []*seat // oldest first
	sources map[netip.Addr]*source
}

type seat struct {
	conn net.Conn
	from *source
}

type source struct {
	addr  netip.Addr
	seats int
}

// New returns a lobby for size connections.
func New(size int) *Lobby { return &Lobby{size: size, sources: map[netip.Addr]*source{}} }

// Enter adds c, whose Close must not block. The caller must call leave, which reports whether c
// was still in the lobby. Afterwards the lobby does not close c.
func (l *Lobby) Enter(c net.Conn) (leave func() bool) {
	addr := Source(c)
	own := &seat{conn: c}
	l.mu.Lock()
	if l.sources[addr] == nil {
		l.sources[addr] = &source{addr: addr}
	}
	own.from = l.sources[addr]
	own.from.seats++
	l.seats = append(l.seats, own)
	var victim *seat
	if len(l.seats) > l.size {
		victim = slices.MaxFunc(l.seats, func(a, b *seat) int { return a.from.seats - b.from.seats }) // the first of several
		l.removeLocked(victim)
	}
	l.mu.Unlock()
	if victim != nil {
		_ = victim.conn.Close() // its owner's next read or write fails
	}
	return func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.removeLocked(own)
	}
}

func (l *Lobby) removeLocked(s *seat) bool {
	i := slices.Index(l.seats, s)
	if i < 0 {
		return false
	}
	l.seats = slices.Delete(l.seats, i, i+1)
	s.from.seats--
	if s.from.seats == 0 {
		delete(l.sources, s.from.addr)
	}
	return true
}

// Source returns the [Host] of a connection's peer.
func Source(c net.Conn) netip.Addr {
	a, _ := c.RemoteAddr().(*net.TCPAddr)
	return Host(a.AddrPort().Addr().Unmap())
}

// Host returns an IPv4 address, or the /64 of an IPv6 address, which one host often owns.
func Host(ip netip.Addr) netip.Addr {
	if ip.Is6() {
		return netip.PrefixFrom(ip, 64).Masked().Addr()
	}
	return ip
}
