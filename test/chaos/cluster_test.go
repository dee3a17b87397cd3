package chaos

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	corenode "github.com/covey-dev/covey/node"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

// waitTimeout bounds every wait for the cluster. It is generous because these tests do
// not measure speed.
const waitTimeout = 5 * time.Minute

// cluster is a set of nodes on a private network.
type cluster struct {
	conditions
	t       *testing.T
	net     *network
	journal *journal
	// bin and logs are the directories of the binaries and the node logs.
	bin, logs string
	nodes     []*machine
	token     string
	admin     *client.Client
	plain     *http.Client
	writers   *writers
	// voters is how many there should be. Only the operator changes it.
	voters int
	// skewed is held while a clock is wrong, so that the majority's stay right.
	skewed sync.Mutex
	// damaging is held while a node is damaged or replaced. It guards the rest.
	damaging     sync.Mutex
	lastLoss     time.Time
	spoiledBlobs map[string]bool
}

// newCluster starts a cluster under the given conditions, and waits until it is healthy.
func newCluster(t *testing.T, given conditions) *cluster {
	t.Helper()
	needTools(t)
	n := given.machines
	j, logs := newJournal(t)
	c := &cluster{t: t, net: newNetwork(t, netip.AddrFrom4([4]byte{10, 99, 0, 1})), journal: j, bin: t.TempDir(), logs: logs}
	c.conditions = given
	c.plain = &http.Client{Timeout: 20 * time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: maxWriters}}
	t.Cleanup(c.plain.CloseIdleConnections)
	c.voters, c.spoiledBlobs = 3, map[string]bool{}
	if err := errors.Join(buildSkewable(c.bin), testenv.Build(c.bin, "test/chaos/subscriber", "test/fixtures/durable", "plugins/examples/echo")); err != nil {
		t.Fatal(err)
	}
	for i := range n {
		c.nodes = append(c.nodes, newMachine(c, i+1))
	}
	first := c.nodes[0]
	if c.returnsTo != "" {
		first.program = c.returnsTo
	}
	if err := first.start("--init"); err != nil {
		t.Fatal(err)
	}
	testenv.Within(c.t, waitTimeout, "the first node is ready", func() error { return c.ready(first) })
	c.readToken(first)
	if c.earlierBuild == "" {
		c.fill(first)
	}
	join, err := c.client(first).CreateJoinToken(t.Context(), wire.JoinTokenRequest{Uses: n})
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range c.nodes[1:] {
		if err := m.start("--join", join.Token); err != nil {
			t.Fatal(err)
		}
	}
	c.awaitHealthy()
	if c.earlierBuild == "" {
		c.check(c.checkSkewable(c.nodes[n-1]))
	} else {
		c.fillByRequests()
	}
	c.net.separate(c.nodes, given.link)
	c.writers = c.startWriters()
	return c
}

func (c *cluster) readToken(m *machine) {
	token, err := corenode.ReadAdminToken(m.dir)
	c.check(err)
	c.token = token
	c.admin = c.client(c.nodes...)
}

// awaitHealthy waits until every node is ready and sees all others and all voters.
func (c *cluster) awaitHealthy() {
	c.t.Helper()
	clients := make([]*client.Client, len(c.nodes))
	for i, m := range c.nodes {
		clients[i] = c.client(m)
	}
	testenv.Within(c.t, waitTimeout, "the cluster is whole", func() error {
		for i, m := range c.nodes {
			if err := c.ready(m); err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Second)
			s, err := clients[i].Status(ctx)
			cancel()
			if err != nil {
				return err
			}
			if !s.Quorum || s.Leader == "" || s.Voters != c.voters || s.FaultTolerance == 0 || s.Alive != len(c.nodes) {
				return fmt.Errorf("%s sees %d voters, %d alive, leader %q, groups %+v", m.name, s.Voters, s.Alive, s.Leader, s.Groups)
			}
		}
		return nil
	})
}

func (c *cluster) ready(m *machine) error {
	_, err := c.ask(m, "/readyz?verbose")
	return err
}

// ask gets a page from one node.
func (c *cluster) ask(m *machine, path string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+m.api()+path, nil)
	if err != nil {
		return "", err
	}
	req.Header.Set("Authorization", "Bearer "+c.token)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, 4<<20))
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s%s: %s: %s", m.name, path, resp.Status, text)
	}
	return string(text), err
}

// eventsLeader finds the events leader, the only node that reports queue depths.
func (c *cluster) eventsLeader() (*machine, error) {
	for _, m := range c.nodes {
		if text, err := c.ask(m, "/metrics"); err == nil && strings.Contains(text, "\ncovey_events_oldest_seconds{") {
			return m, nil
		}
	}
	return nil, errors.New("no node leads the event plane")
}

// client returns an admin's client for the given nodes.
func (c *cluster) client(nodes ...*machine) *client.Client {
	c.t.Helper()
	cl, err := client.New(c.clientConfig(nodes...))
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(cl.Close)
	return cl
}

func (c *cluster) clientConfig(nodes ...*machine) client.Config {
	cfg := client.DefaultConfig()
	cfg.Confirm = func(string) error { return nil } // as with --yes
	cfg.Token = c.token
	for _, m := range nodes {
		cfg.Addresses = append(cfg.Addresses, m.api())
	}
	return cfg
}
