package store

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"strings"
	"testing"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/integrity"
	"github.com/covey-dev/covey/test/testenv"
)

const filledItems = 300 // enough for a branch page

func itemKey(i int) string { return fmt.Sprintf("key-%03d", i) }

func putOf(i int) *eventspb.Txn {
	value := fmt.Appendf(nil, "value-%03d%100s", i, "")
	return &eventspb.Txn{Puts: []*eventspb.Put{{Keyspace: "t", Key: itemKey(i), Value: value}}}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// filled returns a synced store with items, and the content of its file.
func filled(t *testing.T) (*fixture, []byte) {
	l := newFixture(t)
	for i := range filledItems {
		l.do(putOf(i))
	}
	c, err := l.Snapshot()
	check(t, err)
	content, err := os.ReadFile(l.path)
	content = content[:c.tx.Size()]
	check(t, errors.Join(err, c.Close()))
	return l, content
}

func namesFile(err error, path string) bool {
	return errors.Is(err, integrity.ErrDamaged) && strings.Contains(err.Error(), path)
}

func TestOpenRefusesDamageOrHasAllData(t *testing.T) {
	t.Parallel()
	l, content := filled(t)
	want := dump(t, l.Store)
	check(t, l.Close())
	damages := testenv.Damages(content, 100)[2:] // only the Raft group can miss a whole file
	for page := 0; page < len(content); page += options().PageSize {
		for _, at := range []int{0, 8, 10, 12, 16, 20, 24, 28, 31, 64} { // header and first elements
			damages = append(damages, testenv.Damage{
				Name: fmt.Sprint("byte ", page+at), Apply: func(path string) error { return testenv.FlipBit(path, page+at, 0) },
			})
		}
	}
	for _, d := range damages {
		check(t, errors.Join(os.WriteFile(l.path, content, 0o600), d.Apply(l.path)))
		m, err := Open(l.path)
		if namesFile(err, l.path) {
			continue
		}
		if err != nil || !maps.Equal(dump(t, m), want) {
			t.Fatalf("%s: data is wrong or missing, error %v", d.Name, err)
		}
		check(t, m.Close())
	}
}

func TestRunningStoreNoticesDamage(t *testing.T) {
	t.Parallel()
	flip := func(text string, bit int) func(string, []byte) error {
		return func(path string, content []byte) error {
			return testenv.FlipBit(path, bytes.Index(content, []byte(text)), bit)
		}
	}
	for name, damage := range map[string]func(path string, content []byte) error{
		"value":       flip("value-150", 0),
		"smaller key": flip("key-150", 0),
		"larger key":  flip("key-150", 2),
		"truncated":   func(path string, _ []byte) error { return os.Truncate(path, 0) },
		"zeroed":      func(path string, b []byte) error { return os.WriteFile(path, make([]byte, len(b)), 0o600) },
	} {
		for use, do := range map[string]func(*fixture) error{
			"get": func(l *fixture) error { _, err := l.Item("t", itemKey(150)); return err },
			"list": func(l *fixture) error {
				_, err := l.Range(&eventspb.RangeRequest{Keyspace: "t", Prefix: "key-15", Max: 10})
				return err
			},
			"put": func(l *fixture) error {
				_, err := l.Apply([]Entry{{l.index + 1, []*eventspb.Txn{putOf(150)}}})
				return err
			},
			"copy":   func(l *fixture) error { _, err := l.WriteTo(io.Discard); return err },
			"verify": func(l *fixture) error { return l.Verify(t.Context()) },
		} {
			l, content := filled(t)
			var reported error
			l.OnDamage = func(err error) { reported = err }
			check(t, damage(l.path, content))
			if err := do(l); !namesFile(err, l.path) || reported == nil {
				t.Errorf("%s, %s: got %v, reported %v", name, use, err, reported)
			}
		}
	}
}

func TestHashDependsOnlyOnTheEntries(t *testing.T) {
	t.Parallel()
	single, batched, other := newFixture(t), newFixture(t), newFixture(t)
	var entries []Entry
	for i := range 20 {
		txn := putOf(i % 7)
		single.do(txn)
		other.do(putOf(i%7 + 1))
		entries = append(entries, Entry{single.index, []*eventspb.Txn{txn}})
	}
	_, err := batched.Apply(entries)
	check(t, err)
	for _, e := range entries {
		a, ok := single.Hash(e.Index)
		b, _ := batched.Hash(e.Index)
		if c, _ := other.Hash(e.Index); !ok || a != b || a == c {
			t.Errorf("entry %d: hashes %x and %x of equal states, %x of another", e.Index, a, b, c)
		}
	}
}
