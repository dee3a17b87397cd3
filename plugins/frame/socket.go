//go:build !wasip1

package frame

import (
	"fmt"
	"net"
	"os"
	"sync"
	"syscall"
)

// maxFiles limits the received descriptors waiting for TakeFile. Only a faulty peer
// exceeds it.
const maxFiles = 64

// Socket is a Unix stream socket with descriptor passing and non-blocking writes. It
// supports one reader and one writer at a time. Only the reader may call TakeFile.
type Socket struct {
	*net.UnixConn
	raw syscall.RawConn

	// The callbacks and their arguments are fields so that a system call allocates nothing.
	readFn, writeFn func(fd uintptr) bool
	rp, wp          []byte
	rn, roob, wn    int
	rerr, werr      error
	oob             []byte
	mu              sync.Mutex // guards files and closed
	files           []*os.File
	closed          bool
}

// NewSocket takes ownership of c. If acceptFiles is set, received descriptors are
// marked close-on-exec and kept for TakeFile. Otherwise the kernel drops them.
func NewSocket(c *net.UnixConn, acceptFiles bool) (*Socket, error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return nil, fmt.Errorf("get socket descriptor: %w", err)
	}
	s := &Socket{UnixConn: c, raw: raw}
	s.readFn, s.writeFn = s.recv, s.send
	if acceptFiles {
		s.oob = make([]byte, syscall.CmsgSpace(4*4))
	}
	return s, nil
}

// Read reads bytes and, if enabled, receives descriptors.
func (s *Socket) Read(p []byte) (int, error) {
	if s.oob == nil || len(p) == 0 {
		return s.UnixConn.Read(p)
	}
	s.rp = p
	err := s.raw.Read(s.readFn)
	s.rp = nil
	switch {
	case err != nil:
		return 0, err
	case s.rerr != nil:
		return 0, fmt.Errorf("receive from socket: %w", s.rerr)
	}
	if s.roob > 0 {
		if err := s.keepFiles(s.oob[:s.roob]); err != nil {
			return 0, err
		}
	}
	if s.rn == 0 {
		return 0, errEOF
	}
	return s.rn, nil
}

// recv calls recvmsg once. It returns false to wait until the socket is readable.
func (s *Socket) recv(fd uintptr) bool {
	for {
		s.rn, s.roob, _, _, s.rerr = syscall.Recvmsg(int(fd), s.rp, s.oob, recvFlags)
		if s.rerr != syscall.EINTR { //nolint:errorlint // A bare errno from the system call.
			break
		}
	}
	return s.rerr != syscall.EAGAIN //nolint:errorlint // As above.
}

func (s *Socket) keepFiles(oob []byte) error {
	messages, err := syscall.ParseSocketControlMessage(oob)
	if err != nil {
		return fmt.Errorf("parse control message: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range messages {
		fds, err := syscall.ParseUnixRights(&messages[i])
		if err != nil {
			return fmt.Errorf("parse descriptors: %w", err)
		}
		for _, fd := range fds {
			f := os.NewFile(uintptr(fd), "bulk")
			if s.closed || len(s.files) == maxFiles {
				_ = f.Close()
				continue
			}
			s.files = append(s.files, f)
		}
	}
	return nil
}

// TakeFile returns the oldest received descriptor, or nil. A descriptor arrives no
// later than the first byte of its message.
func (s *Socket) TakeFile() *os.File {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.files) == 0 {
		return nil
	}
	f := s.files[0]
	s.files = s.files[1:]
	return f
}

// TryWrite writes without blocking. It may return n < len(p) with a nil error.
func (s *Socket) TryWrite(p []byte) (n int, err error) {
	s.wp = p
	s.wn = 0
	s.werr = nil
	err = s.raw.Write(s.writeFn)
	s.wp = nil
	if err == nil {
		err = s.werr
	}
	return s.wn, err
}

// send writes until the socket would block. It always returns true, so the poller never
// waits.
func (s *Socket) send(fd uintptr) bool {
	for s.wn < len(s.wp) {
		n, err := syscall.Write(int(fd), s.wp[s.wn:])
		switch {
		case n > 0:
			s.wn += n
		case err == syscall.EINTR: //nolint:errorlint // A bare errno from the system call.
		case err == syscall.EAGAIN: //nolint:errorlint // As above.
			return true
		default:
			s.werr = fmt.Errorf("write to socket: %w", err)
			return true
		}
	}
	return true
}

// writeFile writes p with a descriptor attached to its first byte. It may block.
func (s *Socket) writeFile(p []byte, f *os.File) (int, error) {
	n, _, err := s.WriteMsgUnix(p, syscall.UnixRights(int(f.Fd())), nil)
	return n, err
}

// Close closes the socket and any received descriptors that were not taken.
func (s *Socket) Close() error {
	s.mu.Lock()
	for _, f := range s.files {
		_ = f.Close()
	}
	s.files = nil
	s.closed = true
	s.mu.Unlock()
	return s.UnixConn.Close()
}

// SocketPair returns two connected stream sockets: a connection for this process and a file to be inherited
// or sent. Both are close-on-exec.
func SocketPair() (*net.UnixConn, *os.File, error) {
	fds, err := socketpair()
	if err != nil {
		return nil, nil, fmt.Errorf("create socket pair: %w", err)
	}
	other := os.NewFile(uintptr(fds[1]), "data-plane")
	c, err := FileConn(os.NewFile(uintptr(fds[0]), "data-plane"))
	if err != nil {
		_ = other.Close()
		return nil, nil, err
	}
	return c, other, nil
}

// FileConn converts a Unix socket file to a connection. It always closes f.
func FileConn(f *os.File) (*net.UnixConn, error) {
	c, err := net.FileConn(f)
	_ = f.Close()
	if err != nil {
		return nil, fmt.Errorf("open socket from descriptor: %w", err)
	}
	u, ok := c.(*net.UnixConn)
	if !ok {
		_ = c.Close()
		return nil, fmt.Errorf("open socket from descriptor: %T is not a Unix socket", c)
	}
	return u, nil
}
