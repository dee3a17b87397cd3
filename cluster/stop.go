package cluster

import (
	"context"
	"time"

	"github.com/covey-dev/covey/cluster/state"
)

// stopNotice is another node's word that it is stopping.
type stopNotice struct {
	boot     uint64
	received time.Time
}

// AnnounceStop makes this node drain until its next start. It blocks until the live members know
// that or have timed out, and needs no quorum. See cluster/DESIGN.md.
func (c *Cluster) AnnounceStop(ctx context.Context) {
	c.stopping.Store(true)
	c.wakePeers()
	c.stopQuery.Live(ctx, c.boot) // a member that misses it treats the stop as a crash
}

func (c *Cluster) answerStop(ctx context.Context, boot uint64) (struct{}, error) {
	if node, ok := PeerID(ctx); ok {
		c.stopNotices.Store(node, stopNotice{boot, time.Now()})
		c.wakePeers()
	}
	return struct{}{}, nil
}

// forgetStops drops the notices of nodes that are no longer members.
func (c *Cluster) forgetStops(view *state.View) {
	for node := range c.stopNotices.Range {
		if view.Member(node.(state.NodeID)) == nil {
			c.stopNotices.Delete(node)
		}
	}
}

// Stopping reports whether a node has announced its stop and has not returned since. It does not block.
func (c *Cluster) Stopping(node state.NodeID) bool {
	if node == c.id.ID {
		return c.stopping.Load()
	}
	found, ok := c.stopNotices.Load(node)
	if !ok {
		return false
	}
	// A node whose disk was restored from an image can return with the same boot number.
	notice := found.(stopNotice)
	if p, _ := c.gossip.Peer(node); p.Alive && (p.Boot != notice.boot || p.Since.After(notice.received)) {
		c.stopNotices.CompareAndDelete(node, notice)
		return false
	}
	return true
}

// Draining reports whether a node's work should move elsewhere: an operator has drained it, it is
// stopping, or it is being deleted or has been. It does not block.
func (c *Cluster) Draining(node state.NodeID) bool {
	m := c.View().Member(node)
	return m == nil || c.Stopping(node) || m.Draining
}
