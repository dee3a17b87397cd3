//go:build !linux

package peernet

import "net"

// tuneConn sets keep-alive. TCP_USER_TIMEOUT is available only on Linux.
func tuneConn(c net.Conn) {
	if tcp, ok := c.(*net.TCPConn); ok {
		_ = tcp.SetKeepAliveConfig(keepAlive)
	}
}
