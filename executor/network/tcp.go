//go:build linux

package network

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/internal/netpolicy"
)

const (
	dialTimeout = 30 * time.Second
	// handshakeTimeout expires only if the function gave up while the node was dialing.
	handshakeTimeout = 10 * time.Second
	// flushTimeout is how long one side has to read what the other sent before it failed.
	flushTimeout = 10 * time.Second
	// maxSplices bounds the node's pipes. A stalled splice keeps one, which takes two descriptors
	// and 1 MiB of the 64 MiB that the kernel allows an ordinary user's pipes.
	maxSplices = 16
	// copyBuffer is the size of the buffer that replaces a pipe.
	copyBuffer = 8 << 10
	// A machine is gone once it has been silent for maxSilent checks in a row, which takes 15 to 25 s.
	probeInterval, maxSilent = 5 * time.Second, 3
	// acceptBackoff is the pause after the daemon runs out of descriptors.
	acceptBackoff = 50 * time.Millisecond
	// maxUnsent bounds the kernel memory in a pipe and in a send queue, for a peer that has
	// stopped reading. A quarter of it costs a fifth of the throughput.
	maxUnsent = 1 << 20
)

// handleSYN starts to serve a connection that the function is opening.
func (l *Link) handleSYN(syn packet) {
	l.mu.Lock()
	_, retransmitted := l.handshakes[syn.endpoints]
	l.mu.Unlock()
	if retransmitted {
		return
	}
	f := l.admit(syn)
	if f == nil {
		return
	}
	syn.body = slices.Clone(syn.body)
	accepted := make(chan *net.TCPConn, 1)
	l.mu.Lock()
	l.handshakes[syn.endpoints] = accepted
	l.mu.Unlock()
	l.work.Go(func() {
		defer l.release(f)
		l.serveTCP(f, syn, accepted)
	})
}

func (l *Link) serveTCP(f *flow, syn packet, accepted chan *net.TCPConn) {
	if isNameServer(syn.to) {
		if inner := l.handshake(f.ctx, syn, accepted); inner != nil {
			l.serveQueries(inner)
		}
		return
	}
	if isSibling(f.to) {
		l.serveSibling(f, syn, accepted)
		return
	}
	if f.local {
		if inner := l.handshake(f.ctx, syn, accepted); inner != nil {
			l.serveLocal(f.ctx, inner)
		}
		return
	}
	outer, err := l.dial(f)
	if err != nil {
		l.abandon(syn.endpoints, accepted)
		l.fail(syn, f, "failed", err)
		return
	}
	defer outer.Close()
	closed := l.gateway.connected(l.owner.Load(), f.to)
	defer closed()
	l.gateway.results.WithLabelValues("ok").Inc()
	if inner := l.handshake(f.ctx, syn, accepted); inner != nil {
		defer inner.Close()
		l.relay(f, inner, outer)
	}
}

// serveLocal passes a connection to the node's own service once the client has spoken.
func (l *Link) serveLocal(ctx context.Context, conn *net.TCPConn) {
	const tlsHandshake = 0x16
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { reset(conn) })()
	raw, err := conn.SyscallConn()
	if n, _ := awaitBytes(conn); err != nil || n <= 0 {
		return
	}
	var first [1]byte
	_ = raw.Control(func(fd uintptr) { // the service notices a broken connection
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxUnsent)
		_, _, _ = unix.Recvfrom(int(fd), first[:], unix.MSG_PEEK)
	})
	l.owner.Load().Local.Serve(ctx, conn, first[0] == tlsHandshake)
}

func (l *Link) dial(f *flow) (*net.TCPConn, error) {
	ctx, cancel := context.WithTimeout(f.ctx, dialTimeout)
	defer cancel()
	proxy := l.gateway.cfg.Proxy
	conn, err := proxy.Dial(ctx, f.to)
	if err != nil && f.to.Addr == netip.IPv6Loopback() {
		// An instance's localhost has both addresses, even if the node's has only one.
		return proxy.Dial(ctx, netpolicy.Destination{Addr: netip.AddrFrom4([4]byte{127, 0, 0, 1}), Port: f.to.Port})
	}
	return conn, err
}

// handshake lets the function's connect succeed, and returns the node's end or nil. The
// connection is usually ready when send returns, so the waiting goroutines take turns at
// the listener. A goroutine for that alone would add a wake-up to every connect.
func (l *Link) handshake(ctx context.Context, syn packet, accepted chan *net.TCPConn) *net.TCPConn {
	l.send(syn)
	deadline := time.Now().Add(handshakeTimeout)
	for err := error(nil); err == nil; {
		select {
		case conn := <-accepted:
			return conn
		case l.accepting <- struct{}{}:
			if len(accepted) == 0 {
				err = l.accept(deadline)
			}
			<-l.accepting
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	l.abandon(syn.endpoints, accepted)
	return nil
}

// abandon stops waiting for a handshake.
func (l *Link) abandon(e endpoints, accepted chan *net.TCPConn) {
	l.mu.Lock()
	if l.handshakes[e] == accepted {
		delete(l.handshakes, e)
	}
	l.mu.Unlock()
	if len(accepted) > 0 {
		reset(<-accepted)
	}
}

// accept passes the next connection to the goroutine that waits for it.
func (l *Link) accept(deadline time.Time) error {
	_ = l.listener.SetDeadline(deadline) // fails only after Close
	conn, err := l.listener.AcceptTCP()
	if errors.Is(err, unix.EMFILE) || errors.Is(err, unix.ENFILE) {
		<-time.After(acceptBackoff) // sleeps only with a real network; the function is already connected, so keep trying
		return nil
	} else if err != nil {
		return err
	}
	address := func(a net.Addr) netip.AddrPort {
		tcp, _ := a.(*net.TCPAddr)
		return netip.AddrPortFrom(tcp.AddrPort().Addr().Unmap(), tcp.AddrPort().Port())
	}
	e := endpoints{address(conn.RemoteAddr()), address(conn.LocalAddr())}
	l.mu.Lock()
	accepted, expected := l.handshakes[e]
	if expected {
		delete(l.handshakes, e)
		accepted <- conn // its only send, so there is room
	}
	l.mu.Unlock()
	if !expected {
		reset(conn)
	}
	return nil
}

func reset(conns ...*net.TCPConn) {
	for _, conn := range conns {
		_ = conn.SetLinger(0)
		_ = conn.Close()
	}
}

// relay copies in both directions until both have ended.
func (l *Link) relay(f *flow, inner, outer *net.TCPConn) {
	defer watch(outer, f.cancel)()
	defer context.AfterFunc(f.ctx, func() {
		reset(inner)
		_ = outer.Close() // still delivers what an exiting instance has sent
	})()
	uploaded := make(chan struct{})
	l.work.Go(func() {
		l.gateway.pump(outer, inner, func(n int64) { l.meter(n, 0) })
		f.finished.Store(time.Now().UnixNano())
		close(uploaded)
		// The function may have closed its socket, not just its half. Keep-alive probes find
		// that out, even if the server never closes.
		awaitFailure(inner)
		_ = outer.Close()
	})
	l.gateway.pump(inner, outer, func(n int64) { l.meter(0, n) })
	<-uploaded
}

// watch calls lost if the machine at the other end stops responding, until stop is called. The function's own
// timeouts cannot tell, because the node answers for that machine. TCP_USER_TIMEOUT would also end
// a connection whose peer has only stopped reading.
func watch(conn *net.TCPConn, lost func()) (stop func()) {
	_ = conn.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: 2 * probeInterval, Interval: probeInterval, Count: maxSilent}) // or it is closed
	var mu sync.Mutex
	var timer *time.Timer
	var acked uint64
	silent := 0
	check := func() {
		mu.Lock()
		defer mu.Unlock()
		var info *unix.TCPInfo
		raw, err := conn.SyscallConn()
		if err != nil || timer == nil {
			return
		}
		closed := raw.Control(func(fd uintptr) { info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) })
		if closed != nil || err != nil {
			return
		}
		retransmits := info.Retransmits > 0 && info.Unacked > 0
		answered := info.Bytes_acked != acked || info.Last_ack_recv < uint32(probeInterval.Milliseconds())
		silent++
		if !retransmits || answered {
			silent = 0
			acked = info.Bytes_acked
		}
		if silent == maxSilent {
			lost()
		}
		timer.Reset(probeInterval)
	}
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(probeInterval, check)
	return func() {
		mu.Lock()
		defer mu.Unlock()
		timer.Stop()
		timer = nil
	}
}

// pump copies one direction, and passes on a half-close or a reset. It splices only bytes
// that have arrived, so an idle connection holds no pipe and the meter is always current.
func (g *Gateway) pump(dst, src *net.TCPConn, count func(int64)) {
	if raw, err := dst.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxUnsent) })
	}
	for {
		n, err := awaitBytes(src)
		switch {
		case err != nil:
			reset(dst, src)
			return
		case n == 0:
			_ = dst.CloseWrite()
			return
		}
		copied, err := g.copyBytes(dst, src, n)
		count(copied)
		if err != nil {
			_ = src.SetWriteDeadline(time.Now().Add(flushTimeout))
			return
		}
	}
}

// copyBytes copies up to n bytes that have arrived.
func (g *Gateway) copyBytes(dst, src *net.TCPConn, n int) (int64, error) {
	var small [1024]byte
	if n > len(small) {
		size := int64(min(n, maxUnsent))
		select {
		case g.splices <- struct{}{}:
			defer func() { <-g.splices }()
			return io.CopyN(dst, src, size)
		default: // the wrapper hides ReadFrom, which would splice
			return io.CopyBuffer(struct{ io.Writer }{dst}, io.LimitReader(src, size), make([]byte, copyBuffer))
		}
	}
	// A plain read is cheaper here. It also skips urgent data, at which splice would stop.
	n, err := src.Read(small[:])
	if err == nil {
		n, err = dst.Write(small[:n])
	}
	return int64(n), err
}

// awaitBytes waits until conn is readable and returns the number of bytes, or 0 at the end.
func awaitBytes(conn *net.TCPConn) (n int, err error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return 0, err
	}
	waitErr := raw.Read(func(fd uintptr) bool {
		if n, err = unix.IoctlGetInt(int(fd), unix.SIOCINQ); n == 0 {
			n, _, err = unix.Recvfrom(int(fd), make([]byte, 1), unix.MSG_PEEK)
		}
		return !errors.Is(err, unix.EAGAIN)
	})
	return n, cmp.Or(waitErr, err)
}

// awaitFailure waits until conn fails or is closed.
func awaitFailure(conn *net.TCPConn) {
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Read(func(fd uintptr) bool {
			code, err := unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_ERROR)
			return code != 0 || err != nil
		})
	}
}
