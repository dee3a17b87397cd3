package broker_test

import (
	"testing"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventstest"
	"github.com/covey-dev/covey/test/testenv"
)

// viaNode accesses a test cluster's broker through one node.
type viaNode struct {
	*member
	cluster *testCluster
}

// PoliciesChanged implements eventstest.Broker.
func (v viaNode) PoliciesChanged() { v.cluster.policiesChanged() }

func conforms(t *testing.T, nodes int) {
	conformance(t, func(t *testing.T, policy func(string) events.Policy) eventstest.Broker {
		f := newTestCluster(t, nodes, clusterOptions{policy: policy, stableLeader: true})
		leader, err := f.leader()
		if err != nil {
			t.Fatal(err)
		}
		via := leader
		for _, n := range f.Up() {
			if n != leader {
				via = n
			}
		}
		return viaNode{f.broker(via), f}
	})
}

func TestOneMemberConforms(t *testing.T) {
	testenv.ParallelInRealTime(t)
	conforms(t, 1)
}

func TestThreeMembersConform(t *testing.T) {
	testenv.ParallelInRealTime(t)
	conforms(t, 3)
}

func TestOneProcessConforms(t *testing.T) {
	t.Parallel()
	conformance(t, func(t *testing.T, policy func(string) events.Policy) eventstest.Broker {
		return eventstest.New(t, policy)
	})
}
