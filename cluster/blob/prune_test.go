package blob

import (
	"bytes"
	"errors"
	"iter"
	"maps"
	"slices"
	"testing"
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
	c.erase(o, "c")
	drop(0)
	mustRead(t, c.stores["c"], o, object)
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
	testenv.FakeTime(t, func(t *testing.T) {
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
