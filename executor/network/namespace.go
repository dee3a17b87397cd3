//go:build linux

package network

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/mdlayher/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// Package nl finds the byte order at its first use, without a lock, so two first uses would race.
var _ = nl.NativeEndian()

const (
	// An instance has these addresses besides loopback. Without them, getaddrinfo would
	// conclude that the machine is offline.
	ownAddress4 = "192.0.0.2"
	ownAddress6 = "fd63:6f76:6579::2"

	loopbackIndex = 1
	// listenPort is privileged, so the function cannot want it for itself.
	listenPort = 1
	// nodeMark marks the node's packets. Setting a mark takes a capability.
	nodeMark = 1
	logGroup = 1
	// packetQueue is how many bytes of packets may wait for the node. The rest are dropped.
	packetQueue = 1 << 20
)

// From linux/netfilter/nfnetlink_log.h.
const (
	logConfigMessage = unix.NFNL_SUBSYS_ULOG<<8 | 1
	logConfigCommand = 1
	logCommandBind   = 1
	logPayload       = 9
)

// Indexes into the result of Sockets.
const (
	routeSocket = iota
	filterSocket
	diagSocket
	listenSocket
	rawSockets // IPv4, then IPv6 if the kernel has it
)

// Socket holds the arguments of socket(2).
type Socket struct{ Domain, Type, Protocol int }

// Sockets lists the sockets that Connect needs. A daemon that is not root cannot enter an
// instance's namespace, but it can use sockets that were created there.
func (g *Gateway) Sockets() []Socket {
	sockets := []Socket{
		routeSocket:  {unix.AF_NETLINK, unix.SOCK_RAW, unix.NETLINK_ROUTE},
		filterSocket: {unix.AF_NETLINK, unix.SOCK_RAW | unix.SOCK_NONBLOCK, unix.NETLINK_NETFILTER},
		diagSocket:   {unix.AF_NETLINK, unix.SOCK_RAW, unix.NETLINK_SOCK_DIAG},
		listenSocket: {unix.AF_INET, unix.SOCK_STREAM, 0},
		rawSockets:   {unix.AF_INET, unix.SOCK_RAW, unix.IPPROTO_RAW},
	}
	if g.ipv6 {
		sockets[listenSocket].Domain = unix.AF_INET6
		sockets = append(sockets, Socket{unix.AF_INET6, unix.SOCK_RAW, unix.IPPROTO_RAW})
	}
	return sockets
}

// configure prepares a namespace and the sockets in it.
func (g *Gateway) configure(fds []int) error {
	filter := fds[filterSocket]
	if err := request(filter, g.setup.subscribe); err != nil {
		return fmt.Errorf("subscribe to packets (kernel module nfnetlink_log): %w", err)
	}
	switch err := request(fds[routeSocket], g.setup.routes4); {
	case errors.Is(err, unix.EEXIST): // a reused namespace
	case err != nil:
		return fmt.Errorf("add routes: %w", err)
	default:
		_ = request(fds[routeSocket], g.setup.routes6) // IPv6 may be turned off
		if err := request(filter, g.setup.rules); err != nil {
			return fmt.Errorf("add rules (kernel modules nf_tables, nft_log, nft_socket and nft_tproxy): %w", err)
		}
	}
	if err := g.configureSockets(fds); err != nil {
		return fmt.Errorf("configure sockets: %w", err)
	}
	return nil
}

func (g *Gateway) configureSockets(fds []int) error {
	filter := fds[filterSocket]
	listener := fds[listenSocket]
	if unix.SetsockoptInt(filter, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, packetQueue) != nil {
		_ = unix.SetsockoptInt(filter, unix.SOL_SOCKET, unix.SO_RCVBUF, packetQueue) // capped by the kernel
	}
	var address unix.Sockaddr = &unix.SockaddrInet4{Port: listenPort}
	if g.ipv6 {
		address = &unix.SockaddrInet6{Port: listenPort}
	}
	if err := unix.SetsockoptInt(filter, unix.SOL_NETLINK, unix.NETLINK_NO_ENOBUFS, 1); err != nil {
		return err
	}
	if err := unix.SetsockoptInt(listener, unix.SOL_IP, unix.IP_TRANSPARENT, 1); err != nil {
		return err
	}
	// An accepted socket occupies its destination's port, which the function may want too.
	if err := unix.SetsockoptInt(listener, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1); err != nil {
		return err
	}
	if err := unix.Bind(listener, address); err != nil {
		return err
	}
	if err := unix.Listen(listener, 2*MaxFlows); err != nil {
		return err
	}
	for _, raw := range fds[rawSockets:] {
		if err := unix.SetsockoptInt(raw, unix.SOL_SOCKET, unix.SO_MARK, nodeMark); err != nil {
			return err
		}
	}
	return nil
}

// request sends netlink messages and returns the first error. The kernel handles them
// during the write, and replies only to those that fail.
func request(fd int, messages []byte) error {
	if _, err := unix.Write(fd, messages); err != nil {
		return err
	}
	var reply [unix.SizeofNlMsghdr + 4]byte
	switch _, _, err := unix.Recvfrom(fd, reply[:], unix.MSG_DONTWAIT); {
	case errors.Is(err, unix.EAGAIN):
		return nil
	case err != nil:
		return err
	}
	return unix.Errno(-int32(binary.NativeEndian.Uint32(reply[unix.SizeofNlMsghdr:])))
}

// setup holds the netlink messages that configure a namespace. The libraries only encode
// them, because they cannot use a socket that another process opened.
type setup struct{ subscribe, routes4, routes6, rules []byte }

func encodeSetup() (setup, error) {
	subscribe := nl.NewNetlinkRequest(logConfigMessage, 0)
	subscribe.AddData(&nl.Nfgenmsg{ResId: nl.Swap16(logGroup)})
	subscribe.AddData(nl.NewRtAttr(logConfigCommand, []byte{logCommandBind}))
	s := setup{subscribe: subscribe.Serialize(), routes4: encodeRoutes(unix.AF_INET, ownAddress4), routes6: encodeRoutes(unix.AF_INET6, ownAddress6)}

	c := &nftables.Conn{TestDial: func(batch []netlink.Message) ([]netlink.Message, error) {
		for _, m := range batch {
			m.Header.Flags &^= netlink.Acknowledge | netlink.Echo
			encoded, err := m.MarshalBinary()
			if err != nil {
				return nil, err
			}
			s.rules = append(s.rules, encoded...)
		}
		return nil, nil
	}}
	table := c.AddTable(&nftables.Table{Family: nftables.TableFamilyINet, Name: "covey"})
	chain := c.AddChain(&nftables.Chain{
		Name: "outbound", Table: table, Type: nftables.ChainTypeFilter,
		Hooknum: nftables.ChainHookPrerouting, Priority: nftables.ChainPriorityMangle,
	})
	for _, rule := range rules() {
		c.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: rule})
	}
	err := c.Flush()
	return s, err
}

// encodeRoutes encodes "ip address add OWN dev lo" and "ip route add local default dev lo
// src OWN".
func encodeRoutes(family int, own string) []byte {
	ip := netip.MustParseAddr(own)
	header := nl.NewIfAddrmsg(family)
	header.Index = loopbackIndex
	header.Prefixlen = uint8(ip.BitLen())
	header.Flags = unix.IFA_F_NODAD
	address := nl.NewNetlinkRequest(unix.RTM_NEWADDR, unix.NLM_F_CREATE|unix.NLM_F_EXCL)
	address.AddData(header)
	address.AddData(nl.NewRtAttr(unix.IFA_LOCAL, ip.AsSlice()))

	local := nl.NewRtMsg()
	local.Family = uint8(family)
	local.Table = unix.RT_TABLE_LOCAL
	local.Type = unix.RTN_LOCAL
	local.Scope = unix.RT_SCOPE_HOST
	route := nl.NewNetlinkRequest(unix.RTM_NEWROUTE, unix.NLM_F_CREATE|unix.NLM_F_EXCL)
	route.AddData(local)
	route.AddData(nl.NewRtAttr(unix.RTA_OIF, nl.Uint32Attr(loopbackIndex)))
	route.AddData(nl.NewRtAttr(unix.RTA_PREFSRC, ip.AsSlice()))
	return append(address.Serialize(), route.Serialize()...)
}

// rules returns the namespace's only chain. It needs no connection tracking, so the kernel
// remembers nothing about an instance.
func rules() [][]expr.Any {
	equal := func(load expr.Any, value ...byte) []expr.Any {
		return []expr.Any{load, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: value}}
	}
	meta := func(key expr.MetaKey, value ...byte) []expr.Any {
		return equal(&expr.Meta{Key: key, Register: 1}, value...)
	}
	// header matches the leading bytes of an address in the IP header.
	header := func(family byte, offset uint32, address string, bytes uint32) []expr.Any {
		load := &expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: bytes}
		return append(meta(expr.MetaKeyNFPROTO, family), equal(load, netip.MustParseAddr(address).AsSlice()[:bytes]...)...)
	}
	tcp := meta(expr.MetaKeyL4PROTO, unix.IPPROTO_TCP)
	fromNode := meta(expr.MetaKeyMARK, nl.Uint32Attr(nodeMark)...)
	notSYN := []expr.Any{
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: tcpFlags, Len: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 1, Mask: []byte{flagSYN | flagACK}, Xor: []byte{0}},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: []byte{flagSYN}},
	}
	// A runtime sets a TTL of 1 on its connections to the function's server, which must stay
	// inside the instance even while nothing listens.
	lastHop := func(offset uint32) []expr.Any {
		return equal(&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: 1}, 1)
	}
	loopback4 := header(unix.NFPROTO_IPV4, destination4, "127.0.0.0", 1)
	loopback6 := header(unix.NFPROTO_IPV6, destination6, "::1", 16)
	ownServer := equal(&expr.Socket{Key: expr.SocketKeyTransparent, Register: 1}, 0)
	accept := []expr.Any{&expr.Verdict{Kind: expr.VerdictAccept}}
	toListener := []expr.Any{&expr.Immediate{Register: 1, Data: []byte{0, listenPort}}, &expr.TProxy{RegPort: 1}}
	toNode := []expr.Any{
		&expr.Log{Key: 1<<unix.NFTA_LOG_GROUP | 1<<unix.NFTA_LOG_QTHRESHOLD, Group: logGroup, QThreshold: 1},
		&expr.Verdict{Kind: expr.VerdictDrop},
	}
	return [][]expr.Any{
		slices.Concat(tcp, notSYN, accept),
		slices.Concat(fromNode, tcp, toListener, accept),
		slices.Concat(fromNode, accept),
		slices.Concat(loopback4, ownServer, accept),
		slices.Concat(loopback6, ownServer, accept),
		slices.Concat(header(unix.NFPROTO_IPV4, destination4, ownAddress4, 4), accept),
		slices.Concat(header(unix.NFPROTO_IPV6, destination6, ownAddress6, 16), accept),
		slices.Concat(loopback4, lastHop(ttl4), accept),
		slices.Concat(loopback6, lastHop(ttl6), accept),
		toNode,
	}
}
