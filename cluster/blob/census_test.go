package blob

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/test/testenv"
)

// repair restarts a node and has it repair until the test ends. The test must be in a bubble.
func (c *cluster) repair(node string, change ...func(*Config)) *Store {
	s := c.open(node, change...)
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); s.Repair(ctx) }()
	c.t.Cleanup(func() { stop(); <-done })
	return s
}

// after lets time pass in a bubble.
func after(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// erase deletes a blob's files behind the backs of some nodes.
func (c *cluster) erase(d Digest, nodes ...string) {
	c.t.Helper()
	for _, node := range nodes {
		if err := os.Remove(c.stores[node].path(d)); err != nil {
			c.t.Fatal(err)
		}
	}
}

func (c *cluster) change(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func (c *cluster) count(node string) Census {
	c.t.Helper()
	census, err := c.stores[node].Census(c.t.Context(), false)
	if err != nil {
		c.t.Fatal(err)
	}
	return census
}

func (c *cluster) wantOn(when string, d Digest, nodes ...string) {
	c.t.Helper()
	if got := c.holders(d); !slices.Equal(got, nodes) {
		c.t.Errorf("%s: on %v, want %v", when, got, nodes)
	}
}

func TestRepairReplacesOwnersThatStayUnreachableOrAreRemoved(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c := newCluster(t, "a", "b", "c", "d", "e")
		d := mustPut(t, c.stores["a"], content(1, 300))
		c.reference(d)
		s := c.repair("e")
		for _, down := range []bool{true, false, true} {
			c.setDown(down, "b")
			s.Wake()
			after(29 * time.Second)
			c.wantOn("after a short outage", d, "a", "b", "c")
		}
		after(2 * time.Second)
		c.wantOn("after 30 s", d, "a", "b", "c", "d")
		c.change(func() { c.order = c.order[1:] })
		s.Wake()
		after(time.Second)
		c.wantOn("after a removal", d, "a", "b", "c", "d", "e")
	})
}

func TestRepairTakesTheFewestCopiesFirstAndPassesOverFullDisks(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c := newCluster(t, "a", "b", "c", "d")
		var single []Digest
		for i := range 20 {
			d := mustPut(t, c.stores["a"], content(uint64(i), 10))
			c.reference(d)
			if c.erase(d, "c"); i%2 == 0 {
				c.erase(d, "b")
				single = append(single, d)
			}
		}
		c.open("c", func(cfg *Config) { cfg.FS, cfg.Watermark = newFaultFS(), 1<<60 })
		slices.SortFunc(single, compare)
		census, err := c.stores["a"].count(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if todo := slices.Concat(census.work["d"][:]...); len(todo) != 20 || !slices.Equal(todo[:10], single) || census.work["c"] != nil {
			t.Errorf("d is to fetch %v, and the full node %v", todo, census.work["c"])
		}
		if census.Short != 20 || census.Tolerance != 0 || !slices.Equal(census.Full, []string{"c"}) {
			t.Errorf("before the repair: %+v", census.Census)
		}
		c.repair("a")
		after(time.Second)
		if got := c.count("a"); got.Short != 0 || got.Tolerance != 1 {
			t.Errorf("after the repair: %+v", got)
		}
	})
}

func TestRepairReportsWhyItFails(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c := newCluster(t, "a", "b")
		d := mustPut(t, c.stores["a"], content(1, 50))
		c.reference(d)
		c.erase(d, "b")
		c.onGet = func(_ string, _ int64, buf []byte) error { buf[0]++; return nil }
		c.repair("a")
		after(15 * time.Second)
		if got := c.count("a"); got.Lasting != 1 || got.Failure == "" {
			t.Errorf("with a lying source: %+v", got)
		}
		c.change(func() { c.onGet = nil })
		after(15 * time.Second)
		if got := c.count("a"); got.Short != 0 || got.Failure != "" {
			t.Errorf("afterwards: %+v", got)
		}
	})
}

func TestBlobIsLostOnlyWhenEveryMemberSaysSo(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c := newCluster(t, "a", "b", "c", "d")
		d := mustPut(t, c.stores["a"], content(1, 300))
		c.reference(d, mustPut(t, c.stores["d"], content(2, 300)))
		c.erase(d, "a", "b")
		check := func(when string, lost bool) {
			t.Helper()
			after(time.Second)
			got := c.count("d")
			if got.Lost+got.Unavailable != 1 || (got.Lost == 1) != lost || !slices.Equal(got.Absent, []Digest{d}) || !lost && got.Tolerance != 0 {
				t.Errorf("%s: %+v", when, got)
			}
			_, opened := c.stores["d"].Open(t.Context(), d)
			_, streamed := c.stores["d"].Stream(t.Context(), d, 0)
			for _, err := range []error{opened, streamed} {
				if _, absent := errors.AsType[*LostError](err); !absent || errors.Is(err, ErrLost) != lost {
					t.Errorf("%s: %v", when, err)
				}
			}
		}
		c.setDown(true, "c")
		check("while its holder is down", false)
		c.setDown(false, "c")
		c.silent["c"] = true
		check("while its holder does not answer", false)
		c.silent["c"] = false
		if missing := c.stores["d"].Missing(t.Context(), []Digest{d}); len(missing) > 0 {
			t.Error("it is missing although its holder is back")
		}
		c.erase(d, "c")
		check("once every node lacks it", true)

		behind := c.open("d", func(cfg *Config) { cfg.Sync = func(context.Context) error { return errDown } })
		if _, err := behind.Open(t.Context(), d); err == nil || errors.Is(err, ErrLost) {
			t.Errorf("on a node that may not know all members: %v", err)
		}
	})
}

func TestToleranceCountsOldAndRecentBlobs(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		voters, want int
		change       func(*cluster, Digest)
	}{
		"healthy":                         {5, 2, func(*cluster, Digest) {}},
		"writes wait for two":             {3, 1, func(*cluster, Digest) {}},
		"a holder is down":                {5, 1, func(c *cluster, _ Digest) { c.down["b"] = true }},
		"another node is down":            {5, 2, func(c *cluster, _ Digest) { c.down["e"] = true }},
		"another node has only just gone": {5, 1, func(c *cluster, _ Digest) { c.silent["e"] = true }},
		"files were deleted":              {5, 0, func(c *cluster, d Digest) { c.erase(d, "a", "c") }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, "a", "b", "c", "d", "e")
			d := mustPut(t, c.open("a", func(cfg *Config) { cfg.Voters = func() int { return tc.voters } }), content(1, 300))
			c.reference(d)
			tc.change(c, d)
			if got := c.count("a"); got.Tolerance != tc.want {
				t.Errorf("got %+v, want a tolerance of %d", got, tc.want)
			}
		})
	}
}

func TestLargeCensusLastsUntilANodeChanges(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*cluster, Digest){
		"restart":    func(c *cluster, _ Digest) { c.open("b") },
		"outage":     func(c *cluster, _ Digest) { c.silent["b"] = true },
		"flap":       func(c *cluster, _ Digest) { c.members["b"] = Member{Since: time.Now()} },
		"quarantine": func(c *cluster, d Digest) { c.corrupt("b", d); _, _ = c.stores["b"].Scrub(t.Context()) },
		"removal":    func(c *cluster, _ Digest) { c.order = c.order[:2] },
	} {
		c := newCluster(t, "a", "b", "c")
		d := mustPut(t, c.stores["a"], content(1, 300))
		c.reference(d)
		c.count("a")
		c.stores["a"].large.Store(true)
		c.stale = true // another count would fail
		if got := c.count("a"); got.Outdated || got.Tolerance != 1 {
			t.Errorf("before the %s: %+v", name, got)
		}
		if change(c, d); !c.count("a").Outdated || c.count("a").Tolerance != 0 {
			t.Errorf("after the %s: %+v", name, c.count("a"))
		}
	}
}

func TestLeavingNodesDoNotCountOnEachOther(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c := newCluster(t, "a", "b", "c", "d", "e")
		d := mustPut(t, c.stores["a"], content(1, 300))
		c.reference(d)
		c.members["a"], c.members["b"], c.down["c"] = Member{Leaving: true}, Member{Leaving: true}, true
		if got := c.count("a").Stranded; got["a"] != 1 || got["b"] != 1 {
			t.Errorf("stranded: %v", got)
		}
		c.repair("a")
		after(time.Second) // it does not wait for c
		if got := c.count("a").Stranded; len(got) != 2 || got["a"]+got["b"] != 0 {
			t.Errorf("stranded after the repair: %v", got)
		}
		c.wantOn("after the repair", d, "a", "b", "c", "d", "e")
	})
}

func TestReplicasSpreadOverZones(t *testing.T) {
	t.Parallel()
	zone := func(node string) string { return node[:1] }
	for i := range 100 {
		ring := Spread(Rank(Sum(fmt.Append(nil, i)), []string{"x1", "x2", "x3", "x4", "y1", "z1"}), zone)
		if first := []string{zone(ring[0]), zone(ring[1]), zone(ring[2])}; len(slices.Compact(slices.Sorted(slices.Values(first)))) != 3 {
			t.Fatalf("the ring is %v", ring)
		}
	}
	c := newCluster(t, "x1", "x2", "y1")
	for _, node := range c.order {
		c.members[node] = Member{Zone: zone(node)}
	}
	d := mustPut(t, c.stores["x1"], content(1, 300))
	if c.reference(d); !c.count("x1").ZoneMayFail {
		t.Error("no zone may fail")
	}
	if c.erase(d, "y1"); c.count("x1").ZoneMayFail {
		t.Error("the zone with both copies may fail")
	}
}

func TestRemoteStoreCountsAsEnoughCopies(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "a", "b")
	c.reference(mustPut(t, c.stores["a"], content(1, 500)))
	c.members["a"] = Member{Leaving: true}
	s := newBucket().use(c, "a")
	if got := c.count("a"); got.Stranded["a"] != 1 || got.Tolerance != 1 {
		t.Errorf("before the migration: %+v", got)
	}
	if err := s.Migrate(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.setDown(true, "b")
	if got := c.count("a"); got.Stranded["a"] != 0 || got.Tolerance < 2 || got.Short > 0 {
		t.Errorf("after the migration: %+v", got)
	}
}

func TestAnotherNodeStandsInForOneThatCannotStore(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c := newCluster(t, "a", "b", "c", "d", "e")
		d := mustPut(t, c.stores["a"], content(1, 300))
		c.reference(d)
		c.members["a"] = Member{Leaving: true}
		// A file takes the place of one node's directory, and another's are gone.
		shard := filepath.Dir(c.stores["d"].path(d))
		if err := errors.Join(os.WriteFile(shard, nil, 0o600), os.RemoveAll(c.dirs["c"])); err != nil {
			t.Fatal(err)
		}
		c.repair("a")
		after(time.Second)
		if got := c.count("a"); got.Stranded["a"] != 0 || got.Failing != "d" || len(got.Unreachable) > 0 || !c.stores["c"].onDisk(d) {
			t.Errorf("got %+v", got)
		}
		c.wantOn("after the repair", d, "a", "b", "c", "e")
	})
}

func TestFullNodesDoNotHoldUpOneThatLeaves(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "a", "b", "c")
	d := mustPut(t, c.stores["a"], content(1, 300))
	c.reference(d)
	c.members["a"] = Member{Leaving: true}
	for i, node := range []string{"c", "b"} {
		c.erase(d, node)
		c.open(node, func(cfg *Config) { cfg.FS, cfg.Watermark = newFaultFS(), 1<<60 })
		if got := c.count("a"); got.Stranded["a"] != i || len(got.Heirs) != 1-i {
			t.Errorf("once %s is full too: %+v", node, got)
		}
	}
}

func TestCachedBlobThatTheRemoteStoreLostIsUploadedAgain(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c, b := newCluster(t, "a"), newBucket()
		s := b.use(c, "a")
		d := mustPut(t, s, content(1, 500))
		c.reference(d)
		c.count("a")
		var doomed string
		if err := b.List(t.Context(), remoteDir, func(name string, _ int64) bool { doomed = name; return false }); err != nil {
			t.Fatal(err)
		}
		_ = b.Delete(t.Context(), doomed)
		after(time.Minute)
		if got := c.count("a"); got.Tolerance != 0 {
			t.Errorf("with the only copy in a cache: %+v", got)
		}
		s.ServeFetch(t.Context(), s.census.Load().work["a"][0])
		if err := s.Migrate(t.Context()); err != nil || c.count("a").Tolerance == 0 {
			t.Errorf("after the repair: %+v, %v", c.count("a"), err)
		}
	})
}
