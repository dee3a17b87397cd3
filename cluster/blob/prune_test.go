package blob

import (
	"bytes"
	"errors"
	"iter"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/test/testenv"
)

func TestExtraReplicasArePruned(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "a", "b", "c", "d", "e")
	object, code := content(1, 500), content(2, 500)
	everywhere := map[Digest]bool{Sum(code): true}
	e := c.open("e", func(cfg *Config) {
		cfg.Everywhere = func() iter.Seq[Digest] { return maps.Keys(everywhere) }
	})
	// Both blobs are uploaded through a non-owner, which initially keeps a replica.
	o, k := mustPut(t, e, object), mustPut(t, e, code)
	c.reference(o, k)
	drop := func(want int) {
		t.Helper()
		if n, err := e.PruneReplicas(t.Context()); err != nil || n != want {
			t.Errorf("dropped %d, %v, want %d", n, err, want)
		}
	}
	drop(0) // the third owner has none yet
	c.repairAll(t)
	c.setDown(true, "b")
	if n, err := e.PruneReplicas(t.Context()); err == nil || n != 0 {
		t.Errorf("with an owner that does not answer: dropped %d, %v", n, err)
	}
	c.setDown(false, "b")
	drop(1)
	if got := c.holders(o); !slices.Equal(got, []string{"a", "b", "c"}) {
		t.Errorf("the object is on %v", got)
	}
	if got := c.holders(k); !slices.Contains(got, "e") {
		t.Errorf("the code is on %v", got)
	}
	if got := mustStream(t, e, o, 0); !slices.Equal(got, object) {
		t.Error("it cannot be read here any more")
	}
	drop(0)
}

func TestLowDiskCollectsPromptlyButSparesWritesInProgress(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "a", "b")
		for _, node := range c.order {
			s := c.open(node, func(cfg *Config) { cfg.FS, cfg.Watermark = newFaultFS(), 3<<38 })
			go func() { _ = s.Run(t.Context()) }()
		}
		s := c.stores["a"]
		garbage, referenced := mustPut(t, s, content(1, 10)), mustPut(t, s, content(2, 10))
		c.reference(referenced)
		pinned, _, err := s.PutPinned(t.Context(), bytes.NewReader(content(3, 10)))
		if err != nil {
			t.Fatal(err)
		}
		testenv.Within(t, 3*time.Second, "garbage is collected", func() error {
			if s.present(garbage) {
				return errors.New("it is still there")
			}
			return nil
		})
		time.Sleep(4 * leaseTime)
		for d, want := range map[Digest]int{garbage: 0, referenced: 2, pinned: 2} {
			if got := c.holders(d); len(got) != want {
				t.Errorf("%s is on %v, want %d nodes", d, got, want)
			}
		}
		// A reader's pin reaches other nodes before the grace ends.
		s.Pin(referenced)
		c.stores["b"].mu.Lock()
		clear(c.stores["b"].leases)
		c.stores["b"].mu.Unlock()
		time.Sleep(lowDiskGrace / 2)
		c.stores["b"].mu.Lock()
		if !c.stores["b"].protectedLocked(referenced, time.Now()) {
			t.Error("the other replica of a pinned blob is not protected")
		}
		c.stores["b"].mu.Unlock()
		s.Unpin(pinned)
		testenv.Until(t, "the abandoned blob is collected", func() bool { return len(c.holders(pinned)) == 0 })
	})
}

func TestSoleCopiesAreThoseThatNothingElseConfirms(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "a", "b", "c")
	object := mustPut(t, c.stores["a"], content(1, 500)) // on a and b
	mustPut(t, c.stores["a"], content(2, 500))           // not referenced
	c.reference(object)
	want := func(when, node string, want int) {
		t.Helper()
		if n, err := c.stores["c"].SoleCopies(t.Context(), node); err != nil || n != want {
			t.Errorf("%s, %s has %d sole copies (%v), want %d", when, node, n, err, want)
		}
	}
	want("with two copies", "a", 0)
	c.setDown(true, "b")
	want("while the other holder is down", "a", 1)
	want("while the other holder is down", "c", 0)
	want("while it is down and another node has a copy", "b", 0)
	c.setDown(true, "a")
	want("while both holders are down", "a", 1)
	c.setDown(false, "a")
	if err := c.stores["c"].Repair(t.Context()); err != nil {
		t.Fatal(err)
	}
	want("after a repair", "a", 0)
	c.stale = true
	if _, err := c.stores["c"].SoleCopies(t.Context(), "a"); err == nil {
		t.Error("it answered without knowing the references")
	}
}

func TestRemoteStoreCountsAsACopy(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "a")
	c.reference(mustPut(t, c.stores["a"], content(1, 500)))
	s := newBucket().use(c, "a")
	if n, err := s.SoleCopies(t.Context(), "a"); err != nil || n != 1 {
		t.Errorf("before the migration: %d sole copies, %v", n, err)
	}
	if err := s.Migrate(t.Context()); err != nil {
		t.Fatal(err)
	}
	if n, err := s.SoleCopies(t.Context(), "a"); err != nil || n != 0 {
		t.Errorf("after the migration: %d sole copies, %v", n, err)
	}
}
