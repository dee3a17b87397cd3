package image

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
)

// recipe describes a directory with links to the files of from, and a sparse file that is named key.
func (f *fixture) recipe(key string, size int64, from ...*Dir) Recipe {
	return Recipe{Key: key, From: from, Fill: func(ctx context.Context, dir string, _ func(Space) error) (err error) {
		for _, d := range from {
			err = errors.Join(err, f.Link(ctx, d, dir))
		}
		return errors.Join(err, os.WriteFile(dir+"/"+key, nil, 0o644), os.Truncate(dir+"/"+key, size))
	}}
}

func (f *fixture) make(key string, size int64, from ...*Dir) *Dir {
	f.t.Helper()
	d, err := f.Make(f.t.Context(), f.recipe(key, size, from...))
	must(f.t, err)
	return d
}

func exists(d *Dir) bool {
	_, err := os.Stat(d.Path)
	return err == nil
}

func TestDirIsFilledOnceAndFoundOnlyWhenComplete(t *testing.T) {
	t.Parallel()
	f, r := newFixture(t), Recipe{Key: "a"}
	var fills atomic.Int64
	r.Fill = func(context.Context, string, func(Space) error) error {
		if fills.Add(1); f.Find(r) != nil {
			return errors.New("it was found too early")
		}
		return nil
	}
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			if _, err := f.Make(t.Context(), r); err != nil {
				t.Error(err)
			}
		})
	}
	if all.Wait(); fills.Load() != 1 || f.Find(r) == nil {
		t.Errorf("filled it %d times, and found %v", fills.Load(), f.Find(r))
	}
}

func TestOnlyInvalidRecipesAreNotTriedAgain(t *testing.T) {
	t.Parallel()
	for failure, want := range map[error]error{ErrInvalid: ErrInvalid, syscall.EIO: nil} {
		f := newFixture(t)
		_, err := f.Make(t.Context(), Recipe{Key: "a", Fill: func(context.Context, string, func(Space) error) error { return failure }})
		if !errors.Is(err, failure) || len(f.files()) > 0 {
			t.Errorf("got %v and the files %v", err, f.files())
		}
		f.trim(Space{})
		if _, err := f.Make(t.Context(), f.recipe("a", 0)); !errors.Is(err, want) {
			t.Errorf("after %v: got %v, want %v", failure, err, want)
		}
	}
}

func TestSharedFilesCountOnceAndAreEvictedLast(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	shared := f.make("shared", 4*smallCode)
	a, b := f.make("a", smallCode, shared), f.make("b", smallCode, shared)
	shared.Release()
	a.Release()
	f.limits.unusedBytes = 2 * smallCode
	if f.trim(Space{}); !exists(shared) || !exists(a) {
		t.Fatalf("kept only %v", f.files())
	}
	f.Close()
	f.open(f.Dir())
	f.limits.unusedBytes = 5 * smallCode
	if f.trim(Space{}); !exists(shared) || exists(a) || exists(b) {
		t.Errorf("after a restart, kept %v, want %s", f.files(), shared.Path)
	}
	if !exists(f.make("a", 0, f.make("shared", 0))) {
		t.Error("the evicted directory was not made again")
	}
}

func TestLowDiskTakesAndKeepsOnlySmallCode(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.free = disk(0, 1e6)
	small := f.make("small", 1)
	small.Release()
	if _, err := f.Make(t.Context(), f.recipe("large", smallCode)); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("got %v, want ENOSPC", err)
	}
	if f.trim(Space{}); !exists(small) || len(f.files()) != 2 {
		t.Errorf("kept %v, want %s", f.files(), small.Path)
	}
}

func TestAnAppGetsHalfOfTheSpareInodes(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.free = func() (int64, int64) { return 1 << 40, keepInodes + 10_000 }
	for inodes, want := range map[int64]error{5000: nil, 5001: syscall.ENOSPC} {
		fill := func(_ context.Context, _ string, reserve func(Space) error) error {
			return reserve(Space{Bytes: inodes * blockSize, Inodes: inodes})
		}
		if _, err := f.Make(t.Context(), Recipe{Key: fmt.Sprint(inodes), Fill: fill}); !errors.Is(err, want) {
			t.Errorf("%d inodes: got %v, want %v", inodes, err, want)
		}
	}
}

func TestManySmallDirectoriesCannotFillTheDisk(t *testing.T) {
	t.Parallel()
	for _, free := range []Space{{Bytes: 1 << 40, Inodes: keepInodes / 4}, {Bytes: keepFree / 4, Inodes: 1e6}} {
		f := newFixture(t)
		f.free = func() (int64, int64) { return free.Bytes, free.Inodes }
		f.make("first", smallCode/2)
		second := f.recipe("second", smallCode/2)
		if _, err := f.Make(t.Context(), second); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("with %+v free: got %v, want ENOSPC", free, err)
		}
		other := f.recipe("other", smallCode/2)
		other.App = "other"
		if _, err := f.Make(t.Context(), other); err != nil {
			t.Errorf("with %+v free, another app got %v", free, err)
		}
	}
}

func TestUnusedDirsKeepFewLinks(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	part := f.make("part", 1)
	var versions []*Dir
	for _, key := range []string{"v1", "v2", "v3"} {
		d := f.make(key, smallCode, part)
		f.mu.Lock()
		f.layers[d.names[len(d.names)-1]].Entries += maxUnusedLinks / 2
		f.mu.Unlock()
		versions = append(versions, d)
	}
	part.Release()
	for _, d := range versions {
		d.Release()
	}
	if f.trim(Space{}); exists(versions[0]) || !exists(versions[2]) || !exists(part) {
		t.Errorf("the oldest version exists: %v, the newest: %v, the part: %v", exists(versions[0]), exists(versions[2]), exists(part))
	}
}
