// Package loopback protects the servers that a runtime offers to its own program.
package loopback

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// envNoNamespaces is set by a sandbox that has no network namespaces.
const envNoNamespaces = "COVEY_SANDBOX"

// FromInstance reports whether an accepted loopback connection comes from this instance.
// On a shared network, a process of our session must hold the other end. The sandbox
// starts a session for each instance, and no outsider can join one.
//
// A secret in the URL is not enough: Lambda's runtime clients accept only a host and
// port, and other instances may be able to read a command line that contains the URL.
func FromInstance(c net.Conn) bool {
	if os.Getenv(envNoNamespaces) == "" {
		return true
	}
	from, to := c.RemoteAddr().(*net.TCPAddr), c.LocalAddr().(*net.TCPAddr)
	// A listing can skip a socket while others are being closed.
	for range 5 {
		inode := socketInode("tcp", procAddress(from.IP.To4(), from.Port), procAddress(to.IP.To4(), to.Port))
		if inode == "" { // Java, for one, reaches IPv4 addresses through IPv6 sockets.
			inode = socketInode("tcp6", procAddress(from.IP.To16(), from.Port), procAddress(to.IP.To16(), to.Port))
		}
		if inode != "" {
			return sessionHolds("socket:[" + inode + "]")
		}
	}
	return false
}

// procAddress formats an address as /proc/net/tcp does.
func procAddress(ip net.IP, port int) string {
	var b []byte
	for ; len(ip) > 0; ip = ip[4:] {
		b = fmt.Appendf(b, "%08X", binary.NativeEndian.Uint32(ip))
	}
	return fmt.Sprintf("%s:%04X", b, port)
}

// socketInode returns the inode of an open socket in a table of /proc/net, or "".
func socketInode(table, local, remote string) string {
	f, err := os.Open("/proc/self/net/" + table)
	if err != nil {
		return ""
	}
	defer f.Close()
	const inode = 6 // the column, counted from the end of the addresses
	addresses := " " + local + " " + remote + " "
	for lines := bufio.NewScanner(f); lines.Scan(); {
		_, rest, _ := strings.Cut(lines.Text(), addresses)
		if fields := strings.Fields(rest); len(fields) > inode && fields[inode] != "0" {
			return fields[inode]
		}
	}
	return ""
}

// sessionHolds reports whether a process of our session has the given file open.
func sessionHolds(file string) bool {
	ours, _ := unix.Getsid(0) // cannot fail
	entries, _ := os.ReadDir("/proc")
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		if session, err := unix.Getsid(pid); err != nil || session != ours {
			continue
		}
		open, _ := filepath.Glob("/proc/" + entry.Name() + "/fd/*")
		for _, path := range open {
			if target, _ := os.Readlink(path); target == file {
				return true
			}
		}
	}
	return false
}
