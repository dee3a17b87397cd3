//go:build !linux

package peernet

import (
	"net"
	"time"
)

// tuneConn sets keep-alive. TCP_USER_TIMEOUT is available only on Linux.
func tuneConn(c net.Conn) {
	if tcp, ok := c.(*net.TCPConn); ok {
		_ = tcp.SetKeepAliveConfig(keepAlive)
	}
}

func setUserTimeout(net.Conn, time.Duration) {}

func readSocket(net.Conn) (socket, bool) { return socket{}, false }

func useBBR(net.Conn) {}
