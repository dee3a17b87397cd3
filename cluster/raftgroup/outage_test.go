package raftgroup

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/covey-dev/covey/test/testenv"
)

// withFollowerDown returns three voters, of which one has missed an entry and been down for a while.
func withFollowerDown(t *testing.T, outage time.Duration) (w *testCluster, leader, down *node) {
	w = newVoters(t, 3, func(c *Config) { c.Timings = DefaultTimings() })
	leader = w.leader()
	down = w.others(leader)[0]
	down.kill()
	w.propose("missed=1")
	time.Sleep(outage)
	return w, leader, down
}

// The time is simulated. The outages end at different points of Raft's longest backoff.
func TestMemberCatchesUpAsSoonAsItReturns(t *testing.T) {
	t.Parallel()
	for _, outage := range []time.Duration{22 * time.Second, 27 * time.Second} {
		t.Run(fmt.Sprint(outage), func(t *testing.T) {
			testenv.Simulate(t, func(t *testing.T) {
				_, _, down := withFollowerDown(t, outage)
				down.start()
				time.Sleep(2 * DefaultTimings().Heartbeat)
				if down.fsm.get("missed") != "1" {
					t.Error("the member still lacks the entry")
				}
			})
		})
	}
}

func TestTransfersToAMemberThatIsDownDoNotBlockWrites(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		w, leader, down := withFollowerDown(t, time.Second)
		for range 3 {
			if err := leader.group.TransferLeadership(t.Context(), down.id); err == nil {
				t.Fatal("a member that is down took over")
			}
			w.propose("after=1")
		}
	})
}

func TestLeaderStopsWaitingForARemovedMember(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		w, leader, down := withFollowerDown(t, time.Second)
		w.forget(down.id)
		check(t, leader.group.Remove(t.Context(), down.id))
		time.Sleep(time.Second)
		for id := range leader.group.transport.unreachable.Range {
			t.Errorf("the leader still waits for %s", id)
		}
	})
}

// stallHeartbeats leaves heartbeats unanswered, as if only their connection were broken.
func (nd *node) stallHeartbeats() {
	nd.group.transport.NetworkTransport.SetHeartbeatHandler(func(raft.RPC) {})
}

func TestMemberCatchesUpWhileItsHeartbeatStalls(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		_, leader, down := withFollowerDown(t, 5*time.Second)
		down.start()
		down.stallHeartbeats()
		p := newProber(leader.group)
		defer p.close()
		p.probeAll(t.Context())
		time.Sleep(DefaultTimings().Heartbeat)
		if down.fsm.get("missed") != "1" {
			t.Error("the member answers probes, but still lacks the entry")
		}
	})
}

func TestWritesConfirmAReadWhileTheHeartbeatStalls(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		w, leader, _ := withFollowerDown(t, time.Second)
		w.others(leader)[1].stallHeartbeats()
		var reading sync.WaitGroup
		defer reading.Wait()
		reading.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if _, err := leader.group.ReadIndex(ctx); err != nil {
				t.Error(err)
			}
		})
		for range 20 {
			time.Sleep(100 * time.Millisecond)
			w.propose("a=1")
		}
	})
}
