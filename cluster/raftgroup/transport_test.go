package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/covey-dev/covey/cluster/peernet"
	"github.com/covey-dev/covey/test/memnet"
	"github.com/covey-dev/covey/test/testca"
	"github.com/covey-dev/covey/test/testenv"
)

// electionsAfterStalls stalls the disks of the given nodes for 2.5 leases per round and
// counts the elections that follow. Outside a soak run all timings are four times the
// defaults, so that a busy machine causes no election of its own.
func electionsAfterStalls(t *testing.T, rounds int, vouchAfter time.Duration, pick func(w *testCluster, leader *node) []*node) uint64 {
	t.Helper()
	f, scale := newFaults(), testenv.Size[time.Duration](4, 1)
	w := newVoters(t, 3, func(c *Config) {
		f.tune(c)
		c.Timings = DefaultTimings()
		c.Timings.Heartbeat *= scale
		c.Timings.Election *= scale
		c.Timings.Lease *= scale
		c.Disk.StallMax *= scale
		c.heartbeatWait = vouchAfter
	})
	w.propose("a=0")
	before := w.leader().group.Term()
	for range rounds {
		for _, nd := range pick(w, w.leader()) {
			f.of(nd).stall(scale * time.Second)
		}
		w.propose("a=1")
	}
	w.agree(w.nodes...)
	return w.leader().group.Term() - before
}

// TestHeartbeats compares the ways of handling heartbeats; see the transport type.
func TestHeartbeats(t *testing.T) {
	t.Parallel()
	followers := func(w *testCluster, leader *node) []*node { return w.others(leader) }
	tests := []struct {
		name       string
		vouchAfter time.Duration
		pick       func(*testCluster, *node) []*node
		elections  bool
	}{
		{"one follower", 0, func(w *testCluster, l *node) []*node { return w.others(l)[:1] }, false},
		{"leader", 0, func(_ *testCluster, l *node) []*node { return []*node{l} }, false},
		{"both followers", 0, followers, false},
		{"all", 0, func(w *testCluster, _ *node) []*node { return w.nodes }, false},
		// The plain queue, as if the library's fast path were merely switched off.
		{"both followers without confirmAlive", time.Hour, followers, true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			n := electionsAfterStalls(t, testenv.Size(1, 20), tt.vouchAfter, tt.pick)
			if (n > 0) != tt.elections {
				t.Errorf("%d elections after the stalls, want some: %v", n, tt.elections)
			}
		})
	}
}

// fakeRaft is a raftState with fixed values.
type fakeRaft struct {
	state  raft.RaftState
	term   uint64
	leader raft.ServerID
}

func (p fakeRaft) State() raft.RaftState                    { return p.state }
func (p fakeRaft) CurrentTerm() uint64                      { return p.term }
func (p fakeRaft) LastIndex() uint64                        { return 7 }
func (fakeRaft) GetConfiguration() raft.ConfigurationFuture { return nil }

func (p fakeRaft) LeaderWithID() (raft.ServerAddress, raft.ServerID) {
	return "", p.leader
}

func TestTransportConfirmsOnlyCurrentLeader(t *testing.T) {
	t.Parallel()
	heartbeat := &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ID: []byte("boss")}, Term: 5}
	tests := []struct {
		name string
		raft raftState
		cmd  any
		want bool
	}{
		{"follower of the sender", fakeRaft{raft.Follower, 5, "boss"}, heartbeat, true},
		{"newer term here", fakeRaft{raft.Follower, 6, "boss"}, heartbeat, false},
		{"older term here", fakeRaft{raft.Follower, 4, "boss"}, heartbeat, false},
		{"candidate", fakeRaft{raft.Candidate, 5, "boss"}, heartbeat, false},
		{"leader", fakeRaft{raft.Leader, 5, "boss"}, heartbeat, false},
		{"shut down", fakeRaft{raft.Shutdown, 5, "boss"}, heartbeat, false},
		{"follower of another", fakeRaft{raft.Follower, 5, "other"}, heartbeat, false},
		{"follower without a leader", fakeRaft{raft.Follower, 5, ""}, &raft.AppendEntriesRequest{Term: 5}, false},
		{"not a heartbeat", fakeRaft{raft.Follower, 5, "boss"}, &raft.RequestVoteRequest{Term: 5}, false},
		{"before raft is there", nil, heartbeat, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			var tr transport
			if tt.raft != nil {
				tr.watch(tt.raft)
			}
			response := make(chan raft.RPCResponse, 1)
			if got := tr.confirmAlive(raft.RPC{Command: tt.cmd, RespChan: response}); got != tt.want {
				t.Fatalf("confirmed %v, want %v", got, tt.want)
			}
			if !tt.want {
				return
			}
			resp := (<-response).Response.(*raft.AppendEntriesResponse)
			if !resp.Success || resp.Term != 5 || resp.LastLog != 7 {
				t.Errorf("answered %+v", resp)
			}
		})
	}
}

func TestDialIntoPartitionIsBounded(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		m := newTestMux(t, testca.New(t), "c", func(c *peernet.MuxConfig) {
			var memory memnet.Network
			port, err := memory.Listen(memory.Address())
			check(t, err, c.Listener.Close())
			c.HandshakeTimeout, c.Listener = time.Hour, port
			c.Dial = func(ctx context.Context, _ string) (net.Conn, error) { <-ctx.Done(); return nil, ctx.Err() }
		})
		ctx, cancel := context.WithCancel(t.Context())
		s := &stream{mux: m, dialMax: 2 * time.Second, ctx: ctx, cancel: cancel}
		start := time.Now()
		if _, err := s.Dial(joinAddr("n", "x:1"), time.Hour); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("error %v", err)
		}
		if took := time.Since(start); took != 2*time.Second {
			t.Errorf("took %v", took)
		}
		go func() { time.Sleep(time.Second); cancel() }() // the group closes
		if _, err := s.Dial("x:1", 0); !errors.Is(err, context.Canceled) {
			t.Errorf("error %v", err)
		}
	})
}

func TestSplitAddrUndoesJoinAddr(t *testing.T) {
	t.Parallel()
	for _, id := range []NodeID{"n", "6f1c", ""} {
		gotID, addr := splitAddr(joinAddr(id, "[::1]:7071"))
		if gotID != id || addr != "[::1]:7071" {
			t.Errorf("got %q %q", gotID, addr)
		}
	}
	if id, addr := splitAddr("host:1"); id != "" || addr != "host:1" {
		t.Errorf("plain address: %q %q", id, addr)
	}
	if s := fmt.Sprint(Observer, Standby, Voter, Role(9)); s != "observer standby voter role(9)" {
		t.Error(s)
	}
}

func FuzzHealth(f *testing.F) {
	f.Add(int64(-1), uint64(3), uint64(1<<63))
	f.Fuzz(func(t *testing.T, contact int64, term, index uint64) {
		want := health{lastContact: time.Duration(contact), lastTerm: term, lastIndex: index}
		b := want.encode()
		if got := decodeHealth(b); got != want || len(b) != FullPacket {
			t.Errorf("%+v became %+v", want, got)
		}
	})
}
