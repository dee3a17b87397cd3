package store

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"pgregory.net/rapid"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// Applying, committing and purging all hold the lock that this test takes.
func TestReadsWaitForNoWrite(t *testing.T) {
	t.Parallel()
	f, _ := filled(t)
	f.do(&eventspb.Txn{Deletes: []*eventspb.Delete{{Keyspace: "t", Key: itemKey(0)}}, Appends: []*eventspb.Append{to("q", "m")}})
	f.mu.Lock()
	defer f.mu.Unlock()
	page, err := f.Range(&eventspb.RangeRequest{Keyspace: "t", Max: 1})
	check(t, err)
	waiting, err := f.Waiting("q", 0, 10)
	check(t, err)
	if first := page.GetItems()[0].GetKey(); first != itemKey(1) || len(waiting) != 1 {
		t.Errorf("the first item is %s, and %d messages wait", first, len(waiting))
	}
}

func TestRangeMergesChangesWithTheFile(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.file.NoSync = true
	keys := rapid.StringMatching(`[ab/]{1,4}`)
	rapid.Check(t, func(rt *rapid.T) {
		name, model := fmt.Sprint("t", f.index), map[string]bool{}
		for _, key := range rapid.SliceOfN(keys, 1, 60).Draw(rt, "toggled") {
			if model[key] {
				delete(model, key)
				f.do(&eventspb.Txn{Deletes: []*eventspb.Delete{{Keyspace: name, Key: key}}})
			} else {
				model[key] = true
				f.do(&eventspb.Txn{Puts: []*eventspb.Put{{Keyspace: name, Key: key, Value: make([]byte, 2000)}}})
			}
			if rapid.IntRange(0, 9).Draw(rt, "sync") == 0 {
				check(t, f.Sync())
			}
		}
		req := &eventspb.RangeRequest{
			Keyspace: name, Max: 100, Reverse: rapid.Bool().Draw(rt, "reverse"), Prefix: rapid.StringMatching(`[ab]?`).Draw(rt, "prefix"),
			After: rapid.StringMatching(`[ab/]{0,2}`).Draw(rt, "after"), Delimiter: rapid.StringMatching(`/?`).Draw(rt, "delimiter"),
		}
		page, err := f.Range(req)
		check(t, err)
		var got []string
		for _, item := range page.GetItems() {
			got = append(got, item.GetKey())
		}
		if want := selected(slices.Sorted(maps.Keys(model)), req); !slices.Equal(got, want) {
			rt.Fatalf("got %q, want %q", got, want)
		}
	})
}

// selected is what Range should find among sorted keys.
func selected(keys []string, req *eventspb.RangeRequest) (want []string) {
	direction := 1
	if req.GetReverse() {
		slices.Reverse(keys)
		direction = -1
	}
	folders := map[string]bool{}
	for _, key := range keys {
		follows := req.GetAfter() == "" || strings.Compare(key, req.GetAfter()) == direction
		folder := events.CommonPrefix(key, req.GetPrefix(), req.GetDelimiter())
		if follows && strings.HasPrefix(key, req.GetPrefix()) && !folders[folder] {
			want = append(want, key)
			folders[folder] = folder != ""
		}
	}
	return want
}

// Each entry moves a window of items on by one.
func TestReadsSeeWholeEntriesBesideCommitsAndHoles(t *testing.T) {
	t.Parallel()
	const window, entries = 8, 900
	f := newFixture(t)
	f.file.NoSync = true
	var applied atomic.Int64
	var readers sync.WaitGroup
	defer readers.Wait()
	defer applied.Store(entries)
	read := func() {
		for least := applied.Load(); least < entries; least = applied.Load() {
			page, err := f.Range(&eventspb.RangeRequest{Keyspace: "t", Max: 100, KeysOnly: true})
			if found := page.GetItems(); err != nil || len(found) != window || found[window-1].GetKey() < itemKey(int(least)) {
				t.Errorf("after entry %d: %v, %v", least, found, err)
				return
			}
		}
	}
	for i := range entries {
		f.do(&eventspb.Txn{
			Puts:    []*eventspb.Put{{Keyspace: "t", Key: itemKey(i), Value: bytes.Repeat([]byte("x"), 20_000)}},
			Deletes: []*eventspb.Delete{{Keyspace: "t", Key: itemKey(i - window)}},
		})
		applied.Store(int64(i))
		if i == window {
			readers.Go(read)
			readers.Go(read)
		}
		if i%7 == 0 {
			check(t, f.Sync())
			_ = f.Reclaim(func() bool { return true }) // not every file system can
		}
	}
}

// A message that is due after the longest backoff cannot be a retry, so it does not count.
func TestSearchForFailingMessagesSaysIfItIsTruncated(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	backoff := events.MaxBackoff.Milliseconds()
	for _, step := range []struct {
		messages  int
		delayMs   int64
		truncated bool
	}{{events.MaxFailingScan, backoff / 2, false}, {1, 2 * backoff, false}, {1, backoff / 2, true}} {
		txn := &eventspb.Txn{}
		for range step.messages {
			delayed := to("q", "m")
			delayed.DelayMs = step.delayMs
			txn.Appends = append(txn.Appends, delayed)
		}
		f.do(txn)
		if _, truncated, err := f.Failing(0); truncated != step.truncated || err != nil {
			t.Errorf("after %+v, got %v, %v", step, truncated, err)
		}
	}
}
