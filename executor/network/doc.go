// Package network connects instances to the destinations that their policy allows.
//
// An instance's network namespace has no interface but loopback, so nothing can leave it
// except through the node. The node holds a few sockets in the namespace (namespace.go):
//
//  1. A route makes every address local. An nftables rule takes each TCP SYN and UDP
//     datagram that is not for the instance itself, and passes it to the node.
//  2. The node checks the destination and dials it. If either fails, it answers with a
//     reset, so connect fails as it would on a real network.
//  3. Otherwise the node sends the SYN again with a mark. Another rule steers it to the
//     node's listener, and the node splices the two connections (tcp.go).
//
// The node relays datagrams (udp.go) and answers DNS queries (dns.go), so it knows the
// names behind an address. The routes and rules are the same in every namespace. All that
// belongs to an instance is in its [Link], so a namespace can be reused.
//
// The host's interfaces, routes and firewall are never changed.
package network
