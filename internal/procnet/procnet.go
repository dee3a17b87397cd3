// Package procnet lists the TCP listeners of an instance, from the tables of proc_pid_net(5).
package procnet

import (
	"encoding/binary"
	"encoding/hex"
	"io"
	"net/netip"
	"os"
	"strconv"
	"strings"
)

const (
	// lowestPort excludes the node's own listeners in an instance's network.
	lowestPort = 80
	// maxTable is how much is read of a table, in bytes. The kernel lists listeners first.
	maxTable = 1 << 20
)

// Listeners returns those in the network namespace of a process, given its folder in /proc. It returns
// none if the process has exited. The kernel takes some milliseconds to list them.
func Listeners(process string) (all []netip.AddrPort) {
	for _, table := range []string{"/net/tcp", "/net/tcp6"} {
		f, err := os.Open(process + table)
		if err != nil {
			continue // IPv6 may be off
		}
		text, _ := io.ReadAll(io.LimitReader(f, maxTable))
		_ = f.Close()
		all = append(all, parseListeners(string(text))...)
	}
	return all
}

// parseListeners reads a table of sockets, whose addresses are words in the machine's byte order.
func parseListeners(table string) (all []netip.AddrPort) {
	for line := range strings.Lines(table) {
		const listening = "0A"
		if fields := strings.Fields(line); len(fields) > 3 && fields[3] == listening {
			host, digits, _ := strings.Cut(fields[1], ":")
			b, _ := hex.DecodeString(host)
			for i := 0; i+4 <= len(b); i += 4 {
				binary.NativeEndian.PutUint32(b[i:], binary.BigEndian.Uint32(b[i:]))
			}
			address, ok := netip.AddrFromSlice(b)
			if port, _ := strconv.ParseUint(digits, 16, 16); ok && port >= lowestPort {
				all = append(all, netip.AddrPortFrom(address.Unmap(), uint16(port)))
			}
		}
	}
	return all
}
