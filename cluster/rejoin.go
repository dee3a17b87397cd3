package cluster

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/cluster/state"
)

// Rejoin tells a stopped node who the members are now, for when it knows none of the voters. It also
// updates the node's CA and certificate. member is ID@HOST[:PORT], the ID and peer address of a
// running node. The ID authenticates that node, so Rejoin needs neither a token nor a quorum.
// It returns ErrRemoved if this node was removed.
func Rejoin(ctx context.Context, cfg Config, member string) error {
	if err := rejoin(ctx, cfg, member); err != nil {
		return fmt.Errorf("rejoin through %s: %w", member, err)
	}
	return nil
}

func rejoin(ctx context.Context, cfg Config, member string) error {
	want, address, ok := strings.Cut(member, "@")
	if !ok {
		return errors.New("want ID@HOST[:PORT], with the ID and peer address of a running node; see `covey node list -o json`")
	}
	address = WithPortOf(address, cfg.Peer.Bind)
	dir, err := openDataDir(cfg.DataDir)
	if err != nil {
		return err
	}
	defer dir.Close()
	id, err := dir.identity()
	if err != nil {
		return err
	}
	creds, err := pki.OpenCredentials(dir.file(keysDir))
	if err != nil {
		return err
	}
	res, err := cfg.askRenewal(ctx, creds, address, func(leaf *x509.Certificate) error {
		node, err := creds.Identify(leaf)
		if err == nil && node != state.NodeID(want) {
			err = fmt.Errorf("the node there is not %s", want) // its own claim must not be offered for pasting
		}
		return err
	})
	if err != nil {
		return err
	} else if res.GetRemoval() != nil {
		return fmt.Errorf("node %s: %w", id.ID, ErrRemoved)
	}
	if err := creds.SetAuthority(res.GetAuthority()); err != nil {
		return err
	}
	peers := peersFrom(res.GetMembers(), id.ID)
	for _, p := range dir.peers() {
		if !slices.ContainsFunc(peers, func(q knownPeer) bool { return q.ID == p.ID }) {
			peers = append(peers, p)
		}
	}
	return errors.Join(installCertificate(creds, res.GetCertificate()), dir.setPeers(peers))
}

// peersFrom converts the members other than self for peers.json.
func peersFrom(members []*clusterpb.Member, self state.NodeID) (peers []knownPeer) {
	for _, m := range members {
		if m.GetId() != string(self) {
			peers = append(peers, knownPeer{ID: state.NodeID(m.GetId()), Peer: m.GetPeerAddress(), Gossip: m.GetGossipAddress()})
		}
	}
	return peers
}
