package memnet

import (
	"bytes"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

const (
	// latency is how long data travels. Without it, a client that sends one request after
	// another would stop the fake clock.
	latency = time.Millisecond
	// window is how many unread bytes make a write block.
	window = 1 << 20
)

// pipe is one direction of a connection.
type pipe struct {
	mu             sync.Mutex
	changed        *sync.Cond
	segments       []segment
	unread         int
	reader, writer end
}

type segment struct {
	data    []byte
	arrives time.Time
}

// end is the state of a pipe's reader or writer.
type end struct {
	closed   bool
	deadline time.Time
}

func newPipe() *pipe {
	p := &pipe{}
	p.changed = sync.NewCond(&p.mu)
	return p
}

// change runs f and wakes the reader and the writer.
func (p *pipe) change(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
	p.changed.Broadcast()
}

// waitLocked waits for a change, or until the earliest of the times that are not zero.
func (p *pipe) waitLocked(times ...time.Time) {
	for _, t := range times {
		if !t.IsZero() {
			defer time.AfterFunc(time.Until(t), func() { p.change(func() {}) }).Stop()
		}
	}
	p.changed.Wait()
}

func (e end) err() error {
	switch {
	case e.closed:
		return net.ErrClosed
	case !e.deadline.IsZero() && !time.Now().Before(e.deadline):
		return os.ErrDeadlineExceeded
	}
	return nil
}

// conn is one end of a connection. Unlike net.Pipe it buffers, which TLS relies on.
type conn struct {
	in, out       *pipe
	local, remote net.Addr
}

// Read implements net.Conn.
func (c *conn) Read(b []byte) (int, error) {
	p := c.in
	p.mu.Lock()
	defer p.mu.Unlock()
	for {
		switch err := p.reader.err(); {
		case err != nil:
			return 0, err
		case len(p.segments) == 0 && p.writer.closed:
			return 0, io.EOF
		case len(p.segments) == 0:
			p.waitLocked(p.reader.deadline)
		case time.Now().Before(p.segments[0].arrives):
			p.waitLocked(p.reader.deadline, p.segments[0].arrives)
		default:
			first := &p.segments[0]
			n := copy(b, first.data)
			first.data = first.data[n:]
			if len(first.data) == 0 {
				p.segments = p.segments[1:]
			}
			p.unread -= n
			p.changed.Broadcast()
			return n, nil
		}
	}
}

// Write implements net.Conn.
func (c *conn) Write(b []byte) (int, error) {
	p := c.out
	p.mu.Lock()
	defer p.mu.Unlock()
	for {
		switch err := p.writer.err(); {
		case err != nil:
			return 0, err
		case p.reader.closed:
			return 0, syscall.EPIPE
		case p.unread >= window:
			p.waitLocked(p.writer.deadline)
		default:
			p.segments = append(p.segments, segment{bytes.Clone(b), time.Now().Add(latency)})
			p.unread += len(b)
			p.changed.Broadcast()
			return len(b), nil
		}
	}
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.in.change(func() { c.in.reader.closed = true })
	c.out.change(func() { c.out.writer.closed = true })
	return nil
}

// SetDeadline implements net.Conn.
func (c *conn) SetDeadline(t time.Time) error {
	_ = c.SetReadDeadline(t)
	return c.SetWriteDeadline(t)
}

// SetReadDeadline implements net.Conn.
func (c *conn) SetReadDeadline(t time.Time) error {
	c.in.change(func() { c.in.reader.deadline = t })
	return nil
}

// SetWriteDeadline implements net.Conn.
func (c *conn) SetWriteDeadline(t time.Time) error {
	c.out.change(func() { c.out.writer.deadline = t })
	return nil
}

// LocalAddr implements net.Conn.
func (c *conn) LocalAddr() net.Addr { return c.local }

// RemoteAddr implements net.Conn.
func (c *conn) RemoteAddr() net.Addr { return c.remote }
