package broker_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clustertest"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/test/testenv"
)

// newGrayCluster returns n nodes and the one that leads both groups. Requests give up after 8 s
// without a leader, which is well before gRPC would notice a frozen one.
func newGrayCluster(t *testing.T, n int) (c *testCluster, leader *clustertest.Node) {
	c = newTestCluster(t, n, clusterOptions{
		policy: func(string) events.Policy { return events.Policy{} },
		tune: func(c *cluster.Config) {
			c.Timings.Raft.Leaderless, c.Timings.Raft.Replace, c.Timings.Raft.Scrub = 8*time.Second, time.Hour, time.Hour
		},
	})
	c.AwaitSettled()
	testenv.Eventually(t, "all roles to be filled", func() (err error) {
		if leader, err = c.leader(); err == nil && (leader != c.Leader() || len(c.broker(leader).Group().Members()) < min(n, 5)) {
			err = errors.New("they are not")
		}
		return err
	})
	return c, leader
}

// withRole returns a node other than the leader that has a role in the events group.
func (c *testCluster) withRole(leader *clustertest.Node, role raftgroup.Role) *clustertest.Node {
	for _, n := range c.Up() {
		if n != leader && c.broker(leader).Group().RoleOf(raftgroup.NodeID(n.Cluster().ID())) == role {
			return n
		}
	}
	c.t.Fatalf("no node is a %v", role)
	return nil
}

// use writes to both groups and reads from them, and leases, renews and settles a message.
func (c *testCluster) use(ctx context.Context, n *clustertest.Node) error {
	b, queue := c.broker(n), fmt.Sprint("queue/shop/of-", n.Number)
	if err := clustertest.PutValue(ctx, n, "shop", 1); err != nil {
		return err
	}
	if _, err := n.Cluster().Consistent(ctx); err != nil {
		return err
	}
	if _, err := b.Append(ctx, &eventspb.Append{Queue: queue, Message: events.Encode(&eventspb.Message{Id: "m", Body: make([]byte, 4000)})}); err != nil {
		return err
	}
	works, err := b.Lease(ctx, &eventspb.LeaseRequest{Queue: queue, Max: 1, WaitMs: 1000, LeaseMs: 10_000})
	if err != nil || len(works) == 0 {
		return errors.Join(errors.New("no lease"), err)
	}
	return b.Extend(ctx, works[0].Tasks[0].GetLease(), time.Hour)
}

func TestEveryRoleOutlastsABrokenLinkAndAFrozenLeader(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		c, leader := newGrayCluster(t, 6)
		term := c.broker(leader).Group().Term()
		nodes := []*clustertest.Node{c.withRole(leader, raftgroup.Voter), c.withRole(leader, raftgroup.Standby), c.withRole(leader, raftgroup.Observer)}
		for _, n := range nodes {
			c.CutOneWay(leader, n)
			c.CutOneWay(n, leader)
		}
		await := func(detours int) {
			for _, n := range nodes {
				testenv.Eventually(t, "a node to work, and to report its detours", func() error {
					if got := len(n.Cluster().Detours()); got != detours {
						return errors.Join(fmt.Errorf("node %d has %d", n.Number, got), c.use(t.Context(), n))
					}
					return c.use(t.Context(), n)
				})
			}
		}
		await(1)
		testenv.Eventually(t, "the leader to keep all its voters", func() error {
			if g := c.broker(leader).Group(); g.Term() != term || g.Quorum(t.Context()).Healthy != 3 {
				return fmt.Errorf("term %d has %+v", g.Term(), g.Quorum(t.Context()))
			}
			return nil
		})
		for _, n := range nodes {
			c.HealOneWay(leader, n)
			c.HealOneWay(n, leader)
		}
		await(0)

		c.Freeze(leader)
		ctx, cancel := context.WithTimeout(t.Context(), 12*time.Second) // gRPC notices after 15 s
		defer cancel()
		var writers sync.WaitGroup
		for _, n := range nodes {
			writers.Go(func() {
				if err := clustertest.PutValue(ctx, n, "shop", 2); err != nil {
					t.Errorf("node %d: %v", n.Number, err)
				}
			})
			writers.Go(func() {
				// The frozen leader may have this one, so only a dedup key allows sending it again.
				plain := &eventspb.Append{Queue: orders, Message: events.Encode(&eventspb.Message{Id: "plain"})}
				if _, err := c.broker(n).Append(ctx, plain); !errors.Is(err, errdefs.ErrOutcomeUnknown) {
					t.Errorf("node %d: the write in flight returns %v", n.Number, err)
				}
				if _, err := c.broker(n).Append(ctx, plain); err != nil {
					t.Errorf("node %d: the next write: %v", n.Number, err)
				}
			})
		}
		writers.Wait()
	})
}

func TestWrongMTU(t *testing.T) {
	t.Parallel()
	for _, victim := range []string{"leader", "follower"} {
		t.Run(victim, func(t *testing.T) {
			t.Parallel()
			testenv.Simulate(t, func(t *testing.T) {
				c, n := newGrayCluster(t, 3)
				other := c.withRole(n, raftgroup.Voter)
				if victim == "follower" {
					n, other = other, n
				}
				c.LimitMTU(n)
				testenv.Eventually(t, "the others to work without it", func() error {
					for _, g := range []*raftgroup.Group{other.Cluster().Group(), c.broker(other).Group()} {
						if q := g.Quorum(t.Context()); q.Healthy != 2 {
							return fmt.Errorf("they count on it: %+v", q)
						}
					}
					return c.use(t.Context(), other)
				})
				testenv.Eventually(t, "the true reason", func() error {
					_, err := c.broker(n).Append(t.Context(), &eventspb.Append{Queue: orders, Message: events.Encode(&eventspb.Message{Id: "m", Body: make([]byte, 4000)})})
					if !errors.Is(err, errdefs.ErrNoQuorum) || !strings.Contains(err.Error(), "this node") {
						return fmt.Errorf("the write returns %v", err)
					}
					return nil
				})
			})
		})
	}
}
