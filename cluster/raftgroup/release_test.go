package raftgroup

import (
	"fmt"
	"slices"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

// pick returns the leader, a voter that follows it, or a standby.
func (c *testCluster) pick(part string) *node {
	leader := c.leader()
	if part == "leader" {
		return leader
	}
	others, role := c.others(leader), map[string]Role{"follower": Voter, "standby": Standby}[part]
	return others[slices.IndexFunc(others, func(nd *node) bool { return leader.group.RoleOf(nd.id) == role })]
}

func TestGroupOutlivesAReleasedNode(t *testing.T) {
	t.Parallel()
	for size, parts := range map[int][]string{
		2: {"leader", "standby"},
		3: {"leader", "follower"},
		4: {"leader", "follower", "standby"},
		5: {"leader", "follower", "standby"},
	} {
		for _, part := range parts {
			t.Run(fmt.Sprintf("%s of %d", part, size), func(t *testing.T) {
				t.Parallel()
				testenv.Simulate(t, func(t *testing.T) {
					w := newTestCluster(t, size, nil)
					w.settle(votersWanted(size), size-votersWanted(size))
					w.propose("before=1")
					gone := w.pick(part)
					if left, err := w.nodes[size-1].group.Release(t.Context(), gone.id, false); err != nil || left.Spare() < 0 {
						t.Fatalf("%+v are left, %v", left, err)
					}
					gone.kill()
					w.forget(gone.id)
					w.nodes = w.others(gone)
					w.settle(votersWanted(size-1), size-1-votersWanted(size-1))
					w.propose("after=1")
					if w.leader().fsm.get("before") != "1" {
						t.Error("a write is lost")
					}
				})
			})
		}
	}
}

func TestNodeThatTheQuorumNeedsIsNotReleased(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		size           int
		dead, released string
	}{{1, "", "leader"}, {2, "standby", "leader"}, {3, "follower", "leader"}, {3, "follower", "follower"}} {
		testenv.Simulate(t, func(t *testing.T) {
			w := newTestCluster(t, tc.size, nil)
			w.settle(votersWanted(tc.size), tc.size-votersWanted(tc.size))
			if tc.dead != "" {
				dead := w.pick(tc.dead)
				dead.kill()
				w.nodes = w.others(dead)
			}
			leader, needed := w.leader(), w.pick(tc.released)
			if left, err := needed.group.Release(t.Context(), needed.id, false); err != nil || left.Spare() >= 0 {
				t.Errorf("%+v: %+v are left, %v", tc, left, err)
			}
			if w.leader() != leader || leader.group.RoleOf(needed.id) != Voter {
				t.Errorf("%+v: the members have become %v", tc, w.leader().group.Members())
			}
		})
	}
}
