package cluster_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/clustertest"
	"github.com/covey-dev/covey/cluster/gossip"
	"github.com/covey-dev/covey/cluster/peernet"
	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/test/testenv"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func keysOf(t *testing.T, n *clustertest.Node) *pki.Credentials {
	t.Helper()
	creds, err := pki.OpenCredentials(filepath.Join(n.Dir(), "keys"))
	check(t, err)
	return creds
}

func TestRemovalClosesOpenConnections(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		nodes := clustertest.Start(t, 2).Nodes()
		stays, goes := nodes[0].Cluster(), nodes[1].Cluster()
		connect := func(from, to *cluster.Cluster) (dialed, accepted net.Conn) {
			l, err := to.Listen("covey-test")
			check(t, err)
			dialed, err = from.Dial(t.Context(), to.ID(), "covey-test")
			check(t, err)
			t.Cleanup(func() { _ = dialed.Close() })
			accepted, err = l.Accept()
			check(t, err)
			return dialed, accepted
		}
		outbound, _ := connect(stays, goes)
		_, inbound := connect(goes, stays)
		check(t, stays.RemoveMember(t.Context(), goes.ID()))
		for name, conn := range map[string]net.Conn{"to": outbound, "from": inbound} {
			check(t, conn.SetReadDeadline(time.Now().Add(testenv.Timeout)))
			if _, err := conn.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("the connection %s the removed node is open: %v", name, err)
			}
		}
	})
}

// Meanwhile, the gossip key and the CA change too.
func TestNodeRejoinsAfterAllVotersWereReplaced(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 2)
		first, absent := fleet.Nodes()[0], fleet.Nodes()[1]
		absent.Kill()
		heir := fleet.Join()
		fleet.Join()
		fleet.AwaitSettled()
		testenv.Eventually(t, "rotate the CA", func() error { return first.Cluster().BeginCARotation(t.Context()) })
		testenv.Eventually(t, "remove the first voter", func() error { return heir.Cluster().RemoveMember(t.Context(), first.Cluster().ID()) })
		first.Kill()
		testenv.Eventually(t, "rotate the gossip key", func() error {
			if slices.Equal(keysOf(t, heir).GossipKey(), keysOf(t, absent).GossipKey()) {
				return errors.New("it is the same")
			}
			return nil
		})

		absent.Start()
		if _, err := absent.Cluster().Dial(t.Context(), heir.Cluster().ID(), "covey-rpc"); !errors.Is(err, cluster.ErrUnknownNode) {
			t.Errorf("dial a node that the state does not list: %v", err)
		}
		absent.Kill()
		at := "@" + heir.Cluster().PeerAddress()
		if err := cluster.Rejoin(t.Context(), absent.Config(), string(first.Cluster().ID())+at); err == nil {
			t.Fatal("rejoined through a node with another key")
		}
		if err := cluster.Rejoin(t.Context(), first.Config(), string(heir.Cluster().ID())+at); !errors.Is(err, cluster.ErrRemoved) {
			t.Errorf("a removed node rejoins: %v", err)
		}
		check(t, cluster.Rejoin(t.Context(), absent.Config(), string(heir.Cluster().ID())+at))
		absent.Start()
		awaitSeen(t, heir, absent)
		awaitSeen(t, absent, heir)
		fleet.AwaitSettled()
		fleet.AwaitSameState()
	})
}

// liar tells every node that it was removed, and that its data directory is an old copy.
type liar struct {
	clusterpb.UnimplementedControlServiceServer
	clusterpb.UnimplementedJoinServiceServer
	meta    *clusterpb.GossipMeta
	greeted chan struct{} // capacity 1
	asked   chan struct{} // capacity 1
}

func (l *liar) Hello(context.Context, *clusterpb.HelloRequest) (*clusterpb.HelloResponse, error) {
	select {
	case l.greeted <- struct{}{}:
	default:
	}
	return &clusterpb.HelloResponse{CallerBoot: 99, CallerMeta: l.meta}, nil
}

func (l *liar) Renew(context.Context, *clusterpb.RenewRequest) (*clusterpb.RenewResponse, error) {
	select {
	case l.asked <- struct{}{}:
	default:
	}
	return &clusterpb.RenewResponse{Removal: l.meta.GetSignature()}, nil
}

// announce returns gossip metadata for boot 99 at a wrong address.
func announce(t *testing.T, signer *pki.Credentials) *clusterpb.GossipMeta {
	t.Helper()
	meta := &clusterpb.GossipMeta{PeerAddress: "127.0.0.1:9"}
	var err error
	meta.PublicKey, meta.Signature, err = signer.Identity().Attest(cluster.BootStatement(99, meta))
	check(t, err)
	return meta
}

func TestNonVoterCannotMakeANodeExitOrDiscardItsData(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		nodes := clustertest.Start(t, 2, clustertest.Tune(longTimeouts)).Nodes()
		voter, cfg, creds := nodes[0], nodes[1].Config(), keysOf(t, nodes[1])
		nodes[1].Kill()
		port, err := cfg.Listen(cfg.Peer.Bind)
		check(t, err)
		mux, err := peernet.NewMux(peernet.MuxConfig{
			Listener: port, TLS: func() *tls.Config { return creds.TLS(time.Now) },
			Identify: func(*x509.Certificate) (raftgroup.NodeID, error) { return "any", nil },
		})
		check(t, err)
		lies, server := &liar{meta: announce(t, creds), greeted: make(chan struct{}, 1), asked: make(chan struct{}, 1)}, grpc.NewServer()
		clusterpb.RegisterControlServiceServer(server, lies)
		clusterpb.RegisterJoinServiceServer(server, lies)
		var serving sync.WaitGroup
		defer func() { server.Stop(); _ = mux.Close(); serving.Wait() }()
		for _, proto := range []string{"covey-rpc", "covey-join"} {
			l, err := mux.Listen(proto, peernet.AnyPeer)
			check(t, err)
			serving.Go(func() { _ = server.Serve(l) })
		}

		boot := voter.Cluster().Boot()
		voter.Kill()
		voter.Start()
		if got := voter.Cluster().Boot(); got != boot+1 || len(lies.greeted) == 0 {
			t.Errorf("boot %d follows %d, after %d greetings", got, boot, len(lies.greeted))
		}
		if err := voter.Cluster().CheckRemoved(t.Context()); err != nil || len(lies.asked) == 0 {
			t.Errorf("after %d questions: %v", len(lies.asked), err)
		}
	})
}

func TestGossipCannotRedirectRaft(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 2)
		leader, victim := fleet.Nodes()[0].Cluster(), fleet.Nodes()[1]
		id, raft := victim.Cluster().ID(), leader.GroupConfig("control")
		// pose gossips as the victim, and returns the address that Raft then gets for it.
		pose := func(meta *clusterpb.GossipMeta) string {
			cfg := fleet.Empty().Config()
			g, err := gossip.New(gossip.Config{
				ID: id, Boot: 99, Cluster: leader.ClusterID(), Key: keysOf(t, victim).GossipKey(), Bind: cfg.Gossip.Bind, Meta: meta,
				Admit: func(state.NodeID) error { return nil }, Timings: cfg.Timings.Gossip, Listen: cfg.ListenGossip,
				Known: func() map[state.NodeID][]string {
					return map[state.NodeID][]string{leader.ID(): {leader.GossipAddress()}}
				},
			})
			check(t, err)
			ctx, stop := context.WithCancel(t.Context())
			var running sync.WaitGroup
			running.Go(func() { _ = g.Run(ctx) })
			defer func() { stop(); _ = g.Close(); running.Wait() }()
			testenv.Eventually(t, "exchange states", func() error {
				if p, _ := g.Peer(leader.ID()); !p.Alive {
					return fmt.Errorf("the leader is %+v", p)
				}
				return nil
			})
			synctest.Wait()
			servers := raft.Servers()
			return servers[slices.IndexFunc(servers, func(s raftgroup.Server) bool { return s.ID == raftgroup.NodeID(id) })].Addr
		}
		if got := pose(announce(t, keysOf(t, fleet.Nodes()[0]))); got != victim.Cluster().PeerAddress() {
			t.Errorf("another member has moved the node to %s", got)
		}
		// A member can replay what the node signed at a former address.
		former := announce(t, keysOf(t, victim))
		if got := pose(former); got != former.GetPeerAddress() {
			t.Fatalf("the node's own announcement leads to %s", got)
		}
		if err := raft.Mux.Ping(t.Context(), former.GetPeerAddress(), raftgroup.NodeID(id)); err != nil {
			t.Errorf("no fallback to the replicated address: %v", err)
		}
	})
}

func TestNoBulkConnectionIsKeptForAMadeUpNode(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		c := clustertest.Start(t, 1).Nodes()[0].Cluster()
		if _, err := cluster.BulkConn(t.Context(), c, "made-up"); !errors.Is(err, cluster.ErrUnknownNode) {
			t.Errorf("got %v, want %v", err, cluster.ErrUnknownNode)
		}
	})
}
