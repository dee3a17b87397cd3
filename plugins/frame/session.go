//go:build !wasip1

package frame

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// Defaults for SessionConfig.
const (
	DefaultMaxBody     = 6<<20 + 64<<10
	DefaultWindow      = 1 << 20
	DefaultMaxIncoming = 1024
)

// SessionConfig configures a Session. The zero value is valid.
type SessionConfig struct {
	// Handler serves the peer's calls concurrently, on reused goroutines. If nil, calls
	// are refused. The Incoming, its head and its body are invalid after Handler
	// returns.
	Handler func(*Incoming)
	// Control receives HELLO, SETUP, READY, DRAIN, PING, PONG, EXIT and ERROR with id 0. It
	// runs on the reading goroutine and must not block or retain payload. An error
	// closes the session. If nil, these frames are ignored.
	Control func(h Header, payload []byte) error
	// Hold queues incoming calls until [Session.Admit].
	Hold bool
	// Direct sends large bodies without copying. The caller then blocks until the peer
	// has read them, regardless of its context.
	Direct bool
	// Bulk marks a connection that carries one call at a time. It implies Direct.
	// Cancelling a call while its body is being sent closes the session.
	Bulk bool
	// MaxIncoming limits concurrent incoming calls; more are refused as busy. The
	// default is 1024.
	MaxIncoming int
	// MaxBody limits non-streamed bodies in both directions. The default is 6 MiB + 64
	// KiB.
	MaxBody int
	// Window is the maximum unread data buffered per incoming stream. The default is 1
	// MiB. Values below 64 KiB make streams slow.
	Window int
	// Pool supplies buffers and may be shared. If nil, the session creates its own.
	Pool *Pool
	// Reserve, if set, accounts for each incoming call until its handler returns, and for
	// each chunked reply until it is complete. An error refuses the call or drops the reply.
	Reserve ReserveFunc
}

// Session runs calls in both directions on one connection. It is safe for concurrent
// use.
type Session struct {
	cfg        SessionConfig
	conn       net.Conn
	r          *Reader
	w          *Writer
	peerWindow atomic.Int64
	inFlight   atomic.Int64
	serving    atomic.Int64   // handlers running
	handlers   sync.WaitGroup // handler goroutines, busy or idle
	idle       atomic.Int64   // idle handler goroutines
	work       chan *Incoming // unbuffered, so that no call is stranded in it
	done       chan struct{}

	unreadRefusals int // used only by the reader

	mu        sync.Mutex
	calls     map[uint64]*call         // outgoing calls awaiting a reply
	abandoned map[uint64]chan struct{} // cancelled outgoing calls that the peer has not finished
	served    map[uint64]*Incoming     // incoming calls in flight
	held      []*Incoming              // complete calls waiting for Admit
	reserved  map[any]func()           // see reserveLocked
	holding   bool
	draining  bool
	lastID    uint64
	err       error // why the session closed; set once, before done is closed
	writeErr  error // the first write error
}

// lingerTimeout bounds how long a session keeps reading after a write error.
const lingerTimeout = time.Second

// NewSession takes ownership of conn. Call [Session.Run] to start reading.
func NewSession(conn net.Conn, cfg SessionConfig) *Session {
	if cfg.MaxIncoming == 0 {
		cfg.MaxIncoming = DefaultMaxIncoming
	}
	if cfg.MaxBody == 0 {
		cfg.MaxBody = DefaultMaxBody
	}
	if cfg.Window == 0 {
		cfg.Window = DefaultWindow
	}
	if cfg.Pool == nil {
		cfg.Pool = new(Pool)
	}
	s := &Session{
		cfg:       cfg,
		conn:      conn,
		r:         NewReader(conn, cfg.Pool),
		w:         NewWriter(conn, cfg.Pool, cfg.Direct || cfg.Bulk),
		work:      make(chan *Incoming),
		done:      make(chan struct{}),
		calls:     make(map[uint64]*call),
		abandoned: make(map[uint64]chan struct{}),
		served:    make(map[uint64]*Incoming),
		holding:   cfg.Hold,
		reserved:  make(map[any]func()),
	}
	s.peerWindow.Store(DefaultWindow)
	s.w.failed = s.linger
	s.w.busy = func() bool { return s.inFlight.Load() > 1 || s.serving.Load() > 1 }
	return s
}

// Run reads until the session closes, then waits for all handlers. It returns the
// cause, or nil after [Session.Close].
func (s *Session) Run() error {
	err := s.read()
	s.mu.Lock()
	if s.writeErr != nil && errors.Is(err, os.ErrDeadlineExceeded) {
		err = s.writeErr
	}
	s.mu.Unlock()
	if errors.Is(err, io.EOF) {
		err = fmt.Errorf("%w by the peer", ErrClosed)
	}
	s.fail(err)
	s.handlers.Wait()
	s.w.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, release := range s.reserved {
		release()
	}
	clear(s.reserved)
	if s.err == errClosedHere { //nolint:errorlint // Close sets this exact value.
		return nil
	}
	return s.err
}

// errClosedHere marks a session that was closed locally.
var errClosedHere = fmt.Errorf("%w locally", ErrClosed)

// Close closes the connection and fails all calls. Unlike [Session.Run], it does not
// wait for handlers. It is idempotent.
func (s *Session) Close() error {
	s.fail(errClosedHere)
	return nil
}

// Err returns the reason that the session closed, or nil while it is open.
func (s *Session) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// Done is closed when the session has failed or was closed.
func (s *Session) Done() <-chan struct{} { return s.done }

// InFlight returns the number of outgoing calls awaiting a reply.
func (s *Session) InFlight() int { return int(s.inFlight.Load()) }

// Serving returns the number of incoming calls in flight.
func (s *Session) Serving() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.served)
}

// Send writes a control frame: HELLO, SETUP, READY, DRAIN, PING, PONG or ERROR. It
// returns an error only if the frame was not fully written, even if the peer
// disconnects right afterwards.
func (s *Session) Send(t Type, head Appender, body []byte) error {
	if end, err := s.w.Message(Header{Type: t}, head, body); err != nil && !s.w.Sent(end) {
		return fmt.Errorf("send %s: %w", t, err)
	}
	return nil
}

// Flush waits until all buffered frames have been written or a write fails.
func (s *Session) Flush() { s.w.Sent(0) }

// SendBulkConn sends the socket f to the peer and closes the local copy. The session
// must use a [Socket].
func (s *Session) SendBulkConn(f *os.File) error {
	if err := s.w.File(Header{Type: Hello, Flags: FlagBulk}, f); err != nil {
		return fmt.Errorf("send bulk connection: %w", err)
	}
	return nil
}

// SetPeerWindow sets the initial stream credit from the peer's HELLO.
func (s *Session) SetPeerWindow(n int) { s.peerWindow.Store(int64(n)) }

// Admit starts the held calls and stops holding new ones.
func (s *Session) Admit() {
	s.mu.Lock()
	held := s.held
	s.held = nil
	s.holding = false
	s.mu.Unlock()
	for _, in := range held {
		s.start(in)
	}
}

// Drain refuses new incoming calls. Running calls continue.
func (s *Session) Drain() {
	s.mu.Lock()
	s.draining = true
	s.mu.Unlock()
}

// linger handles a write error. The peer may already have sent replies, or the READY
// that determines whether calls could have started, so the reader gets a little longer
// before it closes the session.
func (s *Session) linger(err error) {
	s.mu.Lock()
	s.writeErr = err
	s.mu.Unlock()
	_ = s.conn.SetReadDeadline(time.Now().Add(lingerTimeout))
}

// fail closes the connection, which unblocks the reader and flusher, and fails every
// call. Only its first call has any effect.
func (s *Session) fail(err error) {
	s.mu.Lock()
	if s.err != nil {
		s.mu.Unlock()
		return
	}
	if !errors.Is(err, ErrClosed) {
		err = fmt.Errorf("%w: %w", ErrClosed, err)
	}
	s.err = err
	calls := s.calls
	served := s.served
	s.calls = nil
	s.served = nil
	s.held = nil
	for id := range s.abandoned {
		s.settleLocked(id)
	}
	close(s.done)
	s.mu.Unlock()
	s.w.Fail(err)
	_ = s.conn.Close()
	for _, c := range calls {
		c.fail(err)
	}
	for _, in := range served {
		in.cancel(err)
	}
}

// read dispatches frames until an error occurs.
func (s *Session) read() error {
	for {
		h, err := s.r.Header()
		if err != nil {
			return err
		}
		switch {
		case h.Type.opensCall():
			err = s.readCall(h)
		case h.ID != 0 && h.Type.endsCall():
			err = s.readReply(h)
		case h.Type == Chunk && h.Flags&FlagReply != 0:
			err = s.readReplyChunk(h)
		case h.Type == Chunk:
			err = s.readCallChunk(h)
		case h.Type == Credit:
			err = s.readCredit(h)
		case h.Type == Cancel && h.Flags&FlagNotice != 0:
			s.disconnectServed(h.ID)
		case h.Type == Cancel:
			s.cancelServed(h.ID)
		default:
			err = s.readControl(h)
		}
		if err != nil {
			return err
		}
	}
}

func (s *Session) readControl(h Header) error {
	buf := s.cfg.Pool.Get(int(h.Length))
	defer buf.Release()
	if err := s.r.Payload(buf.Bytes()); err != nil {
		return err
	}
	if s.cfg.Control == nil {
		return nil
	}
	return s.cfg.Control(h, buf.Bytes())
}

// readSize reads the length of a chunked body, which follows the head.
func (s *Session) readSize(h Header) (uint64, error) {
	var b [8]byte
	if int(h.Length)-int(h.Head) != len(b) {
		return 0, fmt.Errorf("%w: %s in chunks without a length", ErrProtocol, h.Type)
	}
	if err := s.r.Payload(b[:]); err != nil {
		return 0, err
	}
	n := binary.LittleEndian.Uint64(b[:])
	if n == 0 || n > 1<<62 {
		return 0, fmt.Errorf("%w: body of %d bytes in chunks", ErrProtocol, n)
	}
	return n, nil
}

// assembly is a chunked body being reassembled. The reading goroutine owns it until it
// is complete.
type assembly struct {
	buf    *Buffer
	filled int
}

// readChunk appends a chunk to a and reports whether the body is complete.
func (s *Session) readChunk(a *assembly, h Header) (bool, error) {
	free := len(a.buf.Bytes()) - a.filled
	if h.Head != 0 || h.Length == 0 || int(h.Length) > free {
		return false, fmt.Errorf("%w: chunk of %d bytes with %d remaining", ErrProtocol, h.Length, free)
	}
	if err := s.r.Payload(a.buf.Bytes()[a.filled:][:h.Length]); err != nil {
		return false, err
	}
	a.filled += int(h.Length)
	complete := a.filled == len(a.buf.Bytes())
	if complete != (h.Flags&FlagEnd != 0) {
		return false, fmt.Errorf("%w: body ends at %d of %d bytes", ErrProtocol, a.filled, len(a.buf.Bytes()))
	}
	return complete, nil
}
