package blob

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"testing"
)

func mustStream(t *testing.T, s *Store, d Digest, offset int64) []byte {
	t.Helper()
	r, err := s.Stream(t.Context(), d, offset)
	if err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(r)
	if err := errors.Join(err, r.Close()); err != nil {
		t.Fatal(err)
	}
	return got
}

func TestStreamKeepsNothing(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "a", "b", "c", "d")
	data := content(1, 1050)
	d := mustPut(t, c.stores["a"], data)
	for _, node := range []string{"a", "d"} {
		for _, offset := range []int64{0, 99, 100, 1000, 1050} {
			if got := mustStream(t, c.stores[node], d, offset); !bytes.Equal(got, data[offset:]) {
				t.Errorf("node %s, from %d: %d bytes", node, offset, len(got))
			}
		}
	}
	if c.stores["d"].present(d) {
		t.Error("the reader kept a copy")
	}
	empty := mustPut(t, c.stores["a"], nil)
	if got := mustStream(t, c.stores["d"], empty, 0); len(got) != 0 {
		t.Errorf("an empty blob has %d bytes", len(got))
	}
}

func TestStreamFailsOverToAnotherOwner(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "a", "b", "c", "d")
	data := content(1, 1000)
	d := mustPut(t, c.stores["a"], data)
	first := ""
	c.onGet = func(node string, offset int64, _ []byte) error {
		first = cmp.Or(first, node)
		if node == first && offset >= 500 {
			return errDown
		}
		return nil
	}
	if got := mustStream(t, c.stores["d"], d, 0); !bytes.Equal(got, data) {
		t.Errorf("%d bytes", len(got))
	}
	c.setDown(true, "a", "b", "c")
	if _, err := c.stores["d"].Stream(t.Context(), d, 0); !errors.Is(err, ErrNotFound) {
		t.Errorf("without its owners: %v", err)
	}
}

func TestStreamFindsACopyOutsideTheOwners(t *testing.T) {
	t.Parallel()
	nodes := []string{"a", "b", "c", "d", "e", "f", "g", "h", "i"}
	c := newCluster(t, nodes...)
	data := content(1, 400)
	d := mustPut(t, c.stores["i"], data) // owners a and b, a copy on i
	c.setDown(true, "a", "b")
	if got := mustStream(t, c.stores["c"], d, 0); !bytes.Equal(got, data) {
		t.Errorf("%d bytes", len(got))
	}
}
