package blob

import (
	"bytes"
	"testing"
	"time"

	"github.com/covey-dev/covey/test/testenv"
)

func TestMuchGarbageIsCollectedPromptly(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		const much = 4 * bytesPerReference
		c := newCluster(t, "a", "b")
		for _, node := range c.order {
			s := c.stores[node]
			s.muchGarbage = much
			go func() { _ = s.Run(t.Context()) }()
		}
		s := c.stores["a"]
		little := mustPut(t, s, content(1, 10))
		result := mustPut(t, s, content(2, much))
		c.reference(result)
		time.Sleep(2 * leaseTime) // fake time
		if len(c.holders(little)) != 2 || len(c.holders(result)) != 2 {
			t.Fatalf("little garbage is on %v, and the result on %v", c.holders(little), c.holders(result))
		}
		upload, _, err := s.PutPinned(t.Context(), bytes.NewReader(content(3, 10)))
		if err != nil {
			t.Fatal(err)
		}
		c.unreference(result)
		time.Sleep(3 * promptGrace)
		if len(c.holders(result)) != 0 || len(c.holders(upload)) != 2 {
			t.Errorf("the freed result is on %v, and the upload on %v", c.holders(result), c.holders(upload))
		}
	})
}

func TestSlowUploadKeepsItsReplicasWhenTheOwnersChange(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c := newCluster(t, "old", "a", "b", "c")
		c.change(func() { c.order = []string{"old"} })
		x := c.cacheOnly(nil)
		go func() { _ = x.Run(t.Context()) }()
		d, _, err := x.PutPinned(t.Context(), bytes.NewReader(content(1, 500)))
		if err != nil {
			t.Fatal(err)
		}
		c.change(func() { c.order = []string{"a", "b", "c", "old"} })
		collectPromptly(t, c.stores["old"])
		if !c.stores["old"].onDisk(d) {
			t.Error("the only replica was collected")
		}
	})
}

func TestWriteThatOutlastsItsLeasesIsOrphaned(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c := newCluster(t, "a")
		x := c.cacheOnly(nil) // it does not run, as if its machine were suspended
		d, _, err := x.PutPinned(t.Context(), bytes.NewReader(content(1, 500)))
		if err != nil {
			t.Fatal(err)
		}
		collectPromptly(t, c.stores["a"])
		if !isOrphaned(t, x, d) {
			t.Error("the write could be committed")
		}
		c.setDown(true, "a")
		if orphaned, err := x.Orphaned(t.Context(), d); orphaned || err == nil {
			t.Errorf("without an answer, got %v, %v", orphaned, err)
		}
	})
}

func TestWriteThroughAPermanentNodeIsOrphanedOnlyIfItsDiskWasFull(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		for _, full := range []bool{false, true} {
			c := newCluster(t, "a", "b", "c")
			if full {
				c.open("a", func(cfg *Config) { cfg.FS, cfg.Watermark = newFaultFS(), 1<<60 })
			}
			s := c.stores["a"]
			d, _, err := s.PutPinned(t.Context(), bytes.NewReader(content(1, 500)))
			if err != nil || isOrphaned(t, s, d) {
				t.Fatalf("orphaned at once, or %v", err)
			}
			collectPromptly(t, c.stores["b"])
			collectPromptly(t, c.stores["c"])
			if got := s.Uploading() && isOrphaned(t, s, d); got != full {
				t.Errorf("full disk: %v, orphaned: %v", full, got)
			}
		}
	})
}

// collectPromptly has a store collect all that no lease protects. It needs fake time.
func collectPromptly(t *testing.T, s *Store) {
	t.Helper()
	s.muchGarbage = 1
	for range 2 {
		time.Sleep(leaseTime)
		if _, err := s.Collect(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

func TestEarlyCollectionMustBeWorthItsCost(t *testing.T) {
	t.Parallel()
	now := time.Now()
	ago := func(seconds time.Duration) time.Time { return now.Add(-seconds * time.Second) }
	for name, c := range map[string]struct {
		turnover
		want bool
	}{
		"many new bytes":            {turnover{suspect: 1 << 30, changed: now, ended: ago(1)}, true},
		"few new bytes":             {turnover{suspect: 1 << 20, changed: now, ended: ago(100)}, false},
		"a million references":      {turnover{suspect: 1 << 30, references: 1e6, changed: now, ended: ago(100)}, false},
		"soon after a slow listing": {turnover{suspect: 1 << 40, changed: now, ended: ago(10), took: time.Second}, false},
		"long after a slow listing": {turnover{suspect: 1 << 40, references: 1e6, changed: now, ended: ago(20), took: time.Second}, true},
		"a quiet store":             {turnover{suspect: 1 << 30, changed: ago(600), ended: ago(100)}, false},
	} {
		if got := c.due(now, muchGarbage); got != c.want {
			t.Errorf("%s: due is %v", name, got)
		}
	}
}
