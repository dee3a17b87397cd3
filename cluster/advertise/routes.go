package advertise

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// peersTried and connectTimeout limit how long unreachable peers delay a start.
const peersTried, connectTimeout = 5, 2 * time.Second

// connect returns both ends of a connection to host:port. For UDP, the kernel only looks up the
// route, and sends nothing.
func connect(ctx context.Context, protocol, address string) (source, target netip.Addr, _ error) {
	conn, err := (&net.Dialer{Timeout: connectTimeout}).DialContext(ctx, protocol, address)
	if err != nil {
		return source, target, err
	}
	defer conn.Close()
	type end interface{ AddrPort() netip.AddrPort }
	return conn.LocalAddr().(end).AddrPort().Addr().Unmap(), conn.RemoteAddr().(end).AddrPort().Addr().Unmap(), nil
}

// network is one of the machine's addresses, with its prefix length.
type network struct {
	netip.Prefix
	device net.Interface
}

type networks []network

// localNetworks skips an interface that it cannot read, since one can vanish at any time.
func localNetworks() (all networks) {
	devices, _ := net.Interfaces()
	for _, device := range devices {
		addresses, _ := device.Addrs()
		for _, address := range addresses {
			if prefix, err := netip.ParsePrefix(address.String()); err == nil {
				all = append(all, network{prefix, device})
			}
		}
	}
	return all
}

// has reports whether host is an address of this machine.
func (all networks) has(host string) bool {
	ip, _ := netip.ParseAddr(strings.Trim(host, "[]")) // a name matches nothing
	return slices.ContainsFunc(all, func(n network) bool { return n.Addr() == ip })
}

// contain reports whether ip is on a network that this machine is attached to.
func (all networks) contain(ip netip.Addr) bool {
	return slices.ContainsFunc(all, func(n network) bool { return n.Contains(ip) })
}

func (all networks) loopback() string {
	if all.has("127.0.0.1") {
		return "127.0.0.1"
	}
	return "::1"
}

// outward returns the source address of the default route. Without one, as at an offline site, it
// returns the first address of each interface that can lead to other machines.
func (all networks) outward(ctx context.Context) (found []netip.Addr) {
	// These addresses are reserved for documentation, so only a default route covers them.
	for _, anywhere := range []string{"192.0.2.1:9", "[2001:db8::1]:9"} {
		if source, _, err := connect(ctx, "udp", anywhere); err == nil && source.IsGlobalUnicast() {
			return []netip.Addr{source}
		}
	}
	seen := map[int]bool{}
	for _, n := range all {
		if n.Addr().IsGlobalUnicast() && leadsOut(n.device) && !seen[n.device.Index] {
			seen[n.device.Index] = true
			found = append(found, n.Addr())
		}
	}
	return found
}

// leadsOut rules out loopback, interfaces that are down, and the usual bridges of containers and
// virtual machines. One that it does not know makes the choice ambiguous.
func leadsOut(device net.Interface) bool {
	for _, prefix := range []string{"docker", "br-", "podman", "cni", "virbr", "lxcbr", "lxdbr", "incusbr"} {
		if strings.HasPrefix(device.Name, prefix) {
			return false
		}
	}
	return device.Flags&net.FlagUp != 0 && device.Flags&net.FlagLoopback == 0
}
