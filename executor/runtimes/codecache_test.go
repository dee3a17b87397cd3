//go:build linux && (amd64 || arm64)

package runtimes

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/fstest"

	"github.com/rs/zerolog"
)

func TestAcquireUnpacksOnce(t *testing.T) {
	t.Parallel()
	var opened atomic.Int64
	source := packed(t, hello())
	ts, err := newCodeCache(filepath.Join(t.TempDir(), "trees"), func(ctx context.Context, digest string) (*os.File, error) {
		opened.Add(1)
		return source(ctx, digest)
	}, zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			tree, err := ts.acquire(t.Context(), "d1")
			if err != nil {
				t.Error(err)
				return
			}
			ts.release(tree)
		})
	}
	all.Wait()
	if n := opened.Load(); n != 1 {
		t.Errorf("code was opened %d times", n)
	}
	// After a restart, the cache is empty.
	if _, err := newCodeCache(ts.dir, source, zerolog.Nop()); err != nil {
		t.Fatal(err)
	}
	if entries, err := os.ReadDir(ts.dir); err != nil || len(entries) != 0 {
		t.Errorf("%d entries are left, %v", len(entries), err)
	}
}

func TestCodeDirectoryCanBePartOfASearchPath(t *testing.T) {
	t.Parallel()
	ts, err := newCodeCache(t.TempDir(), packed(t, map[string]fs.FS{"sha256:1": hello()["d1"]}), zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	tree, err := ts.acquire(t.Context(), "sha256:1")
	if err != nil {
		t.Fatal(err)
	}
	defer ts.release(tree)
	if parts := filepath.SplitList(tree.path); len(parts) != 1 {
		t.Errorf("the path splits into %q", parts)
	}
}

func TestAcquireDoesNotCacheErrors(t *testing.T) {
	t.Parallel()
	dirs := map[string]fs.FS{}
	ts, err := newCodeCache(filepath.Join(t.TempDir(), "trees"), packed(t, dirs), zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := ts.acquire(t.Context(), "d1"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v", err)
	}
	dirs["d1"] = fstest.MapFS{"f": {Data: []byte("x")}}
	tree, err := ts.acquire(t.Context(), "d1")
	if err != nil {
		t.Fatal(err)
	}
	ts.release(tree)
}

func TestInvalidArchiveReturnsErrCode(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "junk")
	if err := os.WriteFile(path, []byte("not a zip at all"), 0o600); err != nil {
		t.Fatal(err)
	}
	ts, err := newCodeCache(filepath.Join(t.TempDir(), "trees"), func(context.Context, string) (*os.File, error) { return os.Open(path) }, zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := ts.acquire(t.Context(), "d1"); !errors.Is(err, ErrCode) {
		t.Errorf("got %v, want ErrCode", err)
	}
}

func TestTrimKeepsCodeInUse(t *testing.T) {
	t.Parallel()
	dirs := map[string]fs.FS{}
	for _, d := range []string{"a", "b", "c"} {
		dirs[d] = fstest.MapFS{"f": {Data: []byte(d)}}
	}
	ts, err := newCodeCache(filepath.Join(t.TempDir(), "trees"), packed(t, dirs), zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	defer ts.work.Wait()
	held := map[string]*codeDir{}
	for d := range dirs {
		if held[d], err = ts.acquire(t.Context(), d); err != nil {
			t.Fatal(err)
		}
		held[d].size = maxUnusedBytes // it fills the cache on its own
	}
	held["b"].size = minRoom // it must fit on any disk
	ts.release(held["a"])
	ts.release(held["b"])
	for d, want := range map[string]bool{"a": false, "b": true, "c": true} {
		_, err := os.Stat(filepath.Join(held[d].path, "f"))
		if got := err == nil; got != want {
			t.Errorf("code %s is there: %v, want %v", d, got, want)
		}
	}
	// Evicted code is unpacked again.
	again, err := ts.acquire(t.Context(), "a")
	if err != nil {
		t.Fatal(err)
	}
	ts.release(again)
}
