package command

import (
	"syscall"
)

// stayInside implements net.Dialer.Control for connections to the function's server. While
// nothing listens, the node would take them for connections to its own port. It leaves
// those with a TTL of 1 alone; see executor/network.
func stayInside(network, _ string, conn syscall.RawConn) error {
	level := syscall.IPPROTO_IP
	option := syscall.IP_TTL
	if network == "tcp6" {
		level = syscall.IPPROTO_IPV6
		option = syscall.IPV6_UNICAST_HOPS
	}
	return conn.Control(func(fd uintptr) { _ = syscall.SetsockoptInt(int(fd), level, option, 1) })
}
