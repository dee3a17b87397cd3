package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/raft"
	autopilot "github.com/hashicorp/raft-autopilot"

	"github.com/covey-dev/covey/cluster/peernet"
	"github.com/covey-dev/covey/cluster/raftlog"
	"github.com/covey-dev/covey/test/testca"
	"github.com/covey-dev/covey/test/testenv"
)

func TestRolesGrowWithTheCluster(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		w := newTestCluster(t, 1, nil)
		w.settle(1, 0)
		for _, step := range []struct{ voters, standbys int }{{1, 1}, {3, 0}, {3, 1}, {3, 2}, {3, 2}, {5, 2}} {
			w.add().start()
			w.settle(step.voters, step.standbys)
		}
		// When nodes are removed, voters are demoted in pairs.
		for range 2 {
			leader := w.leader()
			gone := w.others(leader)[0]
			w.forget(gone.id)
			gone.kill()
			w.nodes = w.others(gone)
		}
		w.settle(3, 2)
	})
}

func TestChosenVotersSpreadOverZones(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		var chosen atomic.Int32
		w := newTestCluster(t, 6, func(c *Config) { c.Voters = func() int { return int(chosen.Load()) } })
		w.settle(3, 2)
		// The voters share a zone, and only the observer is in the third.
		g := w.leader().group
		w.mu.Lock()
		for i, s := range w.known {
			w.known[i].Zone = map[Role]string{Voter: "a", Standby: "b", Observer: "c"}[g.RoleOf(s.ID)]
		}
		w.mu.Unlock()
		for _, voters := range []int{3, 5} {
			chosen.Store(int32(voters))
			testenv.Eventually(t, "a quorum that outlasts a zone", func() error {
				if q := w.leader().group.Quorum(t.Context()); q.Voters != voters || q.Zones != 3 || !q.ZoneMayFail {
					return fmt.Errorf("it is %+v", q)
				}
				return nil
			})
		}
	})
}

func TestDemotedVoterComesBackByItself(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		w := newTestCluster(t, 4, nil)
		w.settle(3, 1)
		var voter *node
		for _, nd := range w.others(w.leader()) {
			if w.leader().group.RoleOf(nd.id) == Voter {
				voter = nd
			}
		}
		voter.kill()
		testenv.Eventually(t, "the unreachable voter to be replaced", func() error {
			voters := 0
			for _, m := range w.leader().group.Members() {
				if m.Role == Voter && m.ID != voter.id {
					voters++
				}
			}
			if role := w.leader().group.RoleOf(voter.id); role != Standby || voters != 3 {
				return fmt.Errorf("it is a %v beside %d voters", role, voters)
			}
			return nil
		})
		voter.start()
		w.propose("back=1")
		testenv.Eventually(t, "the old voter's state", func() error {
			if got := voter.fsm.get("back"); got != "1" {
				return fmt.Errorf("back=%q", got)
			}
			return nil
		})
	})
}

func TestAvoidedLeaderHandsOverAndLosesItsVote(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		w := newTestCluster(t, 4, nil)
		w.settle(3, 1)
		old := w.leader()
		w.mu.Lock()
		for i := range w.known {
			w.known[i].Avoid = w.known[i].ID == old.id
		}
		w.mu.Unlock()
		testenv.Eventually(t, "another leader and voter", func() error {
			leader := w.leader()
			if role := leader.group.RoleOf(old.id); leader == old || role == Voter {
				return fmt.Errorf("%s leads, %s is a %v", leader.id, old.id, role)
			}
			return nil
		})
	})
}

func TestUnreachableNodeIsNotAdded(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		w := newTestCluster(t, 1, nil)
		w.add() // never started, and first in line
		good := w.add()
		good.start()
		testenv.Eventually(t, "the node that can be reached", func() error {
			if role := w.leader().group.RoleOf(good.id); role != Standby {
				return fmt.Errorf("it is a %v", role)
			}
			return nil
		})
		if role := w.leader().group.RoleOf("node-2"); role != Observer {
			t.Errorf("a node that never ran is a %v", role)
		}
	})
}

// The leader starts while Config.Servers is still empty.
func TestUnknownServersChangeNothing(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		w := newVoters(t, 3, nil)
		g := w.leader().group
		g.cfg.Servers = func() []Server { return nil }
		m := &manager{g: g, ctx: t.Context(), probe: newProber(g)}
		state := &autopilot.State{Leader: raft.ServerID(g.cfg.ID)}
		if changes := m.CalculatePromotionsAndDemotions(nil, state); len(changes.Demotions)+len(changes.Promotions) != 0 {
			t.Errorf("changes %+v", changes)
		}
		stale := &autopilot.FailedServers{StaleNonVoters: []raft.ServerID{"x"}, StaleVoters: []raft.ServerID{"y"}}
		if diff := cmp.Diff(&autopilot.FailedServers{}, m.FilterFailedServerRemovals(nil, nil, stale)); diff != "" {
			t.Error(diff)
		}
		g.cfg.Servers = w.servers
		want := &autopilot.FailedServers{StaleNonVoters: []raft.ServerID{"x"}}
		if diff := cmp.Diff(want, m.FilterFailedServerRemovals(nil, nil, stale)); diff != "" {
			t.Error(diff)
		}
	})
}

func TestProberDetectsUnreachableMembers(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		w := newVoters(t, 3, stableLeader)
		w.propose("a=1")
		leader := w.leader()
		dead := w.others(leader)[0]
		p := newProber(leader.group)
		defer p.close()
		ask := func() map[raft.ServerID]*autopilot.ServerStats {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			return p.probeAll(ctx)
		}
		testenv.Eventually(t, "health of all", func() error {
			for id, s := range ask() {
				if s.LastContact < 0 || s.LastIndex == 0 || s.LastTerm == 0 {
					return fmt.Errorf("%s: %+v", id, s)
				}
			}
			return nil
		})
		dead.kill()
		if s := ask()[raft.ServerID(dead.id)]; s.LastContact >= 0 {
			t.Errorf("a dead member answered: %+v", s)
		}
		if s := p.unreachableFor(dead.id); s <= 0 || p.unreachableFor(leader.id) != 0 {
			t.Errorf("unreachable for %v, the leader itself for %v", s, p.unreachableFor(leader.id))
		}
		m := &manager{g: leader.group, ctx: t.Context(), probe: p}
		alive := w.others(leader)[1]
		if err := m.checkMajority(t.Context(), alive.id, false); err == nil {
			t.Error("the last but one live voter of three may go")
		}
		if err := m.checkMajority(t.Context(), dead.id, false); err != nil {
			t.Errorf("the dead voter may not go: %v", err)
		}
		if s := p.unreachableFor("new"); s != 0 {
			t.Errorf("a member that was never asked is unreachable for %v", s)
		}
		p.track(nil)
		if s := p.unreachableFor(dead.id); s != 0 {
			t.Errorf("a member that left and may return is unreachable for %v", s)
		}
		if _, err := p.probe(t.Context(), "nobody"); err == nil || errors.Is(err, context.Canceled) {
			t.Errorf("probing an unknown node: %v", err)
		}
	})
}

// Every probe times out before the connection is established, yet a single dial
// suffices.
func TestSlowHandshakeOutlivesProbe(t *testing.T) {
	t.Parallel()
	ca := testca.New(t)
	server := newTestMux(t, ca, "s", nil)
	l, err := server.Listen(statProto("test"), peernet.MembersOnly)
	check(t, err)
	go func() { // exits when the mux closes
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = io.ReadFull(c, make([]byte, FullPacket))
			_, _ = c.Write(health{lastIndex: 7}.encode())
		}
	}()
	ready := make(chan struct{})
	var dials atomic.Int32
	g := &Group{transport: &transport{}}
	g.demand.Store(&demand{})
	g.cfg.Name, g.cfg.ID, g.cfg.Timings = "test", "c", DefaultTimings()
	g.cfg.Timings.Dial = time.Minute
	g.cfg.Mux = newTestMux(t, ca, "c", func(c *peernet.MuxConfig) {
		c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			dials.Add(1)
			<-ready
			return (&net.Dialer{}).DialContext(ctx, "tcp", addr)
		}
	})
	g.addresses = &addresses{servers: func() []Server {
		return []Server{{ID: "s", Addr: server.Addr().String()}}
	}}
	g.applyProgress = raftlog.NewAdapter(nil).Progress
	p := newProber(g)
	defer p.close()
	for range 3 {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Millisecond)
		if _, err := p.probe(ctx, "s"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("question without a connection: %v", err)
		}
		cancel()
	}
	close(ready)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if h, err := p.probe(ctx, "s"); err != nil || h.lastIndex != 7 {
		t.Errorf("answer %+v, %v", h, err)
	}
	if n := dials.Load(); n != 1 {
		t.Errorf("dialled %d times", n)
	}
}
