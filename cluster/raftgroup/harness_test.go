package raftgroup

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"go.uber.org/goleak"

	"github.com/covey-dev/covey/cluster/peernet"
	"github.com/covey-dev/covey/cluster/raftlog"
	"github.com/covey-dev/covey/internal/integrity"
	"github.com/covey-dev/covey/test/loopback"
	"github.com/covey-dev/covey/test/memnet"
	"github.com/covey-dev/covey/test/testca"
	"github.com/covey-dev/covey/test/testenv"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func byName(c *x509.Certificate) (NodeID, error) { return NodeID(c.Subject.CommonName), nil }

// record is a state machine: registers, a count and a hash over the whole history.
type record struct {
	mu      sync.Mutex
	state   recordState
	ballast int64   // zero bytes appended to each snapshot
	before  func()  // called in Apply, outside the lock
	errs    []error // ordering violations
}

type recordState struct {
	Index  Index
	Count  int
	Hash   [32]byte
	Values map[string]string
}

func newRecord() *record { return &record{state: recordState{Values: map[string]string{}}} }

func (r *record) Apply(index Index, data []byte) any {
	r.mu.Lock()
	before := r.before
	r.mu.Unlock()
	if before != nil {
		before()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if index <= r.state.Index {
		r.errs = append(r.errs, fmt.Errorf("applied %d after %d", index, r.state.Index))
	}
	r.state.Index = index
	r.state.Count++
	r.state.Hash = sha256.Sum256(append(r.state.Hash[:], data...))
	if key, value, ok := strings.Cut(string(data), "="); ok && len(data) < 1024 {
		r.state.Values[key] = value
	}
	return r.state.Count
}

func (r *record) Snapshot() (raftlog.Snapshot, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	b, err := json.Marshal(r.state)
	return frozen{b, r.ballast}, err
}

func (r *record) Restore(index Index, src io.Reader) error {
	var s recordState
	dec := json.NewDecoder(src)
	if err := dec.Decode(&s); err != nil {
		return err
	}
	ballast, err := io.Copy(io.Discard, io.MultiReader(dec.Buffered(), src))
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	s.Index = index
	r.state, r.ballast = s, ballast
	return nil
}

func (r *record) read() recordState {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.state
	s.Values = maps.Clone(s.Values)
	return s
}

func (r *record) get(key string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state.Values[key]
}

// frozen is a snapshot of a record.
type frozen struct {
	state   []byte
	ballast int64
}

func (f frozen) Write(w io.Writer) error {
	_, err := w.Write(f.state)
	zeros := make([]byte, 1<<20)
	for left := f.ballast; left > 0 && err == nil; left -= int64(len(zeros)) {
		_, err = w.Write(zeros[:min(left, int64(len(zeros)))])
	}
	return err
}

func (f frozen) Release() {}

// fastTimings are short, but leave room for the race detector on a shared core.
func fastTimings() Timings {
	return Timings{
		Heartbeat: time.Second, Election: time.Second, Lease: time.Second,
		RPC: 3 * time.Second, Dial: time.Second,
		Health: 600 * time.Millisecond, Reconcile: 200 * time.Millisecond,
		Stable: 200 * time.Millisecond, Replace: 3 * time.Second,
		Scrub: 500 * time.Millisecond, Repair: testenv.Timeout, Leaderless: 4 * time.Second,
	}
}

// stableLeader is for tests that are not about elections: the first leader stays in
// office however busy the machine is.
func stableLeader(c *Config) {
	c.Timings.Heartbeat, c.Timings.Election, c.Timings.Lease = 10*time.Second, 10*time.Second, 10*time.Second
}

// testCluster is one Raft group, with links that can be cut. Under testenv.Simulate its
// network is in memory, and otherwise on loopback.
type testCluster struct {
	t      testing.TB
	ca     *testca.Authority
	tune   func(*Config)
	closed sync.Once
	memory memnet.Network

	mu    sync.Mutex
	nodes []*node
	made  int                // nodes created so far; IDs are never reused
	known []Server           // returned by Config.Servers
	cut   map[[2]string]bool // by addresses, both directions
	conns map[*link]struct{}
}

// node is one machine in a testCluster. Its directory survives restarts.
type node struct {
	w     *testCluster
	id    NodeID
	addr  string
	dir   string
	fsm   *record
	mux   *peernet.Mux
	group *Group
	log   raftlog.LogStore // survives restarts, unless the test is about disks
	stop  func()
	exits chan error

	ran     chan error // gets the result of Run
	wantEnd error      // that result
}

// link is a dialed connection that the test can break.
type link struct {
	net.Conn
	w    *testCluster
	ends [2]string
}

func (l *link) Close() error {
	l.w.mu.Lock()
	delete(l.w.conns, l)
	l.w.mu.Unlock()
	return l.Conn.Close()
}

// newTestCluster creates n nodes and bootstraps the first. tune may be nil.
func newTestCluster(t testing.TB, n int, tune func(*Config)) *testCluster {
	t.Helper()
	w := &testCluster{
		t: t, ca: testca.New(t), tune: tune,
		cut: map[[2]string]bool{}, conns: map[*link]struct{}{},
	}
	t.TempDir() // so that directories are removed after the nodes have stopped
	t.Cleanup(w.close)
	for range n {
		w.add()
	}
	for _, nd := range w.nodes {
		nd.start()
	}
	if err := w.nodes[0].group.Bootstrap(); err != nil {
		t.Fatal(err)
	}
	w.leader()
	return w
}

// newVoters creates a cluster of n voters without autopilot.
func newVoters(t testing.TB, n int, tune func(*Config)) *testCluster {
	t.Helper()
	w := newTestCluster(t, n, func(c *Config) {
		c.ManualMembership = true
		if tune != nil {
			tune(c)
		}
	})
	for _, nd := range w.nodes[1:] {
		s := Server{ID: nd.id, Addr: nd.addr}
		testenv.Eventually(t, "a vote for "+string(nd.id), func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			g := w.leader().group
			if err := g.AddStandby(ctx, s); err != nil {
				return err
			}
			return g.AddVoter(ctx, s)
		})
	}
	return w
}

// add creates and lists a node without starting it.
func (c *testCluster) add() *node {
	c.t.Helper()
	address := c.memory.Address()
	if !testenv.Simulated() {
		address = loopback.Address(c.t)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.made++
	nd := &node{
		w: c, id: NodeID(fmt.Sprintf("node-%d", c.made)), addr: address,
		dir: filepath.Join(c.t.TempDir(), "group"), exits: make(chan error, 4),
		log: memStore{raft.NewInmemStore()},
	}
	c.nodes = append(c.nodes, nd)
	c.known = append(c.known, Server{ID: nd.id, Addr: nd.addr})
	return nd
}

func (c *testCluster) servers() []Server {
	c.mu.Lock()
	defer c.mu.Unlock()
	return append([]Server(nil), c.known...)
}

// forget takes a node off the list, as an operator's removal does.
func (c *testCluster) forget(id NodeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var kept []Server
	for _, s := range c.known {
		if s.ID != id {
			kept = append(kept, s)
		}
	}
	c.known = kept
}

func (c *testCluster) close() {
	c.closed.Do(func() {
		for _, nd := range c.nodes {
			nd.kill()
		}
	})
}

// onDisk keeps the log in a file. Most tests keep it in memory, because the disk is
// shared and slow.
func onDisk(c *Config) { c.Disk.Wrap = nil }

// start runs the node on its address and directory, as after a reboot.
func (nd *node) start() {
	w := nd.w
	w.t.Helper()
	if err := nd.tryStart(); err != nil {
		w.t.Fatal(err)
	}
}

func (nd *node) tryStart() error {
	w := nd.w
	l, err := w.listen(nd.addr)
	if err != nil {
		return err
	}
	nd.addr = l.Addr().String()
	tlsConfig := w.ca.Config(w.t, string(nd.id))
	nd.mux, err = peernet.NewMux(peernet.MuxConfig{
		Listener: l, TLS: func() *tls.Config { return tlsConfig }, Identify: byName,
		Dial: func(ctx context.Context, addr string) (net.Conn, error) { return w.dial(ctx, nd.addr, addr) },
	})
	if err != nil {
		return err
	}
	nd.fsm = newRecord()
	cfg := DefaultConfig()
	cfg.Name, cfg.Dir, cfg.ID, cfg.Advertise = "test", nd.dir, nd.id, nd.addr
	cfg.FSM, cfg.Mux, cfg.Servers = nd.fsm, nd.mux, w.servers
	cfg.Exit = func(err error) { nd.exits <- err }
	cfg.Timings = fastTimings()
	cfg.Disk.Reserve, cfg.Disk.Low = 0, 0
	cfg.Disk.Wrap = func(raftlog.LogStore) raftlog.LogStore { return nd.log }
	if testing.Verbose() && os.Getenv("COVEY_LOG") != "" {
		cfg.Logger = zerolog.New(zerolog.ConsoleWriter{Out: os.Stderr, TimeFormat: "05.000"}).With().Timestamp().Str("node", string(nd.id)).Logger()
	}
	if w.tune != nil {
		w.tune(&cfg)
	}
	nd.group, err = Open(cfg)
	if errors.Is(err, ErrConflictingLog) {
		if err = Repair(cfg, err); err == nil {
			// Unlike a real state, that of a diskRecord is outside the group's directory.
			return errors.Join(nd.mux.Close(), os.RemoveAll(filepath.Join(filepath.Dir(nd.dir), "state")), nd.tryStart())
		}
	}
	if err != nil {
		return errors.Join(err, nd.mux.Close())
	}
	ctx, cancel := context.WithCancel(context.Background())
	ran := make(chan error, 1)
	nd.ran = ran
	g, mux := nd.group, nd.mux
	go func() { ran <- g.Run(ctx) }() // nd.stop waits for it
	nd.stop = sync.OnceFunc(func() {
		cancel()
		if err := errors.Join(<-ran, g.Close(), mux.Close()); !errors.Is(err, nd.wantEnd) {
			w.t.Errorf("stop %s: %v", nd.id, err)
		}
	})
	return nil
}

// kill stops the node without notifying its peers.
func (nd *node) kill() {
	if nd.stop != nil {
		nd.stop()
	}
}

func (c *testCluster) listen(address string) (net.Listener, error) {
	if testenv.Simulated() {
		return c.memory.Listen(address)
	}
	return net.Listen("tcp", address)
}

func (c *testCluster) connect(ctx context.Context, address string) (net.Conn, error) {
	if testenv.Simulated() {
		return c.memory.Dial(ctx, address)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

func (c *testCluster) dial(ctx context.Context, from, to string) (net.Conn, error) {
	c.mu.Lock()
	broken := c.cut[[2]string{from, to}]
	c.mu.Unlock()
	if broken {
		<-ctx.Done() // packets are dropped
		return nil, ctx.Err()
	}
	conn, err := c.connect(ctx, to)
	if err != nil {
		return nil, err
	}
	l := &link{Conn: conn, w: c, ends: [2]string{from, to}}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cut[l.ends] {
		_ = conn.Close()
		return nil, errors.New("link cut")
	}
	c.conns[l] = struct{}{}
	return l, nil
}

// isolate cuts every link between some nodes and the rest; heal restores all links.
func (c *testCluster) isolate(nodes ...*node) {
	c.mu.Lock()
	var broken []*link
	for _, o := range c.nodes {
		if slices.Contains(nodes, o) {
			continue
		}
		for _, nd := range nodes {
			c.cut[[2]string{nd.addr, o.addr}] = true
			c.cut[[2]string{o.addr, nd.addr}] = true
		}
	}
	for l := range c.conns {
		if c.cut[l.ends] {
			broken = append(broken, l)
		}
	}
	c.mu.Unlock()
	for _, l := range broken {
		_ = l.Close()
	}
}

func (c *testCluster) heal() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.cut)
}

// leader waits for a leader that answers a linearizable read.
func (c *testCluster) leader() *node {
	c.t.Helper()
	var found *node
	testenv.Eventually(c.t, "a leader", func() error {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		err := errors.New("no leader")
		for _, nd := range c.nodes {
			if nd.group == nil || !nd.group.IsLeader() {
				continue
			}
			if _, err = nd.group.ReadIndex(ctx); err == nil {
				found = nd
				return nil
			}
		}
		return err
	})
	return found
}

// propose commits an entry through the current leader, with retries.
func (c *testCluster) propose(data string) Index {
	c.t.Helper()
	var index Index
	testenv.Eventually(c.t, "a commit", func() error {
		err := errors.New("no leader")
		for _, nd := range c.nodes {
			if nd.group == nil || !nd.group.IsLeader() {
				continue
			}
			ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
			defer cancel()
			if _, index, err = nd.group.Propose(ctx, []byte(data)); err == nil {
				return nil
			}
		}
		return err
	})
	return index
}

// agree waits until the given nodes have the same state.
func (c *testCluster) agree(nodes ...*node) {
	c.t.Helper()
	testenv.Eventually(c.t, "the same state everywhere", func() error {
		first := nodes[0].fsm.read()
		for _, nd := range nodes[1:] {
			if s := nd.fsm.read(); s.Hash != first.Hash || s.Count != first.Count {
				return fmt.Errorf("%s has %d entries, %s has %d", nodes[0].id, first.Count, nd.id, s.Count)
			}
		}
		return nil
	})
}

func (c *testCluster) others(not *node) []*node {
	var out []*node
	for _, nd := range c.nodes {
		if nd != not {
			out = append(out, nd)
		}
	}
	return out
}

// newTestMux serves on loopback as a node of the authority's cluster.
func newTestMux(t *testing.T, ca *testca.Authority, id NodeID, tune func(*peernet.MuxConfig)) *peernet.Mux {
	t.Helper()
	l, err := net.Listen("tcp", loopback.Address(t))
	if err != nil {
		t.Fatal(err)
	}
	base := ca.Config(t, string(id))
	cfg := peernet.MuxConfig{
		Listener: l, TLS: func() *tls.Config { return base }, Identify: byName,
		Registerer: prometheus.NewRegistry(),
	}
	if tune != nil {
		tune(&cfg)
	}
	m, err := peernet.NewMux(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	})
	return m
}

func check(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func wantDamage(t *testing.T, err error, name string) {
	t.Helper()
	if !errors.Is(err, integrity.ErrDamaged) || !strings.Contains(err.Error(), name) {
		t.Fatalf("got %v, want damage in %s", err, name)
	}
}
