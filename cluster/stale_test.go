package cluster_test

import (
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clustertest"
	"github.com/covey-dev/covey/cluster/raftlog"
	"github.com/covey-dev/covey/test/testenv"
)

// It needs real time, because simulated time stands still while a goroutine waits for a mutex.
func TestNodeOfAnyRoleKnowsThatItsStateHangs(t *testing.T) {
	testenv.ParallelInRealTime(t)
	f := clustertest.Start(t, 6)
	f.AwaitSettled()
	f.AwaitSameState()
	leader := f.Leader()
	second := slices.DeleteFunc(f.Voters(), func(n *clustertest.Node) bool { return n == leader })[0]
	hung := slices.DeleteFunc(f.Up(), func(n *clustertest.Node) bool { return n == leader || n == second })
	var releases []func()
	for _, n := range hung {
		release := n.Cluster().HangState()
		defer release()
		releases = append(releases, release)
	}
	testenv.Poll(t, func() error { return clustertest.PutValue(t.Context(), leader, "app", 1) })
	for _, n := range hung {
		testenv.Until(t, "a stale state", func() bool { return n.Cluster().Stale() != nil })
	}
	testenv.Until(t, "two healthy voters", func() bool { return leader.Cluster().Group().Quorum(t.Context()).Healthy == 2 })
	for i, n := range hung {
		releases[i]()
		testenv.Until(t, "a current state", func() bool { return n.Cluster().Stale() == nil })
	}
}

// refusingLog stores no entries while refused names its node.
type refusingLog struct {
	raftlog.LogStore
	dir     string
	refused *atomic.Value
}

func (l refusingLog) StoreLogs(entries []*raft.Log) error {
	if l.refused.Load() == l.dir {
		return syscall.EIO
	}
	return l.LogStore.StoreLogs(entries)
}

// startWithStuckVoter returns three voters, of which one has just missed a command.
func startWithStuckVoter(t *testing.T) (*clustertest.Fleet, *clustertest.Node) {
	var refused atomic.Value
	f := clustertest.Start(t, 3, clustertest.Tune(func(c *cluster.Config) {
		c.Disk.Wrap = func(log raftlog.LogStore) raftlog.LogStore { return refusingLog{log, c.DataDir, &refused} }
	}))
	f.AwaitSettled()
	leader := f.Leader()
	stuck := slices.DeleteFunc(f.Voters(), func(n *clustertest.Node) bool { return n == leader })[0]
	refused.Store(stuck.Dir())
	testenv.Poll(t, func() error { return clustertest.PutValue(t.Context(), leader, "app", 1) })
	return f, stuck
}

func TestVoterWithAStuckLogFollowsTheFeed(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		_, stuck := startWithStuckVoter(t)
		c := stuck.Cluster()
		testenv.Until(t, "a current state on a stuck member", func() bool {
			return clustertest.ValueOf(c.View(), "app") == 1 && c.Stale() == nil && c.Group().Stuck() != nil
		})
	})
}

func TestNodeThatLosesItsQuorumWhileBehindIsNotStale(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		f, behind := startWithStuckVoter(t)
		c := behind.Cluster()
		testenv.Until(t, "news of the commit", c.Group().Waiting)
		f.Isolate(behind)
		for range 60 {
			time.Sleep(time.Second) // sleeps in simulated time
			if c.Stale() != nil || c.Group().Stuck() != nil {
				t.Fatalf("it would refuse calls: %v, %v", c.Stale(), c.Group().Stuck())
			}
		}
	})
}
