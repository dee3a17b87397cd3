package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/gossip"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/feature"
	"github.com/covey-dev/covey/internal/wake"
)

// describe returns this node's member record.
func (c *Cluster) describe() *clusterpb.Member {
	return &clusterpb.Member{
		Id: string(c.id.ID), Name: c.cfg.Name,
		ApiAddress: c.cfg.APIAdvertise, PeerAddress: c.peerAddress, GossipAddress: c.gossip.Address(),
		Os: c.cfg.Info.OS, Arch: c.cfg.Info.Arch, Cpus: uint32(c.cfg.Info.CPUs), MemoryBytes: c.cfg.Info.MemoryBytes,
		Runtimes: c.cfg.Info.Runtimes, Versions: c.cfg.Info.Versions, SandboxLevel: uint32(c.cfg.Info.SandboxLevel),
		Labels: c.cfg.Info.Labels, Network: c.cfg.Info.Network, Addresses: c.cfg.Info.Addresses, Features: feature.Known(),
	}
}

// gossipMeta returns this node's gossip metadata.
func (c *Cluster) gossipMeta() *clusterpb.GossipMeta {
	return &clusterpb.GossipMeta{
		ApiAddress: c.cfg.APIAdvertise, PeerAddress: c.peerAddress, PublicKey: c.publicKey, Signature: c.bootSignature,
	}
}

// memberMatches reports whether the stored record m matches d, as far as a node may change it.
func memberMatches(m *state.Member, d *clusterpb.Member) bool {
	sameAddresses := m.APIAddress == d.GetApiAddress() && m.PeerAddress == d.GetPeerAddress() && m.GossipAddress == d.GetGossipAddress()
	samePlatform := m.OS == d.GetOs() && m.Arch == d.GetArch()
	sameSize := m.CPUs == int(d.GetCpus()) && m.MemoryBytes == d.GetMemoryBytes()
	sameRuntimes := slices.Equal(m.Runtimes, d.GetRuntimes()) && m.SandboxLevel == int(d.GetSandboxLevel())
	sameNetwork := m.Network == d.GetNetwork() && slices.Equal(m.Addresses, d.GetAddresses())
	sameRelease := slices.Equal(m.Features, d.GetFeatures()) && maps.Equal(m.Versions, d.GetVersions())
	sameMachine := samePlatform && sameSize
	sameSetup := sameRuntimes && sameNetwork && sameRelease
	sameNode := m.Name == d.GetName() && sameAddresses
	return sameNode && sameMachine && sameSetup
}

// syncMember keeps this node's member record up to date, since a restart can change its
// address, release or memory. It never creates the record; the voter that handles the
// join does. Another address in the record can also mean that a clone is running.
func (c *Cluster) syncMember(ctx context.Context) error {
	delay := backoff.New(c.cfg.Timings.Retry, c.cfg.Timings.RetryMax)
	for {
		_, changed := c.fsm.Position()
		m := c.View().Member(c.id.ID)
		if m != nil && !memberMatches(m, c.describe()) {
			record := c.describe()
			if feature.Missing(feature.Used(record), m.Features) != nil { // the node's old record would have it refused
				record = m.WithFeatures(feature.Known())
			}
			put := &clusterpb.Command_PutMember{PutMember: &clusterpb.PutMember{Member: record}}
			if result, err := c.Propose(ctx, &clusterpb.Command{Op: put}); err != nil {
				c.log.Debug().Err(err).Msg("failed to update own member record")
			} else if err := state.Refused(result); err != nil {
				c.log.Warn().Err(err).Msg("the cluster refuses this node's member record")
			}
			// Check afterward, because the update may have waited for a partition to heal.
			if err := c.yieldToClone(ctx, m.PeerAddress); err != nil {
				return err
			}
			// Back off even after a success: clones keep overwriting each other's record.
			if !delay.Wait(ctx) {
				return nil
			}
			continue
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// watchState reacts to membership changes. It marks this node ready, closes connections
// to removed nodes, and returns ErrRemoved if this node was removed.
func (c *Cluster) watchState(ctx context.Context) error {
	for listed := false; ; {
		_, changed := c.fsm.Position()
		view := c.View()
		if view.Removed(c.id.ID) && !c.group.IsLeader() {
			return fmt.Errorf("node %s: %w", c.id.ID, ErrRemoved)
		}
		if listed && c.id.Ephemeral && view.Member(c.id.ID) == nil {
			return c.departed()
		}
		// The cluster began to use a feature while this node was on its way back to an older build.
		if err := c.fsm.Halted(); errors.Is(err, state.ErrBuildTooOld) {
			return err
		}
		if view.Member(c.id.ID) != nil {
			listed = true
			c.readyOnce.Do(func() {
				c.fsm.sync() // a node that has served once can do so after a power cut, without a quorum
				close(c.ready)
			})
		}
		admitted := func(node state.NodeID) bool { return c.admit(node) == nil }
		c.conns.keep(admitted)
		c.bulk.keep(admitted)
		c.quiet.keep(admitted)
		c.forgetStops(view)
		c.Authority() // follows a rotation
		if int(view.GossipKey().GetRemoved()) != view.RemovedCount() {
			wake.Up(c.reconcile)
		}
		c.wakePeers()
		select {
		case <-changed:
		case <-time.After(c.cfg.Timings.Idle):
			// A removed leader may have lost its leadership without a new command.
		case <-ctx.Done():
			return nil
		}
	}
}

// peersDebounce is the minimum interval between peer updates. It coalesces bursts of
// commands or gossip.
const peersDebounce = 20 * time.Millisecond

// Peer is a member of the cluster as this node sees it.
type Peer struct {
	ID   state.NodeID
	Name string
	// APIAddress and PeerAddress are the most recent known addresses.
	APIAddress, PeerAddress string
	Role                    clusterpb.Role
	Draining                bool
	// Self marks this node.
	Self bool
	// Alive is a hint from gossip, and Since is when this node saw it change. Both are
	// zero for a member that gossip has not seen.
	Alive bool
	Since time.Time
	// Boot is the node's current boot number, or 0 if unknown.
	Boot uint64
}

// Peers returns all members, including this node, sorted by ID. Membership comes from
// the state; gossip adds liveness and current addresses.
func (c *Cluster) Peers() []Peer {
	gossiped := c.gossip.Peers()
	members := c.View().Members()
	peers := make([]Peer, 0, len(members))
	for _, m := range members {
		p := Peer{
			ID: m.ID, Name: m.Name, APIAddress: m.APIAddress, PeerAddress: m.PeerAddress,
			Role: m.Role, Draining: c.Draining(m.ID),
		}
		if m.ID == c.id.ID {
			p.Self = true
			p.Alive = true
			p.Boot = c.boot
		} else if h, ok := gossiped[m.ID]; ok {
			p.mergeGossip(h)
		}
		peers = append(peers, p)
	}
	return peers
}

// Alive reports whether gossip considers a node to be up. This node always is. It does not
// block. The result is only a hint, which may lag by several seconds.
func (c *Cluster) Alive(node state.NodeID) bool {
	alive, _ := c.AliveSince(node)
	return alive
}

// AliveSince is like Alive, and also returns when this node saw that change, or zero.
func (c *Cluster) AliveSince(node state.NodeID) (bool, time.Time) {
	p, _ := c.gossip.Peer(node)
	return node == c.id.ID || p.Alive, p.Since
}

// mergeGossip updates p with information from gossip.
func (p *Peer) mergeGossip(h gossip.Peer) {
	p.Alive = h.Alive
	p.Since = h.Since
	p.Boot = h.Boot
	if a := h.Meta.GetPeerAddress(); a != "" {
		p.PeerAddress = a
	}
	if a := h.Meta.GetApiAddress(); a != "" {
		p.APIAddress = a
	}
}

func (c *Cluster) wakePeers() { wake.Up(c.peersChanged) }

// watchPeers calls OnPeers when peers change, and saves their addresses for the next
// start.
func (c *Cluster) watchPeers(ctx context.Context) error {
	var reported []Peer
	var written []knownPeer
	for {
		select {
		case <-c.peersChanged:
		case <-ctx.Done():
			return nil
		}
		if peers := c.Peers(); !slices.Equal(peers, reported) {
			reported = peers
			if c.cfg.OnPeers != nil {
				c.cfg.OnPeers(slices.Clone(peers))
			}
		}
		if known := c.known(reported); len(known) > 0 && !slices.Equal(known, written) {
			if err := c.dir.setPeers(known); err != nil {
				c.log.Warn().Err(err).Msg("failed to save peer addresses")
			} else {
				written = known
			}
		}
		if !backoff.Sleep(ctx, peersDebounce) {
			return nil
		}
	}
}

// known returns the contents for peers.json. A member that gossip has not seen since
// startup keeps its entry, which may be newer than the state. Ephemeral nodes have none: without
// a tombstone, it would introduce one that has departed.
func (c *Cluster) known(peers []Peer) []knownPeer {
	gossiped := c.gossip.Peers()
	view := c.View()
	written := c.dir.peers()
	var known []knownPeer
	for _, p := range peers {
		m := view.Member(p.ID)
		if p.Self || m == nil || m.Ephemeral() {
			continue
		}
		k := knownPeer{ID: p.ID, Peer: p.PeerAddress, Gossip: m.GossipAddress}
		if h, ok := gossiped[p.ID]; ok {
			k.Gossip = h.Address
		} else if i := slices.IndexFunc(written, func(w knownPeer) bool { return w.ID == p.ID }); i >= 0 {
			k = written[i]
		}
		known = append(known, k)
	}
	for _, w := range written {
		if c.introduced(w.ID) && !view.Removed(w.ID) && !slices.ContainsFunc(known, func(k knownPeer) bool { return k.ID == w.ID }) {
			known = append(known, w)
		}
	}
	return known
}
