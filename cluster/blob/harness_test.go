package blob

import (
	"bytes"
	"context"
	"errors"
	"io"
	"iter"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/test/testenv"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var errDown = errors.New("node is down")

// cluster is a set of stores connected in memory.
type cluster struct {
	t  testing.TB
	mu sync.Mutex
	// order is the ring, the same for every digest unless ranked.
	order  []string
	ranked bool
	stores map[string]*Store
	down   map[string]bool
	// silent nodes are down, but believed to be up.
	silent  map[string]bool
	members map[string]Member
	named   map[Digest]bool // whether it is transient
	stale   bool
	// onGet may fail or change a chunk that a node sends, onCopy may fail a copy, and onFind may delay an answer.
	onGet  func(node string, offset int64, buf []byte) error
	onCopy func(to, from string) error
	onFind func(node string) time.Duration
	// gets counts the chunks, of chunk bytes, that each node has sent.
	gets  map[string]int
	chunk int
	dirs  map[string]string
}

func newCluster(t testing.TB, nodes ...string) *cluster {
	c := &cluster{
		t: t, order: nodes, stores: map[string]*Store{}, down: map[string]bool{},
		silent: map[string]bool{}, members: map[string]Member{},
		named: map[Digest]bool{}, gets: map[string]int{}, chunk: 100, dirs: map[string]string{},
	}
	for _, node := range nodes {
		c.dirs[node] = filepath.Join(t.TempDir(), node)
		c.open(node)
	}
	return c
}

func (c *cluster) config(node string) Config {
	cfg := DefaultConfig()
	cfg.Dir, cfg.Self, cfg.Transport = c.dirs[node], node, &wire{c, node}
	cfg.FreeMin, cfg.ScrubRate = 0, 1<<40
	cfg.Owners = func(d Digest) []string {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.ranked {
			return Rank(d, c.order)
		}
		return slices.Clone(c.order)
	}
	cfg.Member = func(node string) Member {
		c.mu.Lock()
		defer c.mu.Unlock()
		m := c.members[node]
		m.Alive = !c.down[node]
		return m
	}
	cfg.Referenced = func(context.Context) (iter.Seq2[Digest, bool], error) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.stale {
			return nil, errors.New("no contact to the cluster")
		}
		return maps.All(maps.Clone(c.named)), nil
	}
	return cfg
}

// open starts a node's store, or starts it again on the same directory.
func (c *cluster) open(node string, change ...func(*Config)) *Store {
	c.t.Helper()
	cfg := c.config(node)
	for _, f := range change {
		f(&cfg)
	}
	if old := c.stores[node]; old != nil {
		old.Close()
	}
	s, err := Open(cfg)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(s.Close)
	c.mu.Lock()
	c.stores[node] = s
	c.mu.Unlock()
	return s
}

func (c *cluster) setDown(down bool, nodes ...string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, node := range nodes {
		c.down[node] = down
	}
}

func (c *cluster) reference(digests ...Digest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, d := range digests {
		c.named[d] = false
	}
}

func (c *cluster) unreference(d Digest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.named, d)
}

// holders returns the nodes whose store has d, by node.
func (c *cluster) holders(d Digest) []string {
	var nodes []string
	for node, s := range c.stores {
		if s.present(d) {
			nodes = append(nodes, node)
		}
	}
	slices.Sort(nodes)
	return nodes
}

// wire implements Transport for a cluster.
type wire struct {
	c    *cluster
	self string
}

func (w *wire) to(node string) (*Store, error) {
	w.c.mu.Lock()
	defer w.c.mu.Unlock()
	if w.c.down[node] || w.c.silent[node] || w.c.stores[node] == nil {
		return nil, errDown
	}
	return w.c.stores[node], nil
}

func (w *wire) Has(_ context.Context, node string, digests []Digest) ([]bool, error) {
	s, err := w.to(node)
	if err != nil {
		return nil, err
	}
	return s.ServeHas(digests), nil
}

func (w *wire) Get(ctx context.Context, node string, d Digest, offset int64) (io.ReadCloser, int64, error) {
	s, err := w.to(node)
	if err != nil {
		return nil, 0, err
	}
	r, size, err := s.ServeGet(ctx, d, offset)
	if err != nil {
		return nil, 0, err
	}
	return &wireReader{ReadCloser: r, wire: w, ctx: ctx, node: node, offset: offset}, size, nil
}

// wireReader counts each chunk of a Get, and passes it to the cluster's onGet.
type wireReader struct {
	io.ReadCloser
	*wire
	ctx    context.Context
	node   string
	offset int64
}

func (r *wireReader) Read(p []byte) (int, error) {
	if _, err := r.to(r.node); err != nil || r.ctx.Err() != nil {
		return 0, errors.Join(err, r.ctx.Err())
	}
	r.c.mu.Lock()
	r.c.gets[r.node]++
	hook := r.c.onGet
	r.c.mu.Unlock()
	n, err := r.ReadCloser.Read(p[:min(len(p), r.c.chunk)])
	if err == nil && hook != nil {
		err = hook(r.node, r.offset, p[:n])
	}
	if err != nil {
		return 0, err
	}
	r.offset += int64(n)
	return n, nil
}

func (w *wire) Copy(ctx context.Context, node string, d Digest, from string, progress func(int64)) error {
	s, err := w.to(node)
	if err == nil && w.c.onCopy != nil {
		err = w.c.onCopy(node, from)
	}
	if err == nil {
		err = s.ServeCopy(ctx, CopyOrder{Digest: d, Writer: w.self, From: from}, progress)
	}
	if err == nil {
		_, err = w.to(node) // it may have died meanwhile
	}
	return err
}

func (w *wire) Find(ctx context.Context, node string, d Digest) (Holding, error) {
	s, err := w.to(node)
	if err != nil {
		return Holding{}, err
	}
	if w.c.onFind != nil && !backoff.Sleep(ctx, w.c.onFind(node)) {
		return Holding{}, ctx.Err()
	}
	return s.ServeFind(d), nil
}

func (w *wire) List(_ context.Context, node string, shard int) (Inventory, error) {
	s, err := w.to(node)
	if err != nil {
		return Inventory{}, err
	}
	return s.ServeList(shard), nil
}

func (w *wire) Fetch(ctx context.Context, node string, digests []Digest) (Fetched, error) {
	s, err := w.to(node)
	if err != nil {
		return Fetched{}, err
	}
	return s.ServeFetch(ctx, digests), nil
}

// content returns deterministic data for a seed.
func content(seed uint64, size int) []byte {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8)}).Read(b)
	return b
}

// mustPut writes a blob with all its replicas, and resets the counts of chunks.
func mustPut(t testing.TB, s *Store, data []byte) Digest {
	t.Helper()
	d, size, err := s.Put(t.Context(), bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	if d != Sum(data) || size != int64(len(data)) {
		t.Fatalf("put %d bytes as %s, %d", len(data), d, size)
	}
	testenv.Until(t, "the last replica is sent", func() bool { return s.late.Load() == 0 })
	if w, ok := s.cfg.Transport.(*wire); ok {
		w.c.change(func() { clear(w.c.gets) })
	}
	return d
}

func mustRead(t testing.TB, s *Store, d Digest, want []byte) {
	t.Helper()
	f, err := s.Open(t.Context(), d)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	got, err := io.ReadAll(f)
	if err != nil || !bytes.Equal(got, want) {
		t.Fatalf("read %d bytes (%v), want %d others", len(got), err, len(want))
	}
}

// corrupt changes one byte of a node's replica on disk.
func (c *cluster) corrupt(node string, d Digest) {
	c.t.Helper()
	path := c.stores[node].path(d)
	data, err := os.ReadFile(path)
	if err == nil {
		data[len(data)/2] ^= 1
		err = errors.Join(os.Remove(path), os.WriteFile(path, data, 0o555))
	}
	if err != nil {
		c.t.Fatal(err)
	}
}

// staged returns the files left in a node's staging directory.
func (c *cluster) staged(node string) int {
	files, err := os.ReadDir(filepath.Join(c.dirs[node], stagingDir))
	if err != nil {
		c.t.Fatal(err)
	}
	return len(files)
}
