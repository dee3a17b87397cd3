package gossip

import (
	"fmt"
	"net"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/hashicorp/memberlist"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
)

// delegate implements memberlist's callbacks. They run under its lock or in its packet
// loop, so they must not block or call back into it.
type delegate struct{ g *Gossip }

var (
	_ memberlist.Delegate      = delegate{}
	_ memberlist.EventDelegate = delegate{}
	_ memberlist.AliveDelegate = delegate{}
)

// NodeMeta returns this node's metadata. memberlist would panic if it exceeded limit.
func (d delegate) NodeMeta(limit int) []byte {
	data, err := proto.Marshal(d.g.cfg.Meta)
	if err != nil || len(data) > limit {
		return nil
	}
	return data
}

// NotifyMsg applies a warm set change and rebroadcasts it if it is new. memberlist
// itself sends user broadcasts only one hop.
func (d delegate) NotifyMsg(data []byte) {
	m := &clusterpb.GossipWarm{}
	if err := proto.Unmarshal(data, m); err != nil || !validNode(m.GetNode()) {
		return
	}
	if d.g.cfg.Admit(state.NodeID(m.GetNode())) != nil {
		return
	}
	if d.g.warm.apply(m) {
		d.g.broadcast(m)
		d.g.wake()
	}
}

// GetBroadcasts returns queued warm set changes.
func (d delegate) GetBroadcasts(overhead, limit int) [][]byte {
	return d.g.queue.GetBroadcasts(overhead, limit)
}

// LocalState returns all known warm sets, so that a joining node can learn them from
// any peer.
func (d delegate) LocalState(join bool) []byte { return d.g.warm.encode(join) }

// MergeRemoteState merges the warm sets sent by a peer.
func (d delegate) MergeRemoteState(data []byte, _ bool) {
	m := &clusterpb.GossipState{}
	if err := proto.Unmarshal(data, m); err != nil {
		return
	}
	for _, set := range m.GetSets() {
		if p, _ := d.g.Peer(state.NodeID(set.GetNode())); p.Alive && set.GetBoot() > p.Boot {
			continue // A dead clone's set would hide the original's.
		}
		if validNode(set.GetNode()) && d.g.cfg.Admit(state.NodeID(set.GetNode())) == nil {
			d.g.warm.merge(set)
		}
	}
	d.g.wake()
}

// NotifyAlive rejects malformed names, nodes that are not members, and forged metadata.
func (d delegate) NotifyAlive(n *memberlist.Node) error {
	id, boot, err := parseName(n.Name)
	if err != nil {
		return err
	}
	self := id == d.g.cfg.ID && boot == d.g.cfg.Boot
	if err := d.g.cfg.Admit(id); err != nil || d.g.cfg.Authentic == nil || self {
		return err // memberlist refutes what others say about this process
	}
	d.g.mu.Lock()
	checked, ok := d.g.running[n.Name] // every push/pull repeats all nodes
	d.g.mu.Unlock()
	meta := &clusterpb.GossipMeta{}
	if proto.Unmarshal(n.Meta, meta) == nil && (ok && proto.Equal(meta, checked.Meta) || d.g.cfg.Authentic(id, boot, meta)) {
		return nil
	}
	return fmt.Errorf("node %s has not signed this metadata", id)
}

// NotifyJoin records that a node is alive.
func (d delegate) NotifyJoin(n *memberlist.Node) { d.updatePeer(n, true) }

// NotifyUpdate records new metadata.
func (d delegate) NotifyUpdate(n *memberlist.Node) { d.updatePeer(n, true) }

// NotifyLeave records that a node left or died.
func (d delegate) NotifyLeave(n *memberlist.Node) { d.updatePeer(n, false) }

func (d delegate) updatePeer(n *memberlist.Node, alive bool) {
	id, boot, err := parseName(n.Name)
	if err != nil {
		return
	}
	meta := &clusterpb.GossipMeta{}
	if err := proto.Unmarshal(n.Meta, meta); err != nil {
		meta = &clusterpb.GossipMeta{}
	}
	d.g.updatePeer(Peer{
		ID: id, Boot: boot, Meta: meta, Alive: alive,
		Address: net.JoinHostPort(n.Addr.String(), strconv.Itoa(int(n.Port))),
	})
}

// validNode reports whether id is a plausible node ID.
func validNode(id string) bool {
	return id != "" && len(id) <= 64 && utf8.ValidString(id)
}

// nodeName returns the memberlist name for one boot of a node.
func nodeName(id state.NodeID, boot uint64) string {
	return string(id) + "." + strconv.FormatUint(boot, 10)
}

// parseName is the inverse of nodeName.
func parseName(name string) (state.NodeID, uint64, error) {
	id, text, ok := strings.Cut(name, ".")
	boot, err := strconv.ParseUint(text, 10, 64)
	if !ok || err != nil || !validNode(id) {
		return "", 0, fmt.Errorf("gossip name %q is not <node>.<boot>", name)
	}
	return state.NodeID(id), boot, nil
}

// warmBroadcast is one queued change. Later changes never invalidate it, because nodes
// that missed it would be left with a gap. Implementing UniqueBroadcast stops
// memberlist from scanning the whole queue on every insert.
type warmBroadcast []byte

var _ memberlist.UniqueBroadcast = warmBroadcast{}

func (b warmBroadcast) Invalidates(memberlist.Broadcast) bool { return false }

func (b warmBroadcast) Message() []byte { return b }

func (b warmBroadcast) Finished() {}

func (b warmBroadcast) UniqueBroadcast() {}
