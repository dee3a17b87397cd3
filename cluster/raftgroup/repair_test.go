package raftgroup

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/covey-dev/covey/cluster/raftlog"
	"github.com/covey-dev/covey/test/testenv"
)

// A repaired founder replays the first configuration, in which it is the only voter.
func TestRepairedMemberAbstainsUntilItHasCaughtUp(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		w := newTestCluster(t, 2, func(c *Config) { onDisk(c); c.ManualMembership = true })
		nd, other := w.nodes[0], w.nodes[1]
		var first raft.Log
		check(t, nd.group.store.GetLog(1, &first))
		nd.kill()
		check(t, raftlog.StartOver(nd.dir, "", nd.dir+".kept", 2, 5))
		nd.start()
		if err := nd.group.Bootstrap(); !errors.Is(err, ErrBootstrapped) {
			t.Fatalf("bootstrap after a repair: %v", err)
		}
		id, addr := raft.ServerID(nd.id), raft.ServerAddress(nd.addr)
		from := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(other.id), Addr: []byte(other.addr)}
		send := func(term uint64, entry *raft.Log) bool {
			var res raft.AppendEntriesResponse
			req := &raft.AppendEntriesRequest{RPCHeader: from, Term: term, PrevLogEntry: entry.Index - 1, PrevLogTerm: 1, Entries: []*raft.Log{entry}}
			testenv.Eventually(t, "a response", func() error { return other.group.transport.AppendEntries(id, addr, req, &res) })
			return res.Success
		}
		if send(4, &first) || !send(5, &first) {
			t.Fatal("the member must follow only leaders since its removal")
		}
		nd.kill()
		nd.start()
		other.group.transport.CloseStreams()
		if other.group.transport.RequestVote(id, addr, &raft.RequestVoteRequest{RPCHeader: from, Term: 5}, &raft.RequestVoteResponse{}) == nil {
			t.Error("the member answers a request for its vote")
		}
		if nd.group.raft.ReloadableConfig().HeartbeatTimeout != never {
			t.Error("the member would campaign")
		}
		send(5, &raft.Log{Index: 2, Term: 5, Type: raft.LogNoop})
		w.leader()
	})
}

func TestScrubExitsOnDamage(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		nd := newTestCluster(t, 1, onDisk).nodes[0]
		path := filepath.Join(nd.dir, "raft.db")
		check(t, os.Remove(path))
		testenv.Eventually(t, "an exit", func() error {
			if len(nd.exits) == 0 {
				return errors.New("still running")
			}
			return nil
		})
		wantDamage(t, <-nd.exits, path)
	})
}

// hashedRecord implements Hasher.
type hashedRecord struct{ *record }

func (r hashedRecord) Applied() Index { return r.read().Index }

func (r hashedRecord) Hash(index Index) (uint64, bool) {
	s := r.read()
	return binary.BigEndian.Uint64(s.Hash[:]), s.Index == index
}

func TestDivergedLeaderIsOutvotedAndHandsOver(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		w := newVoters(t, 3, func(c *Config) { c.FSM = hashedRecord{c.FSM.(*record)} })
		odd := w.leader()
		odd.fsm.mu.Lock()
		odd.fsm.state.Hash[0]++
		odd.fsm.mu.Unlock()
		w.propose("a=1")
		testenv.Eventually(t, "a mismatch", func() error {
			for _, nd := range w.nodes {
				if m := nd.group.Mismatch(); m == nil || m.Outvoted != (nd == odd) || odd.group.IsLeader() {
					return fmt.Errorf("%s reports %+v", nd.id, m)
				}
			}
			return nil
		})
	})
}

func TestMemberAbstainsUntilItHasWhatItsCloneAcknowledged(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		w := newVoters(t, 3, stableLeader)
		g := w.others(w.leader())[0].group
		target := w.propose("a=1") + 20
		done := make(chan error, 1)
		go func() { done <- g.AbstainUntil(t.Context(), target) }()
		testenv.Eventually(t, "abstain", func() error {
			if !g.abstains.Load() || g.raft.ReloadableConfig().HeartbeatTimeout != never {
				return errors.New("the member takes part in elections")
			}
			return nil
		})
		for range 20 {
			w.propose("a=2")
		}
		check(t, <-done)
		if g.abstains.Load() || g.raft.ReloadableConfig().HeartbeatTimeout == never {
			t.Error("the member still abstains")
		}
	})
}
