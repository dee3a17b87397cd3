package table_test

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/events/bucket/buckettest"
	"github.com/covey-dev/covey/events/table"
	"github.com/covey-dev/covey/internal/errdefs"
)

var totals = table.Table{App: "shop", Name: "totals"}

func newStore() *table.Store { return table.New(buckettest.NewItems()) }

func revision(n uint64) *uint64 { return &n }

func TestConditionalWrites(t *testing.T) {
	t.Parallel()
	s, ctx := newStore(), t.Context()
	if _, err := s.Get(ctx, totals, "egg"); !errors.Is(err, table.ErrNotFound) {
		t.Errorf("get before put: %v", err)
	}
	first, err := s.Put(ctx, totals, "egg", []byte("1"), table.WriteOptions{If: revision(0)})
	if err != nil {
		t.Fatal(err)
	}
	for name, err := range map[string]error{
		"create again":         second(s.Put(ctx, totals, "egg", []byte("2"), table.WriteOptions{If: revision(0)})),
		"put another revision": second(s.Put(ctx, totals, "egg", []byte("2"), table.WriteOptions{If: revision(first + 9)})),
		"delete another":       s.Delete(ctx, totals, "egg", revision(first+9)),
	} {
		if !errors.Is(err, table.ErrConflict) {
			t.Errorf("%s: got %v, want ErrConflict", name, err)
		}
	}
	if item, err := s.Get(ctx, totals, "egg"); err != nil || string(item.GetValue()) != "1" || item.GetRevision() != first {
		t.Errorf("got %v, %v", item, err)
	}
	if err := s.Delete(ctx, totals, "egg", revision(first)); err != nil {
		t.Error(err)
	}
	if err := s.Delete(ctx, totals, "egg", nil); err != nil {
		t.Errorf("delete a missing item: %v", err)
	}
}

func second(_ uint64, err error) error { return err }

// TestNoCountIsLost increments one counter concurrently.
func TestNoCountIsLost(t *testing.T) {
	t.Parallel()
	const writers, each = 8, 25
	s := newStore()
	var wg sync.WaitGroup
	for range writers {
		wg.Go(func() {
			for range each {
				if err := add(t.Context(), s); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	if item, err := s.Get(t.Context(), totals, "n"); err != nil || string(item.GetValue()) != strconv.Itoa(writers*each) {
		t.Errorf("got %s, %v", item.GetValue(), err)
	}
}

func add(ctx context.Context, s *table.Store) error {
	for {
		item, err := s.Get(ctx, totals, "n")
		if err != nil && !errors.Is(err, table.ErrNotFound) {
			return err
		}
		n, _ := strconv.Atoi(string(item.GetValue()))
		_, err = s.Put(ctx, totals, "n", []byte(strconv.Itoa(n+1)), table.WriteOptions{If: revision(item.GetRevision())})
		if !errors.Is(err, table.ErrConflict) {
			return err
		}
	}
}

func TestListResumesAfterAKey(t *testing.T) {
	t.Parallel()
	s, ctx := newStore(), t.Context()
	for _, key := range []string{"b/2", "a/1", "b/1", "b/3", "c"} {
		if _, err := s.Put(ctx, totals, key, []byte(key), table.WriteOptions{TTL: time.Hour}); err != nil {
			t.Fatal(err)
		}
	}
	var keys []string
	for after, more := "", true; more; {
		items, further, err := s.List(ctx, totals, "b/", after, 2)
		if err != nil {
			t.Fatal(err)
		}
		for _, item := range items {
			after = item.GetKey()
			keys = append(keys, after)
		}
		more = further
	}
	if !slices.Equal(keys, []string{"b/1", "b/2", "b/3"}) {
		t.Errorf("got %q", keys)
	}
}

func TestInvalidKeysAndValuesAreRejected(t *testing.T) {
	t.Parallel()
	s, ctx := newStore(), t.Context()
	for _, key := range []string{"", "a\x00b", "\xff", string(bytes.Repeat([]byte("k"), table.MaxKey+1))} {
		if _, err := s.Put(ctx, totals, key, nil, table.WriteOptions{}); !errors.Is(err, table.ErrBadKey) {
			t.Errorf("key %.10q: %v", key, err)
		}
	}
	if _, err := s.Put(ctx, totals, "k", make([]byte, table.MaxValue+1), table.WriteOptions{}); !errors.Is(err, errdefs.ErrTooLarge) {
		t.Errorf("large value: %v", err)
	}
}
