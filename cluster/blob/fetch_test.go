package blob

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/test/testenv"
)

func TestAbsentBlobIsFetchedOnceForAll(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "a", "b", "c", "d")
	data := content(1, 1000)
	d := mustPut(t, c.stores["a"], data)
	var openers sync.WaitGroup
	for range 20 {
		openers.Go(func() { mustRead(t, c.stores["d"], d, data) })
	}
	openers.Wait()
	if got := c.gets["a"] + c.gets["b"] + c.gets["c"]; got != 10 {
		t.Errorf("%d chunks were fetched for ten", got)
	}
}

func TestFetchResumesAtAnotherOwner(t *testing.T) {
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
	mustRead(t, c.stores["d"], d, data)
	if c.gets[first] != 6 || c.gets["a"]+c.gets["b"]+c.gets["c"] != 11 {
		t.Errorf("chunks asked: %v, want 6 of the first owner and 5 of another", c.gets)
	}
}

func TestFetchSurvivesCorruptSource(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "a", "b", "c", "d")
	data := content(1, 1000)
	d := mustPut(t, c.stores["a"], data)
	first := ""
	c.onGet = func(node string, offset int64, buf []byte) error {
		first = cmp.Or(first, node)
		if node == first && offset == 300 {
			buf[0] ^= 1
		}
		return nil
	}
	mustRead(t, c.stores["d"], d, data)
	if n := c.staged("d"); n != 0 {
		t.Errorf("%d staging files are left", n)
	}
}

func TestCopyOutsideTheOwnersIsFound(t *testing.T) {
	t.Parallel()
	nodes := []string{"a", "b", "c", "d", "e", "f", "g", "h", "i"}
	c := newCluster(t, nodes...)
	data := content(1, 400)
	d := mustPut(t, c.stores["i"], data) // owners a and b, a copy on i
	for _, node := range []string{"a", "b"} {
		if err := os.RemoveAll(c.dirs[node]); err != nil {
			t.Fatal(err)
		}
		c.open(node)
	}
	mustRead(t, c.stores["a"], d, data)
}

func TestBlobThatIsNowhereIsNotFound(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "a", "b", "c")
	if _, err := c.stores["a"].Open(t.Context(), Sum([]byte("never put"))); !errors.Is(err, ErrNotFound) {
		t.Errorf("got %v", err)
	}
}

func TestFetchIsCanceledWithItsCaller(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "a", "b", "c", "d")
	d := mustPut(t, c.stores["a"], content(1, 1000))
	ctx, cancel := context.WithCancel(t.Context())
	c.onGet = func(string, int64, []byte) error {
		cancel()
		return nil
	}
	if _, err := c.stores["d"].Open(ctx, d); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
	c.stores["d"].Close() // waits for the fetch
	if n := c.staged("d"); n != 0 {
		t.Errorf("%d staging files are left", n)
	}
}

// hung is a Transport that never returns a chunk.
type hung struct{ *wire }

func (hung) Get(ctx context.Context, _ string, _ Digest, _ int64) (io.ReadCloser, int64, error) {
	<-ctx.Done()
	return nil, 0, ctx.Err()
}

func TestHungNodeTimesOut(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c := newCluster(t, "a", "b")
		s := c.open("a", func(cfg *Config) { cfg.Transport = hung{&wire{c: c}} })
		if _, err := s.Open(t.Context(), Sum([]byte("x"))); !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, ErrNotFound) {
			t.Errorf("got %v", err)
		}
	})
}

func TestCorruptReplicaIsNeverServed(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "a", "b", "c", "d")
	data := content(1, 1000)
	d := mustPut(t, c.stores["a"], data)
	c.corrupt("a", d)
	c.open("a") // after a restart, nothing is verified
	if _, _, err := c.stores["a"].ServeGet(t.Context(), d, 0); !errors.Is(err, ErrNotFound) {
		t.Errorf("a corrupt copy was served: %v", err)
	}
	mustRead(t, c.stores["d"], d, data)
	mustRead(t, c.stores["a"], d, data) // heals itself
	if files, err := os.ReadDir(filepath.Join(c.dirs["a"], quarantineDir)); err != nil || len(files) != 1 {
		t.Errorf("quarantine holds %d files, %v", len(files), err)
	}

	alone := newCluster(t, "a")
	d = mustPut(t, alone.stores["a"], data)
	alone.corrupt("a", d)
	if _, err := alone.open("a").Open(t.Context(), d); !errors.Is(err, ErrNotFound) {
		t.Errorf("alone with a corrupt copy: %v", err)
	}
}

func TestQuarantineDeletesOnlyReplacedFiles(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "a")
	for i := range quarantineMax + 5 {
		d := mustPut(t, c.stores["a"], content(uint64(i), 64))
		c.corrupt("a", d)
	}
	if n, err := c.stores["a"].Scrub(t.Context()); err != nil || n != quarantineMax+5 {
		t.Errorf("scrub found %d, %v", n, err)
	}
	if files, err := os.ReadDir(filepath.Join(c.dirs["a"], quarantineDir)); err != nil || len(files) != quarantineMax+5 {
		t.Errorf("before the repair, quarantine holds %d files, %v", len(files), err)
	}
	for i := range quarantineMax + 5 {
		mustPut(t, c.stores["a"], content(uint64(i), 64))
	}
	c.stores["a"].trimQuarantine()
	if files, err := os.ReadDir(filepath.Join(c.dirs["a"], quarantineDir)); err != nil || len(files) != quarantineMax {
		t.Errorf("quarantine holds %d files, %v", len(files), err)
	}
}

func TestSlowDownloadEndsOnlyIfItStandsStill(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c := newCluster(t, "a", "b", "c", "d")
		data := content(1, 1000)
		d := mustPut(t, c.stores["a"], data)
		c.onGet = func(string, int64, []byte) error {
			time.Sleep(c.stores["d"].cfg.StallTimeout - time.Second)
			return nil
		}
		mustRead(t, c.stores["d"], d, data)
		if chunks := c.gets["a"] + c.gets["b"] + c.gets["c"]; chunks != 10 {
			t.Errorf("%d chunks were fetched for ten", chunks)
		}
	})
}

func TestDownloadsLeaveASlowOwner(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c := newCluster(t, "a", "b", "c", "d")
		data := content(1, 50_000)
		d := mustPut(t, c.stores["a"], data)
		synctest.Wait()
		c.onGet = func(node string, _ int64, _ []byte) error {
			time.Sleep(5 * time.Millisecond)
			if node != "b" {
				time.Sleep(100 * time.Millisecond)
			}
			return nil
		}
		for range 8 {
			if got := mustStream(t, c.stores["d"], d, 0); !bytes.Equal(got, data) {
				t.Fatalf("got %d bytes", len(got))
			}
		}
		if c.gets["a"]+c.gets["c"] > 32 {
			t.Errorf("chunks by owner: %v; each slow one should get two samples whenever it is unknown", c.gets)
		}
	})
}
