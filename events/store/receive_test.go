package store

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"testing"
	"testing/iotest"
)

// replace receives and installs a copy.
func replace(st *Store, index uint64, r io.Reader) error {
	if err := st.Receive(index, r); err != nil {
		return err
	}
	return st.Install(index)
}

func copyOf(t *testing.T, f *fixture) []byte {
	var state bytes.Buffer
	_, err := f.WriteTo(&state)
	check(t, err)
	return state.Bytes()
}

func TestFailedCopyLeavesNothingAndCostsNothing(t *testing.T) {
	t.Parallel()
	from, _ := filled(t)
	state, f := copyOf(t, from), newFixture(t)
	f.OnDamage = func(err error) { t.Errorf("the store took the damage for its own: %v", err) }
	f.do(putOf(7))
	want := dump(t, f.Store)
	for name, r := range map[string]io.Reader{
		"empty":   bytes.NewReader(nil),
		"cut":     bytes.NewReader(state[:len(state)/2]),
		"broken":  io.MultiReader(bytes.NewReader(state), iotest.ErrReader(io.ErrClosedPipe)),
		"damaged": bytes.NewReader(bytes.ReplaceAll(state, []byte("value-150"), []byte("value-151"))),
	} {
		if err := f.Receive(900, r); err == nil {
			t.Errorf("a %s copy was accepted", name)
		}
		if err := f.Install(900); !errors.Is(err, fs.ErrNotExist) || !maps.Equal(dump(t, f.Store), want) {
			t.Errorf("after a %s copy, the state has changed or Install finds a file: %v", name, err)
		}
	}
}

func TestReceivedCopyIsRenamedAfterARestart(t *testing.T) {
	t.Parallel()
	from, _ := filled(t)
	f := newFixture(t)
	check(t, errors.Join(f.Receive(from.Applied(), bytes.NewReader(copyOf(t, from))), f.Close()))
	received, err := os.Stat(f.receivedPath())
	check(t, err)
	st := reopen(t, f.path)
	defer st.Close()
	check(t, st.Install(from.Applied()))
	installed, err := os.Stat(f.path)
	check(t, err)
	if !os.SameFile(received, installed) || !maps.Equal(dump(t, st), dump(t, from.Store)) {
		t.Error("the state is not the received file")
	}
}
