package raftlog

import (
	"bytes"
	"errors"
	"runtime"
	"testing"
	"weak"

	"github.com/hashicorp/raft"
	"pgregory.net/rapid"
)

// The cache must match the underlying store under random appends, rewrites, truncations
// and reads.
func TestCacheEqualsStore(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		inner := newMemStore()
		c := NewCache(inner, rapid.IntRange(1, 2000).Draw(t, "max"))
		next := uint64(1)
		for range rapid.IntRange(1, 40).Draw(t, "steps") {
			switch rapid.IntRange(0, 3).Draw(t, "step") {
			case 0, 1:
				var logs []*raft.Log
				for range rapid.IntRange(1, 5).Draw(t, "n") {
					data := rapid.SliceOfN(rapid.Byte(), 0, 300).Draw(t, "data")
					logs = append(logs, &raft.Log{Index: next, Data: data})
					next++
				}
				if err := c.StoreLogs(logs); err != nil {
					t.Fatal(err)
				}
			case 2: // a follower drops a conflicting suffix
				if next > 2 {
					from := rapid.Uint64Range(1, next-1).Draw(t, "from")
					if err := c.DeleteRange(from, next-1); err != nil {
						t.Fatal(err)
					}
					next = from
				}
			case 3: // compaction
				to := rapid.Uint64Range(0, next-1).Draw(t, "to")
				if err := c.DeleteRange(0, to); err != nil {
					t.Fatal(err)
				}
			}
			for i := range next + 1 {
				var got, want raft.Log
				gotErr, wantErr := c.GetLog(i, &got), inner.GetLog(i, &want)
				if !errors.Is(gotErr, wantErr) || got.Index != want.Index || !bytes.Equal(got.Data, want.Data) {
					t.Fatalf("entry %d: %v %v, want %v %v", i, got.Index, gotErr, want.Index, wantErr)
				}
			}
		}
	})
}

func TestCacheIsBoundedInBytes(t *testing.T) {
	t.Parallel()
	c := NewCache(newMemStore(), 10_000)
	for i := range uint64(1000) {
		if err := c.StoreLog(&raft.Log{Index: i + 1, Data: make([]byte, 500)}); err != nil {
			t.Fatal(err)
		}
	}
	if c.bytes > 10_000 || len(c.entries) == 0 || len(c.entries) > 20 {
		t.Errorf("holds %d entries, %d bytes", len(c.entries), c.bytes)
	}
}

func TestCacheHoldsNothingThatIsNotStored(t *testing.T) {
	t.Parallel()
	inner := newMemStore()
	inner.setFull(true)
	c := NewCache(inner, 10_000)
	if err := c.StoreLog(entry(1)); err == nil {
		t.Fatal("stored on a full disk")
	}
	var l raft.Log
	if err := c.GetLog(1, &l); !errors.Is(err, raft.ErrLogNotFound) {
		t.Errorf("an entry that was refused can be read: %v", err)
	}
}

func TestCacheDoesNotKeepAnEntrysFutureInMemory(t *testing.T) {
	t.Parallel()
	c := NewCache(discardingStore{}, 10_000)
	future := &struct {
		log      raft.Log
		response *[1024]byte
	}{raft.Log{Index: 1}, new([1024]byte)}
	response := weak.Make(future.response)
	if err := c.StoreLog(&future.log); err != nil {
		t.Fatal(err)
	}
	runtime.GC()
	if response.Value() != nil {
		t.Error("the response is still in memory")
	}
	if err := c.GetLog(1, new(raft.Log)); err != nil {
		t.Error(err)
	}
}

// discardingStore keeps nothing in memory, like a file.
type discardingStore struct{ LogStore }

func (discardingStore) StoreLogs([]*raft.Log) error { return nil }
