package blob

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"testing"
	"time"
)

// cacheOnly starts the store of a node that is not in the ring. code stays in its cache.
func (c *cluster) cacheOnly(code []Digest, change ...func(*Config)) *Store {
	return c.cache("x", code, change...)
}

func (c *cluster) cache(node string, code []Digest, change ...func(*Config)) *Store {
	c.dirs[node] = c.t.TempDir()
	return c.open(node, append(change, func(cfg *Config) {
		cfg.CacheOnly, cfg.CacheMax = true, cacheMax
		cfg.Keep = func() iter.Seq[Digest] { return slices.Values(code) }
		cfg.Everywhere = cfg.Keep
	})...)
}

func TestCacheOnlyNodeNeedsAsManyOwnersAsAnyOther(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name        string
		nodes, down []string
		durable     bool
	}{
		{"before it knows any node", nil, nil, false},
		{"one node", []string{"a"}, nil, true},
		{"one node, which is down", []string{"a"}, []string{"a"}, false},
		{"two nodes", []string{"a", "b"}, nil, true},
		{"one of two is down", []string{"a", "b"}, []string{"b"}, false},
		{"one of three is down", []string{"a", "b", "c"}, []string{"a"}, true},
		{"two of three are down", []string{"a", "b", "c"}, []string{"a", "c"}, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, tc.nodes...)
			c.setDown(true, tc.down...)
			x := c.cacheOnly(nil)
			d, _, err := x.Put(t.Context(), bytes.NewReader(content(1, 500)))
			if tc.durable != (err == nil) || err != nil && !errors.Is(err, ErrNotDurable) {
				t.Fatalf("put: %v", err)
			}
			if got := c.holders(d); tc.durable && len(got) != len(tc.nodes)-len(tc.down)+1 {
				t.Errorf("the blob is on %v", got)
			}
		})
	}
}

func TestCachedCopyDoesNotCount(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "a")
	x := c.cacheOnly(nil)
	d := mustPut(t, x, content(1, 500))
	c.reference(d)
	c.erase(d, "a")
	if missing := x.Missing(t.Context(), []Digest{d}); len(missing) != 1 {
		t.Error("a deploy could skip the upload")
	}
	c.setDown(true, "x")
	if census, err := c.stores["a"].Census(t.Context(), true); err != nil || census.Lost != 1 || len(census.Unreachable) > 0 {
		t.Errorf("census %+v, %v", census, err)
	}
}

func isOrphaned(t *testing.T, s *Store, d Digest) bool {
	t.Helper()
	orphaned, err := s.Orphaned(t.Context(), d)
	if err != nil {
		t.Fatal(err)
	}
	return orphaned
}

func TestWriteThatOutlastsItsOwnersIsOrphaned(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "old", "new")
	c.change(func() { c.order = []string{"old"} })
	x := c.cacheOnly(nil)
	put := func() Digest {
		d, _, err := x.PutPinned(t.Context(), bytes.NewReader(content(1, 500)))
		if err != nil || isOrphaned(t, x, d) {
			t.Fatalf("orphaned at once, or %v", err)
		}
		return d
	}
	d := put()
	c.change(func() { c.order, c.members["old"] = []string{"old", "new"}, Member{Leaving: true} })
	if !isOrphaned(t, x, d) {
		t.Error("the write could be committed")
	}
	put() // the retry succeeds
	x.Unpin(d)
	if x.Unpin(d); len(x.sentTo) > 0 {
		t.Errorf("the store remembers %v", x.sentTo)
	}
}

func TestCacheOnlyNodePrunesAllButCode(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "a", "b")
	object, code := content(1, 500), content(2, 500)
	x := c.cacheOnly([]Digest{Sum(code)})
	c.reference(mustPut(t, x, object), mustPut(t, x, code))
	if n, err := x.PruneReplicas(t.Context()); err != nil || n != 1 || !x.present(Sum(code)) {
		t.Errorf("dropped %d, %v", n, err)
	}
	if !bytes.Equal(mustStream(t, x, Sum(object), 0), object) {
		t.Error("the object has changed")
	}
}

func TestCacheOnlyNodeBoundsItsDisk(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "a")
	code := content(0, cacheMax/4)
	x := c.cacheOnly([]Digest{Sum(code)})
	mustRead(t, x, mustPut(t, c.stores["a"], code), code)
	for i := range uint64(8) {
		mustPut(t, x, content(2*i+1, cacheMax/4))
		read := content(2*i+2, cacheMax/4)
		mustRead(t, x, mustPut(t, c.stores["a"], read), read)
		if _, size := x.Len(); size > cacheMax || !x.present(Sum(code)) {
			t.Fatalf("the cache has %d bytes, and the code is on %v", size, c.holders(Sum(code)))
		}
	}
	large := content(99, 2*cacheMax)
	mustRead(t, c.stores["a"], mustPut(t, x, large), large)
}

func TestCacheOnlyNodeHasNothingToMigrate(t *testing.T) {
	t.Parallel()
	c, b := newCluster(t, "a"), newBucket()
	remote := false
	x := c.cacheOnly(nil, func(cfg *Config) {
		cfg.Remote = func(context.Context) (Remote, error) { return b, nil }
		cfg.UsesRemote = func() bool { return remote }
	})
	mustPut(t, x, content(1, 500))
	remote = true
	if err := x.Migrate(t.Context()); err != nil || x.Usage().Pending > 0 || len(b.snapshot()) > 0 {
		t.Errorf("%+v after uploading %v: %v", x.Usage(), slices.Collect(maps.Keys(b.snapshot())), err)
	}
	if mustPut(t, x, content(2, 500)); len(b.snapshot()) != 1 {
		t.Error("a write has not reached the remote store")
	}
}

func TestCacheOnlyNodesFetchFromAllOwners(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "a", "b", "c", "d")
	x := c.cacheOnly(nil)
	first := map[string]bool{}
	for range 200 {
		owners := x.others(Digest{})[:ownerCount]
		first[owners[x.reads.Choose(owners, time.Now())]] = true
	}
	if got := slices.Sorted(maps.Keys(first)); !slices.Equal(got, []string{"a", "b", "c"}) {
		t.Errorf("fetches begin at %v", got)
	}
}
