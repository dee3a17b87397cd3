package cluster

import (
	"cmp"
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
// it was removed or a copy of the data directory is running, and otherwise takes the next boot number. It
// asks only the nodes that are reachable now; syncMember notices a copy later.
func (c *Cluster) claimIdentity() (func() error, error) {
	peers := c.seeds()
	var (
		twins  []raftgroup.Server
		seen   uint64
		silent []string
	)
	suspect := func(address string) {
		s := raftgroup.Server{ID: raftgroup.NodeID(c.id.ID), Addr: address}
		if address != "" && !slices.Contains(twins, s) {
			twins = append(twins, s)
		}
	}
	if m := c.View().Member(c.id.ID); m != nil {
		suspect(m.PeerAddress)
		c.moved = m.PeerAddress != c.peerAddress
	}
	for i, res := range c.hello(context.Background(), nil, peers[:min(len(peers), maxSeedMembers)]...) {
		if res == nil {
			silent = append(silent, peers[i].Addr)
		}
		// Only this node's own signature can show that it has started since this copy was made.
		if authentic(c.id.ID, res.GetCallerBoot(), res.GetCallerMeta()) {
			suspect(res.GetCallerMeta().GetPeerAddress())
			seen = max(seen, res.GetCallerBoot())
		}
	}
	if err := c.askIfRemoved(context.Background(), silent); err != nil {
		return nil, err
	}
	// This process does not serve RPCs yet, so any response comes from another one.
	for i, res := range c.hello(context.Background(), nil, twins...) {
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

// claim describes this process to a clone.
func (c *Cluster) claim() *clusterpb.IdentityClaim {
	claim := &clusterpb.IdentityClaim{Address: c.peerAddress, Moved: c.moved, Groups: map[string]*clusterpb.GroupPosition{}}
	for name, value := range c.groups.Range {
		g := value.(*raftgroup.Group)
		claim.Groups[name.(string)] = &clusterpb.GroupPosition{Leads: g.IsLeader(), Term: g.Term(), LastTerm: g.LastTerm(), LastIndex: uint64(g.LastIndex())}
	}
	return claim
}

// ahead reports whether a may have a vote or an entry that b lacks.
func ahead(a, b *clusterpb.IdentityClaim) bool {
	for name, x := range a.GetGroups() {
		y := b.GetGroups()[name]
		newer := cmp.Or(cmp.Compare(x.GetLastTerm(), y.GetLastTerm()), cmp.Compare(x.GetLastIndex(), y.GetLastIndex())) > 0
		if newer || x.GetLeads() || x.GetTerm() > y.GetTerm() {
			return true
		}
	}
	return false
}

// outranks reports whether a keeps running rather than b.
func outranks(a, b *clusterpb.IdentityClaim) bool {
	switch {
	case ahead(a, b) != ahead(b, a):
		return ahead(a, b)
	case a.GetMoved() != b.GetMoved():
		return b.GetMoved()
	}
	return a.GetAddress() < b.GetAddress()
}

// yieldToClone returns ErrCloned if a process with this node's ID and a better claim runs at
// address. A process stops only here, so the survivor has been sent its claim.
func (c *Cluster) yieldToClone(ctx context.Context, address string) error {
	if address == "" || address == c.peerAddress {
		return nil
	}
	theirs := c.hello(ctx, c.claim(), raftgroup.Server{ID: raftgroup.NodeID(c.id.ID), Addr: address})[0].GetClaim()
	if theirs != nil && outranks(theirs, c.claim()) {
		return c.cloned(address)
	}
	return nil
}

// watchClones acts on the claims that clones send. A process that no leader replicates to
// may not learn of its clone in any other way.
func (c *Cluster) watchClones(ctx context.Context) error {
	var abstaining sync.WaitGroup
	defer abstaining.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for {
		var theirs *clusterpb.IdentityClaim
		select {
		case theirs = <-c.clones:
		case <-ctx.Done():
			return nil
		}
		c.log.Error().Str("peer", theirs.GetAddress()).Msg("a copy of this node's data directory is running")
		// Even the survivor can be behind in one of the groups.
		for name, g := range c.groups.Range {
			index := raftgroup.Index(theirs.GetGroups()[name.(string)].GetLastIndex())
			abstaining.Go(func() {
				if err := g.(*raftgroup.Group).AbstainUntil(ctx, index); err != nil {
					c.log.Error().Err(err).Msg("failed to stay out of elections")
				}
			})
		}
		if outranks(theirs, c.claim()) {
			if err := c.yieldToClone(ctx, theirs.GetAddress()); err != nil {
				return err
			}
		}
	}
}

func (c *Cluster) cloned(address string) error {
	return fmt.Errorf("%w: node %s is already running at %s; to add this machine, empty %s and start with --join",
		ErrCloned, c.id.ID, address, c.dir.path)
}

// hello greets servers concurrently. The response of an unreachable one is nil.
func (c *Cluster) hello(ctx context.Context, claim *clusterpb.IdentityClaim, servers ...raftgroup.Server) []*clusterpb.HelloResponse {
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
				responses[i], _ = clusterpb.NewControlServiceClient(conn).Hello(ctx, &clusterpb.HelloRequest{Claim: claim})
				_ = conn.Close()
			}
		})
	}
	calls.Wait()
	return responses
}

// helloFrom answers a greeting.
func (c *Cluster) helloFrom(caller state.NodeID, claim *clusterpb.IdentityClaim) *clusterpb.HelloResponse {
	p, _ := c.gossip.Peer(caller)
	res := &clusterpb.HelloResponse{CallerMeta: p.Meta, CallerBoot: p.Boot}
	// A process can reach itself at its former address.
	if caller == c.id.ID && claim != nil && claim.GetAddress() != c.peerAddress {
		select {
		case c.clones <- claim:
			res.Claim = c.claim()
		default:
		}
	}
	return res
}
