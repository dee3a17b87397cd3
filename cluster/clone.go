package cluster

import (
	"context"
	"fmt"
	"io/fs"
	"net"
	"os"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/integrity"
)

// claimIdentity runs before this node takes part in gossip or Raft. It refuses to start if
// a copy of the data directory is running, and otherwise takes the next boot number. It
// asks only the nodes that are reachable now; syncMember notices a copy later.
func (c *Cluster) claimIdentity() (func() error, error) {
	peers := c.seeds()
	var (
		twins []raftgroup.Server
		seen  uint64
	)
	suspect := func(address string) {
		s := raftgroup.Server{ID: raftgroup.NodeID(c.id.ID), Addr: address}
		if address != "" && !slices.Contains(twins, s) {
			twins = append(twins, s)
		}
	}
	if m := c.View().Member(c.id.ID); m != nil {
		suspect(m.PeerAddress)
	}
	for _, res := range c.hello(context.Background(), peers[:min(len(peers), maxSeedMembers)]...) {
		suspect(res.GetCallerAddress())
		seen = max(seen, res.GetCallerBoot())
	}
	// This process does not serve RPCs yet, so any response comes from another one.
	for i, res := range c.hello(context.Background(), twins...) {
		if res != nil {
			return nil, c.cloned(twins[i].Addr)
		}
	}
	last := c.dir.lastBoot(c.cfg.Clock.Now(), c.log)
	if seen > last {
		cause := integrity.Damaged(c.dir.path, "it is an old copy from the node's start %d, and its peers have seen start %d", last, seen)
		if err := c.repairAll(cause); err != nil {
			return nil, err
		}
	}
	c.boot = max(last, seen) + 1
	return func() error { return nil }, c.dir.setBoot(c.boot)
}

// repairAll replaces this node's replica of every Raft group.
func (c *Cluster) repairAll(cause error) error {
	marks, err := fs.Glob(os.DirFS(c.dir.path), "*"+markSuffix)
	for _, mark := range marks {
		cfg := c.GroupConfig(strings.TrimSuffix(mark, markSuffix))
		cfg.Servers = c.seeds // gossip has not started
		if err := raftgroup.Repair(cfg, cause); err != nil {
			return err
		}
	}
	return err
}

// yieldToClone returns ErrCloned if an older process with this node's ID runs at address.
// Both processes compare the same two times, so exactly one of them stops.
func (c *Cluster) yieldToClone(ctx context.Context, address string) error {
	if address == "" || address == c.peerAddress {
		return nil
	}
	res := c.hello(ctx, raftgroup.Server{ID: raftgroup.NodeID(c.id.ID), Addr: address})[0]
	switch {
	case res == nil:
	case res.GetStartedUnixNs() < c.started.UnixNano():
		return c.cloned(address)
	case res.GetStartedUnixNs() > c.started.UnixNano():
		c.log.Error().Str("peer", address).Msg("a copy of this node's data directory is running, and will stop")
	}
	return nil
}

func (c *Cluster) cloned(address string) error {
	return fmt.Errorf("%w: node %s is already running at %s; to add this machine, empty %s and start with --join",
		ErrCloned, c.id.ID, address, c.dir.path)
}

// hello greets servers concurrently. The response of an unreachable one is nil.
func (c *Cluster) hello(ctx context.Context, servers ...raftgroup.Server) []*clusterpb.HelloResponse {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timings.Raft.Dial)
	defer cancel()
	responses := make([]*clusterpb.HelloResponse, len(servers))
	var calls sync.WaitGroup
	for i, s := range servers {
		calls.Go(func() {
			conn, err := grpc.NewClient("passthrough:///"+string(s.ID), clientOptions(func(ctx context.Context) (net.Conn, error) {
				return c.mux.Dial(ctx, s.Addr, rpcProto, s.ID)
			})...)
			if err == nil {
				responses[i], _ = clusterpb.NewControlServiceClient(conn).Hello(ctx, &clusterpb.HelloRequest{})
				_ = conn.Close()
			}
		})
	}
	calls.Wait()
	return responses
}

// helloFrom answers a greeting.
func (c *Cluster) helloFrom(caller state.NodeID) *clusterpb.HelloResponse {
	p, _ := c.gossip.Peer(caller)
	return &clusterpb.HelloResponse{StartedUnixNs: c.started.UnixNano(), CallerAddress: p.Meta.GetPeerAddress(), CallerBoot: p.Boot}
}
