// Package eventstest runs the broker of a cluster with one node, for tests.
package eventstest

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/covey-dev/covey/cluster/peernet"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/broker"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/test/memnet"
	"github.com/covey-dev/covey/test/testenv"
)

// Broker is the part of a broker that tests use.
type Broker interface {
	events.Log
	events.Store
	events.Inspector
	Sizes(ctx context.Context, app string) (map[string]uint64, error)
	// PoliciesChanged reloads the policies.
	PoliciesChanged()
}

// New returns the broker of a cluster with one node, which stops when the test finishes.
// If policy is nil, queues deliver only to requests that name them.
func New(t testing.TB, policy func(name string) events.Policy) *broker.Broker {
	t.Helper()
	if policy == nil {
		policy = func(string) events.Policy { return events.Policy{} }
	}
	b, stop, err := Start(t.TempDir(), policy, clock.System{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := stop(); err != nil {
			t.Errorf("stop event broker: %v", err)
		}
	})
	return b
}

// Start runs such a broker in dir, and waits until it leads. stop is idempotent.
func Start(dir string, policy func(name string) events.Policy, wall clock.Clock) (_ *broker.Broker, stop func() error, _ error) {
	group, err := soleVoter(dir)
	if err != nil {
		return nil, nil, err
	}
	b, err := broker.Open(broker.Config{
		Group: group, Policy: policy, Clock: wall, Fleet: largeNode{},
		Dates:           func() (time.Time, bool) { return wall.Now(), true },
		ShouldBootstrap: func(context.Context) (bool, error) { return true, nil },
		RequireFeatures: func(context.Context, []string) error { return nil },
		Live:            func() []string { return []string{string(group.ID)} },
		Dial:            func(context.Context, string) (*grpc.ClientConn, error) { return nil, errors.ErrUnsupported },
		Caller:          func(context.Context) string { return "" },
	})
	if err != nil {
		return nil, nil, errors.Join(err, group.Mux.Close())
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running errgroup.Group
	running.Go(func() error { return b.Run(ctx) })
	stop = sync.OnceValue(func() error {
		cancel()
		return errors.Join(running.Wait(), b.Close(), group.Mux.Close())
	})
	if testenv.Simulated() {
		synctest.Wait() // so that the first election takes no time
	}
	election, done := context.WithTimeout(ctx, testenv.Timeout)
	defer done()
	if _, err := b.Inspect(election, ""); err != nil {
		return nil, nil, errors.Join(err, stop())
	}
	return b, stop, nil
}

// soleVoter configures a group whose peer port no other node can reach.
func soleVoter(dir string) (raftgroup.Config, error) {
	var network memnet.Network
	g := raftgroup.DefaultConfig()
	broker.Tune(&g)
	g.Name = broker.GroupName
	g.Dir = filepath.Join(dir, "group")
	g.ID = "solo"
	g.Advertise = network.Address()
	g.Servers = func() []raftgroup.Server { return nil }
	g.Exit = func(err error) { panic(err) }
	g.ManualMembership = true
	g.Disk.Reserve = 0
	g.Disk.Low = 0
	g.Timings.Scrub = time.Hour
	g.Timings.Leaderless = testenv.Timeout
	port, err := network.Listen(g.Advertise)
	if err != nil {
		return g, err
	}
	g.Mux, err = peernet.NewMux(peernet.MuxConfig{
		Listener: port, TLS: func() *tls.Config { return nil },
		Identify: func(*x509.Certificate) (peernet.NodeID, error) { return "", errors.ErrUnsupported },
	})
	return g, err
}

// largeNode is a broker.Fleet with so many CPUs that a queue's window lets a test's calls begin at once.
type largeNode struct{}

func (largeNode) Warm(string, state.VersionKey) bool { return false }
func (largeNode) CPUs(string) int                    { return 64 }
func (largeNode) Holders([sha256.Size]byte) []string { return nil }
