package peernet

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// tuneConn sets keep-alive, TCP_USER_TIMEOUT and TCP_NOTSENT_LOWAT. Errors are ignored, since they only
// delay detecting a dead link.
func tuneConn(c net.Conn) {
	if tcp, ok := c.(*net.TCPConn); ok {
		_ = tcp.SetKeepAliveConfig(keepAlive)
	}
	setUserTimeout(c, userTimeout)
	onSocket(c, func(fd int) { _ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, unsentBytes) })
}

func setUserTimeout(c net.Conn, timeout time.Duration) {
	onSocket(c, func(fd int) {
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(timeout.Milliseconds()))
	})
}

// useBBR switches a connection's congestion control, if the kernel has BBR and allows that.
func useBBR(c net.Conn) {
	onSocket(c, func(fd int) { _ = unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION, "bbr") })
}

// readSocket returns what the kernel knows about a connection, if it is one of TCP.
func readSocket(c net.Conn) (s socket, ok bool) {
	onSocket(c, func(fd int) {
		info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		if err != nil {
			return
		}
		ok = true
		s = socket{
			roundTrip: time.Duration(info.Rtt) * time.Microsecond, shortest: time.Duration(info.Min_rtt) * time.Microsecond,
			idle: time.Duration(info.Last_data_sent) * time.Millisecond, acked: info.Bytes_acked,
			heldByReader: time.Duration(info.Rwnd_limited) * time.Microsecond, backlog: info.Notsent_bytes > 0,
		}
	})
	return s, ok
}

// onSocket calls f with the descriptor of an open TCP connection.
func onSocket(c net.Conn, f func(fd int)) {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return
	}
	if raw, err := tcp.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { f(int(fd)) }) // it fails if the connection is closed
	}
}
