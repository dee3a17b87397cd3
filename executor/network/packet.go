//go:build linux

package network

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"
)

// Header sizes, and offsets within the headers.
const (
	header4, source4, destination4 = 20, 12, 16
	header6, source6, destination6 = 40, 8, 24
	tcpHeader, tcpFlags            = 20, 13
	ttl4, ttl6                     = 8, 7
	udpHeader                      = 8

	flagSYN, flagRST, flagACK = 0x02, 0x04, 0x10
)

// endpoints identifies a flow.
type endpoints struct{ from, to netip.AddrPort }

// packet is an IP packet.
type packet struct {
	endpoints
	protocol byte
	body     []byte // starts with the protocol's header
}

// parsePacket decodes a complete TCP or UDP packet. The result refers to b.
func parsePacket(b []byte) (p packet, ok bool) {
	var from, to netip.Addr
	switch {
	case len(b) >= header4 && b[0]>>4 == 4 && binary.BigEndian.Uint16(b[6:])&0x3fff == 0: // not a fragment
		from = netip.AddrFrom4([4]byte(b[source4:]))
		to = netip.AddrFrom4([4]byte(b[destination4:]))
		p.protocol = b[9]
		p.body = b[min(int(b[0]&0xf)*4, len(b)):]
	case len(b) >= header6 && b[0]>>4 == 6:
		from = netip.AddrFrom16([16]byte(b[source6:]))
		to = netip.AddrFrom16([16]byte(b[destination6:]))
		p.protocol = b[6]
		p.body = b[header6:]
	}
	tcp := p.protocol == unix.IPPROTO_TCP && len(p.body) >= tcpHeader
	udp := p.protocol == unix.IPPROTO_UDP && len(p.body) >= udpHeader && int(binary.BigEndian.Uint16(p.body[4:])) == len(p.body)
	if !tcp && !udp || to.Is4In6() {
		return p, false
	}
	p.from = netip.AddrPortFrom(from, binary.BigEndian.Uint16(p.body))
	p.to = netip.AddrPortFrom(to, binary.BigEndian.Uint16(p.body[2:]))
	return p, true
}

// reply returns a packet in the opposite direction, with only the ports filled in.
func (e endpoints) reply(protocol byte, size int) packet {
	p := packet{endpoints{e.to, e.from}, protocol, make([]byte, size)}
	binary.BigEndian.PutUint16(p.body, e.to.Port())
	binary.BigEndian.PutUint16(p.body[2:], e.from.Port())
	return p
}

// datagram returns a UDP reply.
func (e endpoints) datagram(payload []byte) packet {
	p := e.reply(unix.IPPROTO_UDP, udpHeader+len(payload))
	binary.BigEndian.PutUint16(p.body[4:], uint16(len(p.body)))
	copy(p.body[udpHeader:], payload)
	return p
}

// refusal returns what a closed port answers: a TCP reset, or ICMP's "port unreachable".
func (p packet) refusal() packet {
	if p.protocol == unix.IPPROTO_TCP {
		r := p.reply(unix.IPPROTO_TCP, tcpHeader)
		binary.BigEndian.PutUint32(r.body[8:], binary.BigEndian.Uint32(p.body[4:])+1)
		r.body[12] = tcpHeader / 4 << 4
		r.body[tcpFlags] = flagRST | flagACK
		return r
	}
	r := packet{endpoints{p.to, p.from}, unix.IPPROTO_ICMP, []byte{3, 3, 7: 0}}
	if p.to.Addr().Is6() {
		r.protocol = unix.IPPROTO_ICMPV6
		r.body = []byte{1, 4, 7: 0}
	}
	p.body = p.body[:udpHeader]
	r.body = append(r.body, p.encode()...)
	return r
}

// encode adds the IP header and the protocol's checksum, which loopback leaves unfinished.
// The kernel completes an IPv4 header.
func (p packet) encode() []byte {
	const hopLimit = 64
	addresses := append(p.from.Addr().AsSlice(), p.to.Addr().AsSlice()...)
	size := []byte{byte(len(p.body) >> 8), byte(len(p.body))}
	header := []byte{0x45, 8: hopLimit, p.protocol, 0, 0}
	if p.to.Addr().Is6() {
		header = []byte{0x60, 4: size[0], size[1], p.protocol, hopLimit}
	}
	b := slices.Concat(header, addresses, p.body)
	body := b[len(b)-len(p.body):]
	pseudoHeader := slices.Concat(addresses, size, []byte{0, p.protocol})
	field := body[2:4]
	switch p.protocol {
	case unix.IPPROTO_TCP:
		field = body[16:18]
	case unix.IPPROTO_UDP:
		field = body[6:8]
	case unix.IPPROTO_ICMP:
		pseudoHeader = nil
	}
	clear(field)
	binary.BigEndian.PutUint16(field, checksum(pseudoHeader, body))
	return b
}

// checksum implements RFC 1071. It never returns 0, which UDP reserves.
func checksum(parts ...[]byte) uint16 {
	var sum uint64
	for _, part := range parts {
		for i, b := range part {
			sum += uint64(b) << (8 * (1 - i%2))
		}
	}
	return ^uint16(sum % 0xffff)
}
