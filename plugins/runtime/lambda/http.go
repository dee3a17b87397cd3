package lambda

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/covey-dev/covey/plugins/runtime/loopback"
)

const (
	// readSize fits the request headers and a small body.
	readSize = 16 << 10
	// Events smaller than joinBelow are copied into the same buffer as their headers.
	joinBelow = 64 << 10
	// drainTimeout bounds the wait for an exited program's connections to drain. That
	// takes microseconds unless a child of the program holds one open.
	drainTimeout = time.Second
)

// server is a minimal HTTP/1.1 server for the program. It parses requests with net/http
// but writes its own responses, so the goroutine with an event can respond to a poll
// directly. [http.Server] would have to wake the connection's goroutine.
type server struct {
	host     *host
	listener net.Listener

	mu    sync.Mutex
	conns map[*conn]struct{} // guarded by mu
	empty chan struct{}      // guarded by mu; if non-nil, closed when conns becomes empty
}

// newServer listens and serves for as long as the process lives.
func newServer(h *host) (*server, error) {
	listener, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("open runtime API: %w", err)
	}
	s := &server{host: h, listener: listener, conns: make(map[*conn]struct{})}
	// This goroutine runs until the process exits.
	go s.accept()
	return s, nil
}

func (s *server) address() string { return s.listener.Addr().String() }

func (s *server) accept() {
	for {
		nc, err := s.listener.Accept()
		if err != nil {
			// The error, such as running out of descriptors, may be temporary.
			time.Sleep(10 * time.Millisecond)
			continue
		}
		c := &conn{Conn: nc, server: s}
		s.mu.Lock()
		s.conns[c] = struct{}{}
		s.mu.Unlock()
		go c.serve()
	}
}

func (s *server) leave(c *conn) {
	_ = c.Close()
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
	if len(s.conns) == 0 && s.empty != nil {
		close(s.empty)
		s.empty = nil
	}
}

// awaitDrain waits until an exited program's connections have been read to EOF.
func (s *server) awaitDrain() {
	s.mu.Lock()
	empty := s.empty
	if empty == nil && len(s.conns) > 0 {
		empty = make(chan struct{})
		s.empty = empty
	}
	s.mu.Unlock()
	if empty == nil {
		return
	}
	select {
	case <-empty:
	case <-time.After(drainTimeout):
	}
}

// warmUp sends one request to page in the code that the program's first request needs.
func (s *server) warmUp() error {
	nc, err := net.Dial("tcp4", s.address())
	if err != nil {
		return fmt.Errorf("warm up runtime API: %w", err)
	}
	defer nc.Close()
	if _, err := io.WriteString(nc, "GET /"+apiVersion+"/ping HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"); err != nil {
		return fmt.Errorf("warm up runtime API: %w", err)
	}
	if _, err := io.ReadAll(nc); err != nil {
		return fmt.Errorf("warm up runtime API: %w", err)
	}
	return nil
}

// conn is a connection from the program.
type conn struct {
	net.Conn
	server  *server
	foreign bool // from outside the instance
	in      *bufio.Reader
	out     []byte // unsent responses, owned by the goroutine responding to the current request
}

// serve handles requests sequentially.
func (c *conn) serve() {
	defer c.server.leave(c)
	c.foreign = !loopback.FromInstance(c.Conn)
	c.in = bufio.NewReaderSize(c, readSize)
	for {
		r, err := http.ReadRequest(c.in)
		if err != nil {
			return // Usually EOF. A malformed request gets no response.
		}
		if strings.EqualFold(r.Header.Get("Expect"), "100-continue") {
			r.Body = &continueReader{ReadCloser: r.Body, conn: c}
		}
		if !c.server.host.route(c, r) {
			return
		}
		// Skip any unread body to reach the next request.
		if _, err := io.Copy(io.Discard, r.Body); err != nil || r.Close {
			return
		}
	}
}

// continueReader sends 100 Continue when the body is first read.
type continueReader struct {
	io.ReadCloser
	conn  *conn
	asked bool
}

func (e *continueReader) Read(p []byte) (int, error) {
	if !e.asked {
		e.asked = true
		if _, err := io.WriteString(e.conn, "HTTP/1.1 100 Continue\r\n\r\n"); err != nil {
			return 0, err
		}
	}
	return e.ReadCloser.Read(p)
}

// respond sends a small response and reports whether the connection is still usable.
func (c *conn) respond(status int, body string) bool {
	c.appendResponse(status, body)
	return c.flush() == nil
}

// acknowledge accepts a result whose body has been read. If the program has sent its next poll along, both
// responses go out together, which saves it a wake-up.
func (c *conn) acknowledge() bool {
	c.appendResponse(http.StatusAccepted, accepted)
	ahead, _ := c.in.Peek(c.in.Buffered()) // this reads nothing
	return bytes.HasPrefix(ahead, []byte("GET /"+apiVersion+"/runtime/invocation/next ")) || c.flush() == nil
}

func (c *conn) appendResponse(status int, body string) {
	const format = "HTTP/1.1 %d %s\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s"
	c.out = fmt.Appendf(c.out, format, status, http.StatusText(status), len(body), body)
}

func (c *conn) flush() error {
	_, err := c.Write(c.out)
	c.out = c.out[:0]
	return err
}

// sendEvent responds to a poll with a call.
func (c *conn) sendEvent(call *call, i *identity) error {
	payload := call.payload
	if len(payload) == 0 {
		payload = emptyEvent
	}
	c.out = append(c.out, "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\n"...)
	c.out = i.appendHeaders(c.out, call)
	c.out = fmt.Appendf(c.out, "Content-Length: %d\r\n\r\n", len(payload))
	if len(payload) < joinBelow {
		c.out = append(c.out, payload...)
		return c.flush()
	}
	buffers := net.Buffers{c.out, payload}
	_, err := buffers.WriteTo(c.Conn)
	c.out = c.out[:0]
	return err
}
