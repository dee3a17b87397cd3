package cluster_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clustertest"
	"github.com/covey-dev/covey/test/testenv"
)

// Both nodes restart at new addresses, with or without expired certificates. Only one
// node's peers.json has the other's address, as happens when gossip saw a change that
// could not be committed.
func TestAddressChangeOfAllNodesHealsThroughPeersFile(t *testing.T) {
	t.Parallel()
	for name, later := range map[string]time.Duration{"soon": 0, "after the certificates": 60 * 24 * time.Hour} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testenv.Simulate(t, func(t *testing.T) {
				fleet := clustertest.Start(t, 2, clustertest.NewPorts())
				fleet.AwaitSettled()
				nodes := fleet.Nodes()
				for _, n := range nodes {
					n.Kill()
					n.Clock.Skew(later)
				}
				b := nodes[1]
				b.Start()
				b.AwaitReady()
				savePeer(t, nodes[0], b.Cluster())
				nodes[0].Start()
				testenv.Eventually(t, "meet", func() error {
					for _, n := range nodes {
						for _, p := range n.Cluster().Peers() {
							if !p.Alive {
								return fmt.Errorf("node %d does not see %s", n.Number, p.Name)
							}
						}
					}
					return nil
				})
				fleet.AwaitSettled()
				if err := clustertest.PutValue(t.Context(), b, "app", 7); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// A node that starts while its peer is down must keep the peer's saved address.
func TestAddressChangeOfAbsentNodeSurvivesRestart(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 2, clustertest.NewPorts())
		fleet.AwaitSettled()
		a, b := fleet.Nodes()[0], fleet.Nodes()[1]
		b.Kill()
		a.Kill()
		savePeer(t, a, b.Cluster(), "127.0.0.1:1", "127.0.0.1:2")
		want := savedPeers(t, a)
		a.Start()
		a.AwaitReady()
		if err := clustertest.PutValue(t.Context(), a, "app", 7); err != nil { // trigger a peer update
			t.Fatal(err)
		}
		a.Stop()
		if got := savedPeers(t, a); got != want {
			t.Errorf("peers.json has become %s, was %s", got, want)
		}
	})
}

// savePeer writes a peer's addresses to a node's peers.json. They default to the peer's
// current ones.
func savePeer(t *testing.T, n *clustertest.Node, peer *cluster.Cluster, addresses ...string) {
	t.Helper()
	if len(addresses) == 0 {
		addresses = []string{peer.PeerAddress(), peer.GossipAddress()}
	}
	text, err := json.Marshal([]map[string]string{{"id": string(peer.ID()), "peer": addresses[0], "gossip": addresses[1]}})
	if err == nil {
		err = os.WriteFile(filepath.Join(n.Dir(), "peers.json"), text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// savedPeers returns a node's peers.json in normalized form.
func savedPeers(t *testing.T, n *clustertest.Node) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(n.Dir(), "peers.json"))
	var peers []map[string]string
	if err == nil {
		err = json.Unmarshal(text, &peers)
	}
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(peers)
}
