package blob

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"testing"
	"testing/iotest"

	"github.com/covey-dev/covey/internal/errdefs"
)

func TestPutWritesToThreeOwners(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "a", "b", "c", "d", "e")
	data := content(1, 1000)
	d := mustPut(t, c.stores["e"], data) // e is not an owner
	if got := c.holders(d); !slices.Equal(got, []string{"a", "b", "c", "e"}) {
		t.Errorf("the blob is on %v, want the owners and a copy here", got)
	}
	c.members["a"] = Member{Leaving: true}
	if got := c.holders(mustPut(t, c.stores["b"], content(2, 1000))); !slices.Equal(got, []string{"b", "c", "d"}) {
		t.Errorf("while a is leaving: on %v", got)
	}
	single := newCluster(t, "a")
	if got := single.holders(mustPut(t, single.stores["a"], data)); len(got) != 1 {
		t.Errorf("alone: on %v", got)
	}
}

func TestPutGoesPastOwnersThatAreDown(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "a", "b", "c", "d", "e")
	c.setDown(true, "a", "c")
	d := mustPut(t, c.stores["e"], content(1, 500))
	if got := c.holders(d); !slices.Equal(got, []string{"b", "d", "e"}) {
		t.Errorf("on %v, want the next two of the ring", got)
	}
	c.setDown(true, "b", "d")
	_, _, err := c.stores["e"].Put(t.Context(), bytes.NewReader(content(2, 500)))
	nd, ok := errors.AsType[*NotDurableError](err)
	if !ok || nd.Have != 1 || nd.Need != 2 || !errors.Is(err, ErrNotDurable) || !errors.Is(err, errDown) {
		t.Errorf("with one node left: %v", err)
	}
}

func TestReaderErrorKeepsNothing(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "a")
	boom := errors.New("client went away")
	r := io.MultiReader(bytes.NewReader(content(1, 300)), iotest.ErrReader(boom))
	if _, _, err := c.stores["a"].Put(t.Context(), r); !errors.Is(err, boom) {
		t.Errorf("got %v", err)
	}
	if n, _ := c.stores["a"].Len(); n != 0 || c.staged("a") != 0 {
		t.Errorf("%d blobs and %d staging files are left", n, c.staged("a"))
	}
}

func TestPutEndsWithItsContext(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "a", "b")
	ctx, cancel := context.WithCancel(t.Context())
	c.onCopy = func(string, string) error { cancel(); return errDown }
	if _, _, err := c.stores["a"].Put(ctx, bytes.NewReader(content(1, 300))); !errors.Is(err, ErrNotDurable) {
		t.Errorf("got %v", err)
	}
}

func TestSizeLimitHolds(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "a")
	s := c.open("a", func(cfg *Config) { cfg.SizeMax = 100 })
	mustPut(t, s, content(1, 100))
	if _, _, err := s.Put(t.Context(), bytes.NewReader(content(1, 101))); !errors.Is(err, errdefs.ErrTooLarge) {
		t.Errorf("put: %v", err)
	}
	if err := writers["receive"](t.Context(), s, content(1, 101)); !errors.Is(err, errdefs.ErrTooLarge) {
		t.Errorf("receive: %v", err)
	}
}

func TestCorruptReplicaIsNotCountedAfterRestart(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "a", "b")
	data := content(1, 300)
	d := mustPut(t, c.stores["a"], data)
	c.corrupt("b", d)
	c.open("b")
	mustPut(t, c.stores["a"], data) // relies on b again
	c.setDown(true, "a")
	mustRead(t, c.stores["b"], d, data)
}
