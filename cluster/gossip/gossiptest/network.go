// Package gossiptest is a network in memory for memberlist, with loss, delay and stalls.
package gossiptest

import (
	"context"
	"errors"
	"log"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
)

const (
	// packetHeaders is the header overhead of a UDP packet. segmentHeaders is that of a
	// TCP segment, including an amortized handshake.
	packetHeaders  = 28
	segmentHeaders = 40
	// inboxMax models a socket buffer. Packets beyond it are dropped.
	inboxMax = 4096
)

// Network carries packets and streams between members in one process. Loss and
// delay apply to packets; streams, being TCP, lose nothing.
type Network struct {
	// Loss is the packet loss rate, in thousandths.
	Loss atomic.Int64
	// delay is the packet latency.
	delay time.Duration

	mu    sync.Mutex
	rand  *rand.Rand // Decides which packets are lost.
	ports map[string]*Port
}

// NewNetwork returns a network whose packets take delay. The seed decides which are lost.
func NewNetwork(seed uint64, delay time.Duration) *Network {
	return &Network{delay: delay, rand: rand.New(rand.NewPCG(seed, 1)), ports: map[string]*Port{}}
}

func (n *Network) loses() bool {
	loss := n.Loss.Load()
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.rand.Int64N(1000) < loss
}

// Port returns the open port at an address, or nil.
func (n *Network) Port(address string) *Port {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.ports[address]
}

// Port is one member's end of the network.
type Port struct {
	net     *Network
	host    string
	number  int
	packets chan *memberlist.Packet // A socket's buffer.
	streams chan net.Conn
	done    chan struct{}
	once    sync.Once

	Sent     atomic.Int64 // Total bytes sent, including headers.
	Streamed atomic.Int64 // Bytes sent over streams.
	// Frozen is the time, in Unix nanoseconds, until which the member does not run.
	Frozen atomic.Int64
}

var _ memberlist.NodeAwareTransport = (*Port)(nil)

// Listen implements gossip.ListenFunc, except that it never picks a port.
func (n *Network) Listen(_ context.Context, host string, number int, _ *log.Logger) (memberlist.NodeAwareTransport, int, error) {
	p := &Port{
		net: n, host: host, number: number, done: make(chan struct{}),
		packets: make(chan *memberlist.Packet, inboxMax), streams: make(chan net.Conn),
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ports[p.String()] != nil {
		return nil, 0, errors.New("address in use")
	}
	n.ports[p.String()] = p
	return p, number, nil
}

// String implements net.Addr.
func (p *Port) String() string { return net.JoinHostPort(p.host, strconv.Itoa(p.number)) }

// Network implements net.Addr.
func (p *Port) Network() string { return "memory" }

// FinalAdvertiseAddr implements memberlist.NodeAwareTransport.
func (p *Port) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return net.ParseIP(p.host), p.number, nil
}

// thaw waits until the member runs again.
func (p *Port) thaw() {
	if wait := time.Until(time.Unix(0, p.Frozen.Load())); wait > 0 {
		select {
		case <-time.After(wait):
		case <-p.done:
		}
	}
}

// WriteTo implements memberlist.NodeAwareTransport.
func (p *Port) WriteTo(b []byte, address string) (time.Time, error) {
	p.thaw()
	now := time.Now()
	p.Sent.Add(int64(len(b)) + packetHeaders)
	to := p.net.Port(address)
	if to == nil || p.net.loses() {
		return now, nil
	}
	packet := &memberlist.Packet{Buf: append([]byte(nil), b...), From: p}
	wait := max(p.net.delay, time.Until(time.Unix(0, to.Frozen.Load())))
	if wait <= 0 {
		to.deliver(packet)
	} else {
		time.AfterFunc(wait, func() { to.deliver(packet) })
	}
	return now, nil
}

func (p *Port) deliver(packet *memberlist.Packet) {
	packet.Timestamp = time.Now()
	select {
	case p.packets <- packet:
	default: // the buffer is full
	}
}

// WriteToAddress implements memberlist.NodeAwareTransport.
func (p *Port) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	return p.WriteTo(b, a.Addr)
}

// PacketCh implements memberlist.NodeAwareTransport.
func (p *Port) PacketCh() <-chan *memberlist.Packet { return p.packets }

// StreamCh implements memberlist.NodeAwareTransport.
func (p *Port) StreamCh() <-chan net.Conn { return p.streams }

// DialTimeout implements memberlist.NodeAwareTransport.
func (p *Port) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	p.thaw()
	to := p.net.Port(address)
	if to == nil {
		return nil, errors.New("connection refused")
	}
	here, there := net.Pipe()
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case to.streams <- countingConn{there, to}:
		return countingConn{here, p}, nil
	case <-to.done:
	case <-p.done:
	case <-timer.C:
	}
	return nil, errors.Join(errors.New("no connection"), here.Close(), there.Close())
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (p *Port) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return p.DialTimeout(a.Addr, timeout)
}

// Shutdown implements memberlist.NodeAwareTransport.
func (p *Port) Shutdown() error {
	p.once.Do(func() {
		p.net.mu.Lock()
		delete(p.net.ports, p.String())
		p.net.mu.Unlock()
		close(p.done)
	})
	return nil
}

// countingConn counts the bytes written.
type countingConn struct {
	net.Conn
	port *Port
}

// Write implements net.Conn.
func (c countingConn) Write(b []byte) (int, error) {
	c.port.thaw()
	// A segment carries about 1,400 bytes.
	size := int64(len(b)) + segmentHeaders*int64(1+len(b)/1400)
	c.port.Sent.Add(size)
	c.port.Streamed.Add(size)
	return c.Conn.Write(b)
}

// RemoteAddr implements net.Conn.
func (c countingConn) RemoteAddr() net.Addr { return c.port }
