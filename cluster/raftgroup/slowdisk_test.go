package raftgroup

import (
	"context"
	"testing"
	"time"

	"github.com/covey-dev/covey/test/testenv"
)

func TestLeaderHandsOverOnlyToFasterDisks(t *testing.T) {
	t.Parallel()
	for name, slowFollowers := range map[string]int{"only the leader's is slow": 0, "a majority is slow": 1, "all are slow": 2} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testenv.Simulate(t, func(t *testing.T) {
				f := newFaults()
				w := newTestCluster(t, 3, f.tune)
				w.settle(3, 0)
				old := w.leader()
				term := old.group.Term()
				for _, nd := range append(w.others(old)[:slowFollowers], old) {
					f.of(nd).slowDown(900 * time.Millisecond)
					defer f.of(nd).slowDown(0)
				}
				for range 12 {
					w.propose("a=1")
				}
				if now := w.leader(); slowFollowers == 0 && (now == old || now.group.SlowDisk()) {
					t.Errorf("%s leads with a slow disk", now.id)
				} else if slowFollowers > 0 && now.group.Term() != term {
					t.Errorf("%d elections, which cannot help", now.group.Term()-term)
				}
				if !old.group.SlowDisk() || len(old.exits) > 0 {
					t.Errorf("reports a slow disk: %v, exits: %d", old.group.SlowDisk(), len(old.exits))
				}
			})
		})
	}
}

// TestLeaderWithHangingDiskIsReplaced has the case in which a node must exit.
func TestPausedDiskEndsNoNodeInVain(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ leader, followers, nodes int }{
		"a single node": {1, 0, 1}, "all disks": {1, 2, 3}, "a majority": {1, 1, 3}, "a follower": {0, 1, 3},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testenv.Simulate(t, func(t *testing.T) {
				f := newFaults()
				w := newVoters(t, tt.nodes, f.tune)
				leader := w.leader()
				paused := append(w.others(leader)[:tt.followers], []*node{leader}[:tt.leader]...)
				for _, nd := range paused {
					time.AfterFunc(8*time.Second, f.of(nd).hang())
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				if _, _, err := leader.group.Propose(ctx, []byte("a=1")); err != nil {
					t.Fatal(err)
				}
				w.agree(w.nodes...)
				for _, nd := range w.nodes {
					if len(nd.exits) > 0 {
						t.Errorf("%s exited: %v", nd.id, <-nd.exits)
					}
				}
				if !paused[0].group.SlowDisk() {
					t.Errorf("%s does not report its disk", paused[0].id)
				}
			})
		})
	}
}
