// Package clustertest runs several cluster nodes in one process and injects faults:
// kills, address changes, partitions and clock skew.
//
// The nodes use real TLS, Raft and files, with shortened timings. Under [testenv.Simulate]
// their network is in memory; otherwise they use loopback ports.
package clustertest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/test/testenv"
)

// Fleet is a cluster under test. Its nodes are stopped when the test ends.
type Fleet struct {
	t    testing.TB
	dir  string
	tune func(*cluster.Config)
	net  *network
	log  zerolog.Logger
	// onOpen is called with each cluster between Open and Run.
	onOpen   func(*cluster.Cluster)
	newPorts bool

	mu    sync.Mutex
	nodes []*Node
}

// Option changes a fleet before its nodes start.
type Option func(*Fleet)

// Tune calls f to adjust a node's configuration before each start.
func Tune(f func(*cluster.Config)) Option { return func(fl *Fleet) { fl.tune = f } }

// NewPorts makes a node bind new ports at each start.
//
// Name such a test TestAddressChange…, so that scripts/test runs it without the race
// detector. When a member's address changes, hashicorp/raft 1.7.3 rewrites the member
// under a lock that its updateLastAppended does not take. That function reads only the
// id, which stays the same, but the detector fails every test that is running.
func NewPorts() Option { return func(fl *Fleet) { fl.newPorts = true } }

// OnOpen sets a hook that runs between Open and Run on every node started later. Use it
// to register services and leader work.
func (f *Fleet) OnOpen(do func(*cluster.Cluster)) { f.onOpen = do }

// New returns a fleet without nodes.
func New(t testing.TB, options ...Option) *Fleet {
	t.Helper()
	f := &Fleet{t: t, dir: t.TempDir(), tune: func(*cluster.Config) {}, net: newNetwork(), log: zerolog.Nop()}
	if os.Getenv("COVEY_TEST_LOG") != "" {
		// Do not use t.Log, because memberlist logs after shutdown.
		f.log = zerolog.New(os.Stderr).With().Timestamp().Logger()
	}
	for _, o := range options {
		o(f)
	}
	t.Cleanup(f.close)
	return f
}

// Start returns a fleet whose n nodes are up and whose roles have settled.
func Start(t testing.TB, n int, options ...Option) *Fleet {
	t.Helper()
	testenv.Nodes(t, n)
	f := New(t, options...)
	f.Bootstrap()
	for range n - 1 {
		f.Join()
	}
	f.AwaitSettled()
	return f
}

// close kills all nodes. Graceful shutdown is tested elsewhere.
func (f *Fleet) close() {
	for _, n := range f.Nodes() {
		n.Kill()
	}
}

// Bootstrap creates and starts the first node.
func (f *Fleet) Bootstrap() *Node {
	f.t.Helper()
	n := f.add()
	if _, err := cluster.Init(f.t.Context(), n.Config()); err != nil {
		f.t.Fatalf("init node %d: %v", n.Number, err)
	}
	n.Start()
	n.AwaitReady()
	return n
}

// Join creates and starts another node.
func (f *Fleet) Join() *Node {
	f.t.Helper()
	return f.join((*cluster.Cluster).CreateJoinToken)
}

// JoinEphemeral creates and starts an ephemeral node.
func (f *Fleet) JoinEphemeral() *Node {
	f.t.Helper()
	return f.join((*cluster.Cluster).CreateEphemeralToken)
}

func (f *Fleet) join(create func(*cluster.Cluster, context.Context, time.Duration, int) (string, error)) *Node {
	f.t.Helper()
	var token string
	testenv.Eventually(f.t, "create a join token", func() (err error) {
		up := f.Up()
		if len(up) == 0 {
			return errors.New("no node is up")
		}
		ctx, cancel := context.WithTimeout(f.t.Context(), 5*time.Second)
		defer cancel()
		voter := up[max(slices.IndexFunc(up, func(n *Node) bool { return n.Cluster().KEK() != nil }), 0)]
		token, err = create(voter.Cluster(), ctx, time.Hour, 1)
		return err
	})
	return f.JoinWith(f.add(), token)
}

// JoinWith joins an uninitialized node with a token, and starts it.
func (f *Fleet) JoinWith(n *Node, token string) *Node {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(f.t.Context(), testenv.Timeout)
	defer cancel()
	if err := cluster.Join(ctx, n.Config(), token); err != nil {
		f.t.Fatalf("join node %d: %v", n.Number, err)
	}
	n.Start()
	n.AwaitReady()
	return n
}

// Empty returns an uninitialized node, for testing Init and Join.
func (f *Fleet) Empty() *Node { return f.add() }

func (f *Fleet) add() *Node {
	testenv.Nodes(f.t, len(f.Nodes())+1)
	f.mu.Lock()
	defer f.mu.Unlock()
	n := &Node{
		Number: len(f.nodes), Clock: &clock.Skewed{}, fleet: f,
		dir:  filepath.Join(f.dir, fmt.Sprintf("node-%d", len(f.nodes))),
		link: f.net.join(),
	}
	f.nodes = append(f.nodes, n)
	return n
}

// Nodes returns all nodes in creation order.
func (f *Fleet) Nodes() []*Node {
	f.mu.Lock()
	defer f.mu.Unlock()
	return append([]*Node(nil), f.nodes...)
}

// Up returns the running nodes.
func (f *Fleet) Up() []*Node {
	var up []*Node
	for _, n := range f.Nodes() {
		if n.Running() {
			up = append(up, n)
		}
	}
	return up
}

// Leader waits for a leader that all running nodes agree on, and returns it.
func (f *Fleet) Leader() *Node {
	f.t.Helper()
	var leader *Node
	testenv.Eventually(f.t, "agree on a leader", func() error {
		leader = nil
		up := f.Up()
		for _, n := range up {
			if n.Cluster().IsLeader() {
				leader = n
			}
		}
		if leader == nil {
			return errors.New("no leader")
		}
		for _, n := range up {
			if got := n.Cluster().Leader(); got != leader.Cluster().ID() {
				return fmt.Errorf("node %d reports leader %q", n.Number, got)
			}
		}
		return nil
	})
	return leader
}

// AwaitSettled waits until all running nodes agree on the members and see the expected
// number of voters: one below three nodes, three below seven, otherwise five.
func (f *Fleet) AwaitSettled() {
	f.t.Helper()
	testenv.Eventually(f.t, "settle roles", f.settled)
}

func (f *Fleet) settled() error {
	up := f.Up()
	members := 0
	voters := 0
	for i, n := range up {
		view := n.Cluster().View()
		if i > 0 && view.MemberCount() != members {
			return fmt.Errorf("node %d sees %d members, another sees %d", n.Number, view.MemberCount(), members)
		}
		members = view.MemberCount()
		voters = 0
		for _, m := range view.Members() {
			if m.Role == clusterpb.Role_ROLE_VOTER {
				voters++
			}
			if m.PeerAddress == "" || m.GossipAddress == "" {
				return fmt.Errorf("node %d has no address for %s", n.Number, m.ID)
			}
		}
		if want := wantVoters(len(view.PermanentMembers())); voters != want {
			return fmt.Errorf("node %d sees %d voters among %d members, want %d", n.Number, voters, members, want)
		}
		if n.Cluster().Leader() == "" {
			return fmt.Errorf("node %d has no leader", n.Number)
		}
	}
	return nil
}

func wantVoters(members int) int {
	switch {
	case members < 3:
		return 1
	case members < 7:
		return 3
	default:
		return 5
	}
}

// AwaitSameState waits until all running nodes have the same state, and returns
// its hash.
func (f *Fleet) AwaitSameState() string {
	f.t.Helper()
	var hash string
	testenv.Eventually(f.t, "have the same state", func() error {
		hash = ""
		for _, n := range f.Up() {
			h := n.Cluster().View().Hash()
			if hash != "" && h != hash {
				return fmt.Errorf("node %d at index %d differs", n.Number, n.Cluster().View().Index())
			}
			hash = h
		}
		return nil
	})
	return hash
}

// Observers returns the running nodes that are neither voters nor standbys.
func (f *Fleet) Observers() []*Node { return f.withRole(clusterpb.Role_ROLE_OBSERVER) }

// Voters returns the running voters.
func (f *Fleet) Voters() []*Node { return f.withRole(clusterpb.Role_ROLE_VOTER) }

func (f *Fleet) withRole(role clusterpb.Role) []*Node {
	var found []*Node
	for _, n := range f.Up() {
		if m := n.Cluster().View().Member(n.Cluster().ID()); m != nil && m.Role == role {
			found = append(found, n)
		}
	}
	return found
}

// Isolate silently drops all of a node's peer port traffic. Gossip is unaffected.
func (f *Fleet) Isolate(n *Node) { f.net.isolate(n.link, true) }

// Freeze is like Isolate, but the node's connections stay open, as those of a stopped process do.
func (f *Fleet) Freeze(n *Node) {
	f.net.mu.Lock()
	n.link.frozen = true
	f.net.mu.Unlock()
	f.Isolate(n)
}

// LimitMTU stalls each of a node's connections once it carries more than 1,200 bytes at a time.
func (f *Fleet) LimitMTU(n *Node) {
	f.net.mu.Lock()
	defer f.net.mu.Unlock()
	n.link.mtu = 1200
}

// Heal undoes Isolate, Freeze and LimitMTU.
func (f *Fleet) Heal(n *Node) {
	f.net.mu.Lock()
	n.link.frozen = false
	n.link.mtu = 0
	f.net.mu.Unlock()
	f.net.isolate(n.link, false)
}

// CutOneWay drops the connections that from dials to to. The reverse direction keeps
// working.
func (f *Fleet) CutOneWay(from, to *Node) { f.net.oneWay(from.link, to.link, true) }

// HealOneWay undoes CutOneWay.
func (f *Fleet) HealOneWay(from, to *Node) { f.net.oneWay(from.link, to.link, false) }

// PutValue commits, through n, a simple write that ValueOf can read back. It changes a queue,
// as a function does, because a non-voter may do that too.
func PutValue(ctx context.Context, n *Node, app string, value uint32) error {
	cmd := state.Put(&clusterpb.Source{Kind: string(state.QueueSource), App: app, Name: "value", CreatedByFunction: true, Tags: map[string]string{"value": fmt.Sprint(value)}})
	cmd.Actor = &clusterpb.Actor{Id: "test"}
	return n.Cluster().Submit(ctx, cmd)
}

// ValueOf returns the value that PutValue wrote, or 0.
func ValueOf(view *state.View, app string) uint32 {
	value, _ := strconv.ParseUint(view.Source(state.SourceKey{Kind: state.QueueSource, App: state.AppName(app), Name: "value"}).GetTags()["value"], 10, 32)
	return uint32(value)
}
