package initproc

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
	"time"
)

// Spawner starts processes in the namespaces of process 1, as `docker exec` does. It is not safe for concurrent use.
type Spawner struct{ conn *net.UnixConn }

// NewSpawner takes over the socket, and has the spawner drop its privileges. Process 1 must have started.
// A runtime that needs no spawner closes the socket instead.
func NewSpawner(socket *os.File) (*Spawner, error) {
	conn, err := Conn(socket)
	if err == nil {
		_, err = conn.Write([]byte{0})
	}
	return &Spawner{conn}, err
}

// Start runs a program in a new session, with output as its stdout and stderr, and waits up to timeout until it
// has been executed. Unless pid is 0, the runtime has a new child to reap, even after an error.
func (s *Spawner) Start(p *Program, output *os.File, timeout time.Duration) (pid int, err error) {
	ends, err := SocketPair()
	if err != nil {
		return 0, err
	}
	defer ends[0].Close()
	var reply [ReportSize]byte // the spawner returns it, with the pid filled in
	_, _, err = s.conn.WriteMsgUnix(reply[:], syscall.UnixRights(int(ends[1].Fd()), int(output.Fd())), nil)
	_ = ends[1].Close()
	if err == nil {
		_, err = io.ReadFull(s.conn, reply[:])
	}
	pid = int(binary.LittleEndian.Uint32(reply[:]))
	errno := syscall.Errno(-int64(binary.LittleEndian.Uint64(reply[8:])))
	if err == nil && (errno != 0 || pid == 0) {
		err = cmp.Or(errno, syscall.EAGAIN)
	}
	if err != nil {
		return 0, fmt.Errorf("start a process beside the server: %w", err)
	}
	conn, err := Conn(ends[0])
	if err != nil {
		return pid, err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(timeout)) // it is open
	return pid, p.Start(conn)
}

// Close ends the spawner.
func (s *Spawner) Close() error { return s.conn.Close() }

// Conn turns a Unix socket into a connection, and closes the file.
func Conn(socket *os.File) (*net.UnixConn, error) {
	defer socket.Close()
	conn, err := net.FileConn(socket)
	unix, _ := conn.(*net.UnixConn)
	return unix, err
}

// SocketPair returns two connected stream sockets in blocking mode.
func SocketPair() ([2]*os.File, error) {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		return [2]*os.File{}, err
	}
	syscall.CloseOnExec(fds[0])
	syscall.CloseOnExec(fds[1])
	return [2]*os.File{os.NewFile(uintptr(fds[0]), "runtime"), os.NewFile(uintptr(fds[1]), "init")}, nil
}
