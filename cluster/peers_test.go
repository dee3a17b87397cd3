package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/clustertest"
	"github.com/covey-dev/covey/cluster/peernet"
	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/test/testenv"
)

// notifications records a node's callbacks.
type notifications struct {
	mu    sync.Mutex
	warm  map[string]bool
	peers []cluster.Peer
}

func TestPeerAndWarmCallbacks(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		var mu sync.Mutex
		all := map[string]*notifications{}
		fleet := clustertest.Start(t, 2, clustertest.Tune(func(c *cluster.Config) {
			to := &notifications{warm: map[string]bool{}}
			mu.Lock()
			all[c.Name] = to
			mu.Unlock()
			c.OnWarm = func(node state.NodeID, f uint64, warm bool) {
				to.mu.Lock()
				defer to.mu.Unlock()
				to.warm[fmt.Sprintf("%s/%d", node, f)] = warm
			}
			c.OnPeers = func(peers []cluster.Peer) {
				to.mu.Lock()
				defer to.mu.Unlock()
				to.peers = peers
			}
		}))
		a, b := fleet.Nodes()[0].Cluster(), fleet.Nodes()[1]
		id := b.Cluster().ID()
		at := func() *notifications {
			mu.Lock()
			defer mu.Unlock()
			return all["node-a"]
		}
		b.Cluster().AnnounceWarm(42, true)
		testenv.Eventually(t, "hear of the warm function", func() error {
			to := at()
			to.mu.Lock()
			defer to.mu.Unlock()
			if !to.warm[fmt.Sprintf("%s/42", id)] {
				return fmt.Errorf("told %v", to.warm)
			}
			if i := slices.IndexFunc(to.peers, func(p cluster.Peer) bool { return p.ID == id }); i < 0 || !to.peers[i].Alive {
				return fmt.Errorf("told of peers %+v", to.peers)
			}
			return nil
		})
		b.Kill()
		testenv.Eventually(t, "hear of the death", func() error {
			for _, p := range a.Peers() {
				if p.ID == id && p.Alive {
					return errors.New("killed node is seen alive")
				}
			}
			return nil
		})
	})
}

// whoServer responds with the caller's node ID.
type whoServer interface {
	Who(context.Context) (string, error)
}

type who struct{}

func (who) Who(ctx context.Context) (string, error) {
	id, ok := cluster.PeerID(ctx)
	if !ok {
		return "", errors.New("caller is unknown")
	}
	return string(id), nil
}

func whoDesc() *grpc.ServiceDesc {
	return &grpc.ServiceDesc{
		ServiceName: "test.Who", HandlerType: (*whoServer)(nil),
		Methods: []grpc.MethodDesc{{
			MethodName: "Who",
			Handler: func(srv any, ctx context.Context, dec func(any) error, mw grpc.UnaryServerInterceptor) (any, error) {
				in := &emptypb.Empty{}
				if err := dec(in); err != nil {
					return nil, err
				}
				return mw(ctx, in, &grpc.UnaryServerInfo{Server: srv, FullMethod: "/test.Who/Who"},
					func(ctx context.Context, _ any) (any, error) {
						id, err := srv.(whoServer).Who(ctx)
						return wrapperspb.String(id), err
					})
			},
		}},
	}
}

// Both gRPC services and raw connections work, and each end can identify the other.
func TestOtherPackagesTalkOverThePeerPort(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.New(t)
		fleet.OnOpen(func(c *cluster.Cluster) {
			c.RegisterService(whoDesc(), who{})
			c.Require(query.Member, "/test.Who/Who")
		})
		fleet.Bootstrap()
		fleet.Join()
		ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
		defer cancel()
		a, b := fleet.Nodes()[0].Cluster(), fleet.Nodes()[1].Cluster()
		conn, err := a.Conn(ctx, b.ID())
		if err != nil {
			t.Fatal(err)
		}
		out := &wrapperspb.StringValue{}
		if err := conn.Invoke(ctx, "/test.Who/Who", &emptypb.Empty{}, out); err != nil || out.GetValue() != string(a.ID()) {
			t.Errorf("handler saw %q, %v; want %s", out.GetValue(), err, a.ID())
		}

		l, err := b.Listen("covey-test")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		done := make(chan error, 1)
		go func() {
			c, err := l.Accept()
			if err == nil {
				if id, ok := peernet.PeerOf(c); !ok || string(id) != string(a.ID()) {
					err = fmt.Errorf("listener saw %s", id)
				}
				_, werr := io.WriteString(c, "hello")
				err = errors.Join(err, werr, c.Close())
			}
			done <- err
		}()
		c, err := a.Dial(ctx, b.ID(), "covey-test")
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(c); string(got) != "hello" {
			t.Errorf("read %q, %v", got, err)
		}
		_ = c.Close()
		if err := <-done; err != nil {
			t.Error(err)
		}
		if _, err := a.Dial(ctx, "nobody", "covey-test"); !errors.Is(err, cluster.ErrUnknownNode) {
			t.Errorf("dial of an unknown node: %v, want ErrUnknownNode", err)
		}
	})
}

// A join token cannot be used to impersonate a member, and only voters may send CA
// keys.
func TestMembersCannotBeImpersonated(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 2)
		ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
		defer cancel()
		a, b := fleet.Nodes()[0].Cluster(), fleet.Nodes()[1].Cluster()
		token, err := a.CreateJoinToken(ctx, time.Hour, 0)
		if err != nil {
			t.Fatal(err)
		}
		before := a.View().Member(b.ID())
		if err := cluster.JoinAs(ctx, fleet.Empty().Config(), token, b.ID()); !errors.Is(err, cluster.ErrBadCredential) {
			t.Errorf("join under a member's id: %v, want ErrBadCredential", err)
		}
		if got := a.View().Member(b.ID()); got.Name != before.Name {
			t.Error("member's record was changed")
		}
		if err := b.PushKeys(ctx, a.ID()); !errors.Is(err, cluster.ErrDenied) {
			t.Errorf("keys from a node that does not vote: %v, want ErrDenied", err)
		}
	})
}

// Leader work runs once per term on one node at a time, and the cluster accepts writes
// afterward.
func TestLeadershipFlaps(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		var running, most, runs atomic.Int64
		fleet := clustertest.New(t)
		fleet.OnOpen(func(c *cluster.Cluster) {
			c.LeaderWork(func(ctx context.Context) {
				runs.Add(1)
				if n := running.Add(1); n > most.Load() {
					most.Store(n)
				}
				<-ctx.Done()
				running.Add(-1)
			})
		})
		fleet.Bootstrap()
		fleet.Join()
		fleet.Join()
		fleet.AwaitSettled()
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		for round := range testenv.Size(5, 200) {
			old := fleet.Leader()
			testenv.Eventually(t, "hand over", func() error {
				if !old.Cluster().IsLeader() {
					return nil
				}
				short, cancel := context.WithTimeout(ctx, 2*time.Second)
				defer cancel()
				return old.Cluster().TransferLeadership(short)
			})
			if err := clustertest.PutValue(ctx, fleet.Nodes()[round%3], "flap", uint32(round+1)); err != nil {
				t.Fatalf("round %d: %v", round, err)
			}
		}
		fleet.AwaitSameState()
		if runs.Load() < int64(testenv.Size(5, 200)) {
			t.Errorf("leader work ran %d times", runs.Load())
		}
		// Two leaders may overlap until the old one's lease expires.
		if most.Load() > 2 {
			t.Errorf("leader work ran on %d nodes at a time", most.Load())
		}
	})
}

func TestLifeCycleInAnyOrder(t *testing.T) {
	t.Parallel()
	fleet := clustertest.New(t)
	n := fleet.Empty()
	if _, err := cluster.Init(t.Context(), n.Config()); err != nil {
		t.Fatal(err)
	}
	open := func() *cluster.Cluster {
		t.Helper()
		c, err := cluster.Open(n.Config())
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	// Close before Run, and twice.
	c := open()
	if err := errors.Join(c.Close(), c.Close()); err != nil {
		t.Errorf("close before run: %v", err)
	}
	if err := c.Run(t.Context()); err == nil {
		t.Error("closed cluster runs")
	}
	// Two concurrent Close calls race with Run.
	c = open()
	var wg sync.WaitGroup
	wg.Go(func() { _ = c.Run(t.Context()) })
	wg.Go(func() { _ = c.Close() })
	wg.Go(func() { _ = c.Close() })
	wg.Wait()
	// Run with a canceled context.
	c = open()
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := c.Run(ended); err != nil {
		t.Errorf("run with a canceled context: %v", err)
	}
	if err := c.Run(t.Context()); err == nil {
		t.Error("cluster runs twice")
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}
	// A failed Open must release everything that the next one needs.
	other := fleet.Bootstrap()
	cfg := n.Config()
	cfg.Peer.Bind = other.Cluster().PeerAddress()
	if _, err := cluster.Open(cfg); err == nil {
		t.Error("opened on a port that is taken")
	}
	n.Start()
	n.AwaitReady()
	if c := n.Cluster(); c.View().Member(c.ID()).Role == clusterpb.Role_ROLE_UNSPECIFIED {
		t.Error("the node has no role")
	}
}

// Retrying after a lost response must not leave an orphaned member.
func TestInterruptedJoinKeepsNodeID(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.New(t)
		first := fleet.Bootstrap()
		ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
		defer cancel()
		token, err := first.Cluster().CreateJoinToken(ctx, time.Hour, 1)
		if err != nil {
			t.Fatal(err)
		}
		n := fleet.Empty()
		tooShort, cancelShort := context.WithTimeout(ctx, time.Nanosecond)
		defer cancelShort()
		if err := cluster.Join(tooShort, n.Config(), token); err == nil {
			t.Fatal("join without time succeeded")
		}
		for range 2 {
			if err := cluster.Join(ctx, n.Config(), token); err != nil {
				t.Fatal(err)
			}
		}
		if got := first.Cluster().View().MemberCount(); got != 2 {
			t.Errorf("%d members, want 2", got)
		}
	})
}
