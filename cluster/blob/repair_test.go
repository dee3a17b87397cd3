package blob

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/test/testenv"
)

func TestUnreferencedBlobsAreCollected(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c := newCluster(t, "a")
		s := c.stores["a"]
		named, unnamed, wanted := mustPut(t, s, content(1, 100)), mustPut(t, s, content(2, 100)), mustPut(t, s, content(3, 100))
		c.reference(named)
		collect := func(want int) {
			t.Helper()
			if n, err := s.Collect(t.Context()); err != nil || n != want {
				t.Errorf("collected %d (%v), want %d", n, err, want)
			}
		}
		collect(0)
		time.Sleep(23 * time.Hour)
		collect(0)
		s.ServeHas([]Digest{wanted}) // another node is about to reference it
		c.mu.Lock()
		c.stale = true
		c.mu.Unlock()
		time.Sleep(time.Hour)
		if n, err := s.Collect(t.Context()); err == nil || n != 0 {
			t.Errorf("by a stale view %d were collected, %v", n, err)
		}
		c.mu.Lock()
		c.stale = false
		c.mu.Unlock()
		collect(1)
		if !s.present(named) || s.present(unnamed) || !s.present(wanted) {
			t.Errorf("present: %v %v %v", s.present(named), s.present(unnamed), s.present(wanted))
		}
		c.unreference(named)
		collect(0)
		time.Sleep(24 * time.Hour)
		collect(2)
		mustPut(t, s, content(1, 100)) // it can be stored again
	})
}

func TestScrubQuarantinesDamage(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "a", "b")
	d, intact := mustPut(t, c.stores["a"], content(1, 1000)), mustPut(t, c.stores["a"], content(2, 1000))
	c.corrupt("a", d)
	if n, err := c.stores["a"].Scrub(t.Context()); err != nil || n != 1 || c.stores["a"].present(d) || !c.stores["a"].present(intact) {
		t.Errorf("scrub found %d, %v", n, err)
	}
	if n, err := c.stores["a"].Scrub(t.Context()); err != nil || n != 0 {
		t.Errorf("second scrub found %d, %v", n, err)
	}
}

func TestScrubKeepsItsRate(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c := newCluster(t, "a")
		s := c.open("a", func(cfg *Config) { cfg.ScrubRate = 1000 })
		mustPut(t, s, content(1, 10_000))
		began := time.Now()
		if _, err := s.Scrub(t.Context()); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took < 9*time.Second || took > 11*time.Second {
			t.Errorf("10,000 bytes at 1,000 per second took %v", took)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if n, err := s.Scrub(ctx); !errors.Is(err, context.DeadlineExceeded) || n != 0 {
			t.Errorf("interrupted: %d, %v", n, err)
		}
	})
}

func TestRunPerformsMaintenance(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c := newCluster(t, "a", "b", "c")
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- c.stores["c"].Run(ctx) }()
		synctest.Wait()

		first, second := mustPut(t, c.stores["a"], content(1, 300)), mustPut(t, c.stores["a"], content(2, 300))
		c.reference(first, second)
		c.repair("a", func(cfg *Config) { cfg.RepairEvery = time.Hour })
		c.corrupt("c", first)
		c.unreference(second)
		time.Sleep(50 * time.Hour)
		synctest.Wait()
		if c.stores["c"].present(second) {
			t.Error("not collected")
		}
		if f, err := c.stores["c"].fs.Open(c.stores["c"].path(first)); err != nil {
			t.Error(err)
		} else {
			if err := checkFile(t.Context(), f, first); err != nil {
				t.Errorf("the scrub left a corrupt file: %v", err)
			}
			_ = f.Close()
		}
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Run: %v", err)
		}
		if _, _, err := c.stores["c"].Put(t.Context(), bytes.NewReader(content(9, 10))); err == nil {
			t.Error("a store that ran out took a blob")
		}
	})
}

func TestRequestedBlobEscapesCollection(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		s := newCluster(t, "a").stores["a"]
		d := mustPut(t, s, content(1, 100))
		if _, err := s.Collect(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(25 * time.Hour) // due now, and a collection has listed it
		s.ServeHas([]Digest{d})
		if ok, err := s.remove(d, time.Now(), s.cfg.GCAfter); ok || err != nil || !s.present(d) {
			t.Errorf("removed: %v, %v", ok, err)
		}
	})
}

// Config.Referenced blocks until its context is canceled.
func TestRepairStopsWhileReferencedBlocks(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "a")
	asked := make(chan struct{})
	s := c.open("a", func(cfg *Config) {
		cfg.Referenced = func(ctx context.Context) (iter.Seq2[Digest, bool], error) {
			close(asked)
			<-ctx.Done()
			return nil, ctx.Err()
		}
	})
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { s.Repair(ctx); done <- nil }()
	<-asked
	stop()
	if err := <-done; err != nil {
		t.Error(err)
	}
}
