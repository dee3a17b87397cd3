package broker_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/clustertest"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/test/testenv"
)

// orderedCluster starts three nodes with two keys of one message each, and returns their leader first.
func orderedCluster(t *testing.T) (f *testCluster, nodes []*clustertest.Node) {
	t.Helper()
	f = newTestCluster(t, 3, clusterOptions{policy: func(string) events.Policy { return events.Policy{Serve: true, Ordered: true} }})
	var leader *clustertest.Node
	testenv.Eventually(t, "append", func() (err error) {
		if leader, err = f.leader(); err == nil {
			a, b := message(orders, "a", "a"), message(orders, "b", "b")
			a.Dedup, b.Dedup = "a", "b"
			_, err = f.broker(leader).Append(t.Context(), a, b)
		}
		return err
	})
	return f, append([]*clustertest.Node{leader}, slices.DeleteFunc(slices.Clone(f.Up()), func(n *clustertest.Node) bool { return n == leader })...)
}

func (c *testCluster) leaseOn(t *testing.T, n *clustertest.Node) (task *events.Task) {
	t.Helper()
	testenv.Within(t, 5*time.Minute, "lease", func() error {
		works, err := c.broker(n).Lease(t.Context(), &eventspb.LeaseRequest{Max: 1, WaitMs: 1000})
		if len(works) == 0 {
			return errors.Join(errors.New("no message"), err)
		}
		task = works[0].Tasks[0]
		return nil
	})
	return task
}

// The leader is cut off with one message, while a follower holds the other.
func TestCutStopsAnOrderedCallInTimeAndTheElectionStopsNone(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		f, nodes := orderedCluster(t)
		cut, safe := f.leaseOn(t, nodes[0]), f.leaseOn(t, nodes[1])
		revoked := make(chan time.Time, 1)
		context.AfterFunc(cut.Revoked, func() { revoked <- time.Now() })
		f.Isolate(nodes[0])
		defer f.Heal(nodes[0])
		again := f.leaseOn(t, nodes[2])
		if len(revoked) == 0 || time.Since(<-revoked) < events.StopTime {
			t.Error("the message was redelivered before its call had to stop")
		}
		if again.GetMessage().GetId() != cut.GetMessage().GetId() || again.GetLease().GetFence() <= safe.GetLease().GetFence() {
			t.Errorf("got %v after %v and %v", again.GetLease(), cut.GetLease(), safe.GetLease())
		}
		if err := context.Cause(safe.Revoked); err != nil {
			t.Errorf("the election interrupted a call: %v", err)
		}
	})
}

func TestGracefulStopOfTheLeaderDelaysNoKey(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		f, nodes := orderedCluster(t)
		old, began := f.broker(nodes[0]), time.Now()
		old.stop()
		<-old.done
		f.kill(nodes[0])
		f.leaseOn(t, nodes[1])
		if took := time.Since(began); took >= events.StopTime {
			t.Errorf("the key waited for %v of fake time", took)
		}
	})
}
