package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/cluster/state"
)

// JoinAs tries to join with an arbitrary ID and key, like an impostor.
func JoinAs(ctx context.Context, cfg Config, text string, id state.NodeID) error {
	return JoinChanged(ctx, cfg, text, func(m *clusterpb.Member) { m.Id = string(id) })
}

// JoinChanged tries to join with a new key and a changed record.
func JoinChanged(ctx context.Context, cfg Config, text string, change func(*clusterpb.Member)) error {
	token, err := pki.ParseJoinToken(text)
	if err != nil {
		return err
	}
	key, err := pki.NewKey()
	if err != nil {
		return err
	}
	l, err := cfg.listenPeer()
	if err != nil {
		return err
	}
	defer l.Close()
	req, err := joinRequest(cfg, token, key, l.Addr())
	if err != nil {
		return err
	}
	change(req.GetMember())
	defer answerDialBacks(l, req.GetMember().GetId())()
	_, err = tryJoin(ctx, cfg, token, req)
	return err
}

// PushKeys sends invalid CA keys to another node.
func (c *Cluster) PushKeys(ctx context.Context, to state.NodeID) error {
	conn, err := c.conns.get(to)
	if err != nil {
		return err
	}
	_, err = clusterpb.NewControlServiceClient(conn).StoreCAKeys(ctx, &clusterpb.StoreCAKeysRequest{})
	return fromStatus(err)
}

// Reseal is one pass of a rotation to key.
func (c *Cluster) Reseal(ctx context.Context, key []byte) (int, error) { return c.reseal(ctx, key) }

// TransferLeadership transfers leadership to any other voter.
func (c *Cluster) TransferLeadership(ctx context.Context) error {
	return c.group.TransferLeadership(ctx, "")
}

// Epoch returns the epoch of the node's state.
func (c *Cluster) Epoch() string { return *c.epoch.Load() }

// CheckRemoved asks the peers whether this node was removed.
func (c *Cluster) CheckRemoved(ctx context.Context) error { return c.checkRemoved(ctx) }

// BootStatement is what a node signs in its gossip.
func BootStatement(boot uint64, meta *clusterpb.GossipMeta) string { return bootStatement(boot, meta) }

// CertificateExpires returns when the node's certificate expires.
func (c *Cluster) CertificateExpires() time.Time { return c.creds.Identity().Expires() }

// HangState keeps the node from applying commands, until the returned function is called.
func (c *Cluster) HangState() (release func()) {
	c.fsm.apply.Lock()
	return sync.OnceFunc(c.fsm.apply.Unlock)
}

// GossipPeers returns how many other nodes gossip remembers.
func (c *Cluster) GossipPeers() int { return len(c.gossip.Peers()) }
