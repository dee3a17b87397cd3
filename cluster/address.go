package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/covey-dev/covey/cluster/gossip"
	"github.com/covey-dev/covey/cluster/peernet"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
)

// Advertised returns the address to advertise for a listener bound to bound.
func (e Endpoint) Advertised(bound net.Addr) (string, error) {
	host, port, err := net.SplitHostPort(bound.String())
	if err != nil {
		return "", fmt.Errorf("advertise %s: %w", bound, err)
	}
	wantHost, wantPort, err := e.splitAdvertise()
	if err != nil {
		return "", err
	}
	if wantPort != "" && wantPort != "0" {
		port = wantPort
	}
	if wantHost != "" {
		host = wantHost
	} else if ip := net.ParseIP(host); ip == nil || ip.IsUnspecified() {
		return "", fmt.Errorf("advertise %s: it names no host, and Advertise is empty", bound)
	}
	return net.JoinHostPort(host, port), nil
}

// advertisedUnbound is like Advertised for a port that is not bound yet. An unspecified
// port stays 0.
func (e Endpoint) advertisedUnbound() (string, error) {
	addr, err := net.ResolveTCPAddr("tcp", e.Bind)
	if err != nil {
		return "", fmt.Errorf("bind %s: %w", e.Bind, err)
	}
	return e.Advertised(addr)
}

// splitAdvertise splits Advertise into a host and an optional port.
func (e Endpoint) splitAdvertise() (host, port string, err error) {
	if e.Advertise == "" {
		return "", "", nil
	}
	if ip := net.ParseIP(strings.Trim(e.Advertise, "[]")); ip != nil {
		return ip.String(), "", nil
	}
	host, port, err = net.SplitHostPort(e.Advertise)
	if addrErr, ok := errors.AsType[*net.AddrError](err); ok && addrErr.Err == "missing port in address" {
		return e.Advertise, "", nil
	}
	if err != nil {
		return "", "", fmt.Errorf("advertise %s: %w", e.Advertise, err)
	}
	return host, port, nil
}

// WithPortOf completes HOST[:PORT] with the port of another address.
func WithPortOf(address, other string) string {
	if portOf(address) != "" {
		return address
	}
	return net.JoinHostPort(strings.Trim(address, "[]"), portOf(other))
}

// tls returns the base TLS configuration of the peer port.
func (c *Cluster) tls() *tls.Config { return c.creds.TLS(c.certificateTime) }

// recordedAddress returns another member's peer address in the state, or "".
func (c *Cluster) recordedAddress(id raftgroup.NodeID) string {
	if m := c.View().Member(state.NodeID(id)); m != nil && m.ID != c.id.ID {
		return m.PeerAddress
	}
	return ""
}

// Dial opens a mutually authenticated connection to node for the given protocol. If a
// different node now has the address, the handshake fails.
func (c *Cluster) Dial(ctx context.Context, node state.NodeID, proto string) (net.Conn, error) {
	if err := c.admit(node); err != nil {
		return nil, fmt.Errorf("dial: %w", err)
	}
	addresses := c.addresses(node)
	if len(addresses) == 0 {
		return nil, fmt.Errorf("dial node %s: %w", node, ErrUnknownNode)
	}
	var errs []error
	for _, address := range addresses {
		conn, err := c.mux.Dial(ctx, address, proto, raftgroup.NodeID(node))
		if err == nil {
			return conn, nil
		}
		errs = append(errs, err)
	}
	return nil, fmt.Errorf("dial node %s: %w: %w", node, ErrUnreachable, errors.Join(errs...))
}

// DialLasting is Dial for a connection that cannot be replaced while it is in use. It takes longer
// to settle for a relay, whose stop would break the connection.
func (c *Cluster) DialLasting(ctx context.Context, node state.NodeID, proto string) (net.Conn, error) {
	conn, err := c.Dial(ctx, node, proto)
	if err != nil {
		return nil, err
	}
	return c.mux.PreferDirect(ctx, conn, proto, raftgroup.NodeID(node)), nil
}

// relay routes around broken links until ctx is done. Gossip probes through third nodes, so it
// knows a node to be alive as long as a relay could help.
//
// Ephemeral nodes take no part. When many join at once their dials are slow, and a search for
// relays would multiply the handshakes that make them so.
func (c *Cluster) relay(ctx context.Context) error {
	if c.id.Ephemeral {
		return nil
	}
	err := c.mux.Relay(ctx, func() (peers []peernet.Peer) {
		for _, s := range c.servers() {
			m := c.View().Member(state.NodeID(s.ID))
			permanent := m != nil && !m.Ephemeral()
			if permanent && m.ID != c.id.ID && c.seenAlive(m.ID) {
				peers = append(peers, peernet.Peer{ID: s.ID, Addr: s.Addr})
			}
		}
		return peers
	})
	if errors.Is(err, net.ErrClosed) {
		return nil // Close was faster than Run
	}
	return err
}

// Detours returns the members that this node reaches only through other nodes.
func (c *Cluster) Detours() (members []*state.Member) {
	for _, id := range c.mux.Detours() {
		if m := c.View().Member(state.NodeID(id)); m != nil {
			members = append(members, m)
		}
	}
	return members
}

// CutOffFrom reports whether a node is alive, but this one has failed to connect to it on every
// route and still does. It may block for a second.
func (c *Cluster) CutOffFrom(ctx context.Context, node state.NodeID) bool {
	if !c.seenAlive(node) || !c.mux.FailedSince(raftgroup.NodeID(node), time.Time{}) {
		return false
	}
	_, err := c.conns.ready(ctx, node)
	return err != nil
}

// PortCheck is the result of contacting one port of another node.
type PortCheck struct {
	// Protocol is "TCP" or "UDP".
	Protocol, Address string
	Err               error
}

// CheckPorts contacts a member's peer and gossip ports over new connections. It blocks until
// all have answered or ctx, which must have a deadline, is done.
func (c *Cluster) CheckPorts(ctx context.Context, m *state.Member) []PortCheck {
	checks := []PortCheck{{"TCP", m.PeerAddress, nil}, {"TCP", m.GossipAddress, nil}, {"UDP", m.GossipAddress, nil}}
	var wg sync.WaitGroup
	wg.Go(func() { checks[0].Err = c.mux.Ping(ctx, m.PeerAddress, raftgroup.NodeID(m.ID)) })
	wg.Go(func() {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", m.GossipAddress)
		if checks[1].Err = err; err == nil {
			_ = conn.Close()
		}
	})
	for retry := true; retry; retry = checks[2].Err != nil && backoff.Sleep(ctx, c.cfg.Timings.Retry) {
		checks[2].Err = c.gossip.Ping(m.GossipAddress) // a single packet may get lost
	}
	wg.Wait()
	return checks
}

// addresses returns a node's candidate addresses, best first: from gossip, from the
// replicated state, and from peers.json.
func (c *Cluster) addresses(node state.NodeID) []string {
	var found []string
	add := func(address string) {
		if address != "" && !slices.Contains(found, address) {
			found = append(found, address)
		}
	}
	if p, ok := c.gossip.Peer(node); ok {
		add(p.Meta.GetPeerAddress())
	}
	if m := c.View().Member(node); m != nil {
		add(m.PeerAddress)
	}
	for _, p := range c.dir.peers() {
		if p.ID == node {
			add(p.Peer)
		}
	}
	return found
}

// addressBook caches the server list, which Raft requests often.
type addressBook struct {
	view    *state.View
	gossip  uint64
	clocks  *clockCheck
	servers []raftgroup.Server
}

// servers returns the members as Raft servers. Membership comes only from the
// replicated state; gossip can supply a newer address, which the node itself has signed.
func (c *Cluster) servers() []raftgroup.Server {
	view := c.View()
	generation := c.gossip.Generation()
	clocks := c.clock.last.Load()
	b := c.book.Load()
	sameView := b != nil && b.view == view
	if sameView && b.gossip == generation && b.clocks == clocks {
		return b.servers
	}
	peers := c.gossip.Peers()
	members := view.Members()
	servers := make([]raftgroup.Server, 0, len(members))
	for _, m := range members {
		addr := peerAddress(m, peers)
		if m.ID == c.id.ID {
			addr = c.peerAddress
		}
		servers = append(servers, raftgroup.Server{
			ID: raftgroup.NodeID(m.ID), Addr: addr, Avoid: m.Draining || !m.MayVote() || addr == "", NeverVote: !m.MayVote(),
			Recorded: groupRole(m.Role), WrongClock: c.clock.suspect(m.ID), Zone: m.Labels["zone"],
		})
	}
	c.book.Store(&addressBook{view: view, gossip: generation, clocks: clocks, servers: servers})
	return servers
}

// peerAddress returns a member's most recent known address.
func peerAddress(m *state.Member, peers map[state.NodeID]gossip.Peer) string {
	if p, ok := peers[m.ID]; ok && p.Meta.GetPeerAddress() != "" {
		return p.Meta.GetPeerAddress()
	}
	return m.PeerAddress
}

// knownGossip returns the members' gossip addresses, for rejoining: the one in the
// replicated state and the last one seen, which may be newer.
func (c *Cluster) knownGossip() map[state.NodeID][]string {
	known := map[state.NodeID][]string{}
	for _, m := range c.View().Members() {
		// Gossip ignores a node that the state does not list yet, so each is called until it has been seen.
		// After that, an ephemeral node must call, or the vanished ones would take up the rounds.
		if _, seen := c.gossip.Peer(m.ID); seen && m.Ephemeral() {
			continue
		}
		if m.GossipAddress != "" {
			known[m.ID] = append(known[m.ID], m.GossipAddress)
		}
	}
	for _, p := range c.dir.peers() {
		if p.Gossip != "" && !slices.Contains(known[p.ID], p.Gossip) {
			known[p.ID] = append(known[p.ID], p.Gossip)
		}
	}
	return known
}
