package blob

import (
	"iter"
	"maps"
	"slices"
	"testing"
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
