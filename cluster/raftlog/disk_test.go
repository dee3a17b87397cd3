package raftlog

import (
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/test/testenv"
)

// watched is a Watch over a faulty store that records calls to exit.
type watched struct {
	*Watch
	store *faultyStore
	free  atomic.Int64
	exits chan error
}

func newWatched(t *testing.T, tune func(*DiskConfig)) *watched {
	t.Helper()
	w := &watched{store: newMemStore(), exits: make(chan error, 4)}
	w.free.Store(1 << 30)
	cfg := DefaultDisk()
	cfg.Reserve = 1 << 20
	cfg.Free = func(string) (int64, error) { return w.free.Load(), nil }
	if tune != nil {
		tune(&cfg)
	}
	space := NewSpace(t.TempDir(), cfg, zerolog.Nop())
	t.Cleanup(space.Close)
	w.Watch = NewWatch(w.store, space.dir, space, func(err error) { w.exits <- err })
	t.Cleanup(w.Close)
	return w
}

func (w *watched) exited() bool {
	select {
	case <-w.exits:
		return true
	default:
		return false
	}
}

func entry(i uint64) *raft.Log { return &raft.Log{Index: i, Term: 1, Data: []byte("x")} }

func TestWatchExitsWhenDiskStaysFull(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		w := newWatched(t, func(c *DiskConfig) { c.Reserve = 0 })
		w.free.Store(0)
		w.store.setFull(true)
		if err := w.StoreLog(entry(1)); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("append on a full disk: %v", err)
		}
		time.Sleep(29 * time.Second)
		synctest.Wait()
		if w.exited() {
			t.Error("exited before the limit")
		}
		time.Sleep(3 * time.Second)
		synctest.Wait()
		if !w.exited() {
			t.Error("a disk that stayed full did not end the process")
		}
	})
}

func TestFreeingSpacePreventsExit(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		w := newWatched(t, func(c *DiskConfig) { c.Reserve = 0 })
		w.free.Store(0)
		w.store.setFull(true)
		if err := w.StoreLog(entry(1)); err == nil {
			t.Fatal("append on a full disk succeeded")
		}
		time.Sleep(20 * time.Second)
		w.free.Store(1 << 30) // space is freed, but nothing is written
		time.Sleep(time.Minute)
		synctest.Wait()
		if w.exited() {
			t.Error("exited although space was freed")
		}
	})
}

// A term that cannot be stored would make Raft panic, so the write waits.
func TestTermWaitsForRoom(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		w := newWatched(t, func(c *DiskConfig) { c.Reserve = 0 })
		w.store.setFull(true)
		done := make(chan error, 1)
		go func() { done <- w.SetUint64([]byte("term"), 7) }()
		time.Sleep(10 * time.Second)
		select {
		case err := <-done:
			t.Fatalf("did not wait: %v", err)
		default:
		}
		w.store.setFull(false)
		if err := <-done; err != nil {
			t.Error(err)
		}
		if got, err := w.GetUint64([]byte("term")); err != nil || got != 7 {
			t.Errorf("term is %d, %v", got, err)
		}
	})
}

func TestReserveIsReleasedAndRecreated(t *testing.T) {
	t.Parallel()
	w := newWatched(t, nil)
	path := filepath.Join(w.dir, reserveFile)
	exists := func(want bool) {
		t.Helper()
		testenv.Eventually(t, "the reserve file", func() error {
			info, err := os.Stat(path)
			switch {
			case want && err != nil:
				return err
			case want && info.Size() != 1<<20:
				return errors.New("it has the wrong size")
			case !want && err == nil:
				return errors.New("it exists")
			default:
				return nil
			}
		})
	}
	exists(true)
	w.free.Store(0)
	testenv.Eventually(t, "the watermark", func() error {
		if !w.space.low.Load() {
			return errors.New("not low")
		}
		return nil
	})
	w.store.setFull(true)
	// The first failure releases the reserve, and the retry fails too.
	if err := w.StoreLog(entry(1)); !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
	if n := w.store.refused(); n != 2 {
		t.Errorf("%d attempts, want 2", n)
	}
	exists(false)
	w.store.setFull(false)
	w.free.Store(1 << 30)
	exists(true)
	if w.space.low.Load() {
		t.Error("still low")
	}
}

// The first group to hit the full disk releases the shared reserve.
func TestGroupsShareOneReserve(t *testing.T) {
	t.Parallel()
	w := newWatched(t, nil)
	path := filepath.Join(w.dir, reserveFile)
	testenv.Eventually(t, "the reserve file", func() error { _, err := os.Stat(path); return err })
	w.free.Store(0)
	testenv.Eventually(t, "the watermark", func() error {
		if !w.space.low.Load() {
			return errors.New("not low")
		}
		return nil
	})
	store := newMemStore()
	beside := NewWatch(store, t.TempDir(), w.space, func(err error) { w.exits <- err })
	t.Cleanup(beside.Close)
	for _, full := range []*faultyStore{store, w.store} {
		full.setFull(true)
	}
	if err := beside.StoreLog(entry(1)); !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
	if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the reserve is still there: %v", err)
	}
	if err := w.StoreLog(entry(1)); !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
	if n := w.store.refused(); n != 2 {
		t.Errorf("%d attempts with the reserve gone, want 2: another group may just have made room", n)
	}
}

func TestReserveHoldsRealBlocks(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"allocated", "written"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			path := filepath.Join(t.TempDir(), "f")
			f, err := os.Create(path)
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			if name == "written" {
				err = writeZeros(f, 3<<20+1)
			} else {
				err = reserveBlocks(f, 3<<20+1)
			}
			if err != nil {
				t.Skipf("the file system cannot: %v", err)
			}
			info, err := f.Stat()
			if err != nil {
				t.Fatal(err)
			}
			if st, ok := info.Sys().(*syscall.Stat_t); ok && st.Blocks*512 < 3<<20 {
				t.Errorf("%d bytes in %d blocks: a hole", info.Size(), st.Blocks)
			}
		})
	}
}

func TestFreeSpaceNamesTheDirectory(t *testing.T) {
	t.Parallel()
	if n, err := FreeSpace(t.TempDir()); err != nil || n <= 0 {
		t.Errorf("free space %d, %v", n, err)
	}
	if _, err := FreeSpace(filepath.Join(t.TempDir(), "missing")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("free space of nothing: %v", err)
	}
}
