// Package netpolicy decides which destinations a function may reach. It defines what a
// public address is, parses the entries of a network list, and explains refusals. It does
// no I/O, so the replicated state and the nodes apply the same rules.
package netpolicy

import (
	"net/netip"
	"slices"
	"strings"
)

var (
	// reserved lists the networks (RFC 6890 and its successors) that are not public,
	// although netip takes them for global unicast addresses.
	reserved = prefixes("0.0.0.0/8", "100.64.0.0/10", "192.0.0.0/24", "192.0.2.0/24", "192.88.99.0/24", "198.18.0.0/15",
		"198.51.100.0/24", "203.0.113.0/24", "240.0.0.0/4", "2001:db8::/32", "3fff::/20",
		"2001::/23", "2002::/16") // tunnels to IPv4 addresses
	// internal lists the IPv4 networks that netip itself knows not to be public.
	internal = prefixes("10.0.0.0/8", "127.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "224.0.0.0/4")
	// global6 excludes the other ways to embed an IPv4 address, such as NAT64.
	global6 = netip.MustParsePrefix("2000::/3")
	// metadata lists where clouds hand out a machine's credentials.
	metadata = prefixes("169.254.0.0/16", "fe80::/10", "100.100.100.200/32", "168.63.129.16/32", "192.0.0.192/32",
		"fd00:ec2::/32", "fd20:ce::254/128", "fd00:c1::a9fe:a9fe/128", "fd00:a9fe:a9fe::1/128", "fd00:42::42/128")
)

func prefixes(texts ...string) (all []netip.Prefix) {
	for _, text := range texts {
		all = append(all, netip.MustParsePrefix(text))
	}
	return all
}

func within(networks []netip.Prefix, ip netip.Addr) bool {
	return slices.ContainsFunc(networks, func(p netip.Prefix) bool { return p.Contains(ip) })
}

// Public reports whether ip is on the internet, and not local, private, reserved or a
// cloud's metadata service.
func Public(ip netip.Addr) bool {
	ip = ip.Unmap().WithZone("")
	routed := ip.Is4() || global6.Contains(ip)
	ordinary := !within(reserved, ip) && !within(metadata, ip)
	global := ip.IsGlobalUnicast() && !ip.IsPrivate()
	return global && routed && ordinary
}

// publicRange reports whether every address of a network is public.
func publicRange(network netip.Prefix) bool {
	routed := network.Addr().Is4() || network.Bits() >= global6.Bits()
	return Public(network.Addr()) && routed && !slices.ContainsFunc(slices.Concat(internal, reserved, metadata), network.Overlaps)
}

// PublicName reports whether the public DNS could have the lower-case name. It is the only
// check possible for a name that a proxy resolves.
func PublicName(name string) bool { return ValidName(name) && !localName(name) }

// localName reports whether only the site's own name servers can answer for name.
func localName(name string) bool {
	dot := strings.LastIndexByte(name, '.')
	return dot < 0 || strings.HasSuffix(name, ".home.arpa") ||
		slices.Contains([]string{".internal", ".local", ".localhost", ".localdomain", ".lan"}, name[dot:])
}

// ValidName reports whether name is a lower-case host name. Its last label must not be a
// number, because resolvers take 0x7f.1 and 2130706433 for addresses.
func ValidName(name string) bool {
	var label string
	for label = range strings.SplitSeq(name, ".") {
		if label == "" || len(label) > 63 || strings.Trim(label, "abcdefghijklmnopqrstuvwxyz0123456789-_") != "" {
			return false
		}
	}
	return len(name) <= 253 && strings.Trim(label, "0123456789") != "" && !strings.HasPrefix(label, "0x")
}
