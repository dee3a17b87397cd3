package plugins

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// DialSocket is the name of the http runtime's Unix socket, in the instance's directory.
// For each byte that the node writes there, the runtime connects to the web server and
// returns the descriptor. An unprivileged node cannot enter the instance's network itself.
const DialSocket = "dial.sock"

const (
	// maxDials bounds the connections that are being opened to one server.
	maxDials = 64
	// maxIdle is below the keep-alive timeout of common servers, so the node closes first.
	maxIdle = 750 * time.Millisecond
	// A connection is replaced after both maxAge and minUses, so that requests follow a server to another port.
	maxAge, minUses = 5 * time.Second, 8
	// probation is how long one idle connection must stay open before the node believes
	// that the server supports keep-alive.
	probation = 50 * time.Millisecond
)

// webPool holds the connections to an instance's web server.
//
// If a server closes a connection just as a request arrives, the node cannot tell whether
// it read the request. A request that must not be sent twice therefore reuses a connection
// only if the server has kept one open before, and has never closed one without notice.
type webPool struct {
	runtime *net.UnixConn
	dials   chan struct{} // semaphore of maxDials

	keepsAlive, closesSilently atomic.Bool

	mu   sync.Mutex
	idle []*serverConn // guarded by mu; newest last
}

// get returns an idle connection or opens one by the deadline.
func (p *webPool) get(ctx context.Context, deadline time.Time, replayable bool) (*serverConn, error) {
	for s := p.pop(); s != nil; s = p.pop() {
		s.uses++
		worn := s.idleSince.Sub(s.opened) >= maxAge && s.uses >= minUses
		fresh := time.Since(s.idleSince) < s.maxIdle && !worn
		safe := replayable || !p.closesSilently.Load()
		if fresh && safe && p.usable(s, replayable) {
			return s, nil
		}
		s.close()
	}
	return p.dial(ctx, deadline)
}

func (p *webPool) pop() *serverConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) == 0 {
		return nil
	}
	s := p.idle[len(p.idle)-1]
	p.idle = p.idle[:len(p.idle)-1]
	s.expiry.Stop()
	return s
}

// usable reports whether the server has neither closed an idle connection nor written to it.
func (p *webPool) usable(s *serverConn, replayable bool) bool {
	var one [1]byte
	var err error
	peek := func(fd uintptr) bool {
		_, _, err = unix.Recvfrom(int(fd), one[:], unix.MSG_PEEK|unix.MSG_DONTWAIT)
		return !errors.Is(err, unix.EAGAIN)
	}
	if !replayable && !p.keepsAlive.Load() {
		_ = s.SetReadDeadline(s.idleSince.Add(probation))
		p.keepsAlive.Store(s.raw.Read(peek) != nil)
	}
	_ = s.raw.Control(func(fd uintptr) { peek(fd) })
	if errors.Is(err, unix.EAGAIN) {
		return true
	}
	p.closesSilently.Store(true)
	return false
}

// idleLimit returns how long a connection may be idle after a response: half of the server's timeout,
// if it states one. Each burst of requests would otherwise have to open its connections again.
func idleLimit(h http.Header) time.Duration {
	_, value, stated := strings.Cut(h.Get("Keep-Alive"), "timeout=")
	if !stated {
		return maxIdle
	}
	value, _, _ = strings.Cut(value, ",")
	seconds, _ := strconv.ParseUint(value, 10, 16) // 0 if it is malformed
	return min(max(time.Duration(seconds)*time.Second/2, maxIdle), maxAge)
}

// put keeps a connection for its maxIdle. The instance's concurrency bounds their number.
func (p *webPool) put(s *serverConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = append(p.idle, s)
	s.idleSince = time.Now()
	if s.expiry == nil {
		s.expiry = time.AfterFunc(s.maxIdle, func() { p.expire(s) })
		return
	}
	p.keepsAlive.Store(true)
	s.expiry.Reset(s.maxIdle)
}

func (p *webPool) expire(s *serverConn) {
	p.mu.Lock()
	i := slices.Index(p.idle, s)
	if i >= 0 {
		p.idle = slices.Delete(p.idle, i, i+1)
	}
	p.mu.Unlock()
	if i >= 0 {
		s.close()
	}
}

// dial asks the runtime for a new connection. The runtime exits if the server refuses it.
func (p *webPool) dial(ctx context.Context, deadline time.Time) (*serverConn, error) {
	ctx, cancel := context.WithDeadlineCause(ctx, deadline, os.ErrDeadlineExceeded)
	defer cancel()
	select {
	case p.dials <- struct{}{}:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	var s *serverConn
	done := make(chan error)
	go func() { // ends when the runtime replies or exits
		defer func() { <-p.dials }()
		var err error
		s, err = p.receive()
		select {
		case done <- err:
		case <-ctx.Done():
			if err == nil {
				s.close()
			}
		}
	}()
	select {
	case err := <-done:
		return s, err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func (p *webPool) receive() (*serverConn, error) {
	one := make([]byte, 1)
	oob := make([]byte, unix.CmsgLen(4)) // the kernel drops further descriptors
	if _, err := p.runtime.Write(one); err != nil {
		return nil, err
	}
	_, n, _, _, err := p.runtime.ReadMsgUnix(one, oob)
	if err != nil {
		return nil, err
	}
	var fds []int
	if messages, _ := unix.ParseSocketControlMessage(oob[:n]); len(messages) == 1 {
		fds, _ = unix.ParseUnixRights(&messages[0])
	}
	if len(fds) != 1 {
		return nil, errors.New("the runtime sent no descriptor")
	}
	file := os.NewFile(uintptr(fds[0]), "web server")
	defer file.Close()
	conn, err := net.FileConn(file)
	if err != nil {
		return nil, err
	}
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return nil, errors.Join(fmt.Errorf("the runtime sent a %T", conn), conn.Close())
	}
	raw, _ := tcp.SyscallConn() // fails only for a nil connection
	return &serverConn{TCPConn: tcp, raw: raw, opened: time.Now(), reader: bufio.NewReader(nil)}, nil
}

func (p *webPool) close() {
	_ = p.runtime.Close()
	for s := p.pop(); s != nil; s = p.pop() {
		s.close()
	}
}

// serverConn is a connection to a web server. The instance may keep a copy of its
// descriptor and make it blocking, so all I/O uses MSG_DONTWAIT.
type serverConn struct {
	*net.TCPConn
	raw       syscall.RawConn
	reader    *bufio.Reader
	opened    time.Time
	uses      int
	idleSince time.Time // zero for a new connection
	maxIdle   time.Duration
	expiry    *time.Timer
}

// read reads from the server. In the middle of a response it sends its ACK before it
// waits, or Nagle's algorithm would hold back the server's next write for 40 ms.
func (s *serverConn) read(p []byte, midResponse bool) (n int, err error) {
	if err := s.raw.Read(func(fd uintptr) bool {
		n, _, err = unix.Recvfrom(int(fd), p, unix.MSG_DONTWAIT)
		wait := errors.Is(err, unix.EAGAIN)
		if wait && midResponse {
			acknowledge(int(fd))
		}
		return !wait
	}); err != nil {
		return 0, err
	}
	if n == 0 && err == nil {
		err = io.EOF
	}
	return max(n, 0), err
}

func (s *serverConn) write(p []byte) (err error) {
	closed := s.raw.Write(func(fd uintptr) bool {
		for err = nil; len(p) > 0 && err == nil; {
			var n int
			n, err = unix.SendmsgN(int(fd), p, nil, nil, unix.MSG_DONTWAIT)
			p = p[n:]
		}
		return !errors.Is(err, unix.EAGAIN)
	})
	return errors.Join(closed, err)
}

func (s *serverConn) close() {
	_ = s.SetLinger(-1) // with SO_LINGER, the instance could make Close block
	_ = s.Close()
}
