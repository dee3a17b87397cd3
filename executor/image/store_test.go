package image

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/covey-dev/covey/test/testenv"
)

// has reports whether the image's top layer is on disk.
func (f *fixture) has(img *Image) bool { return slices.Contains(f.files(), img.Dirs[0]) }

func TestAcquireReturnsTheConfig(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	img, err := f.Acquire(t.Context(), "shop", f.put([]byte(`{"config": {"Entrypoint": ["a"], "Cmd": ["b"], "Env": ["C=d"], "WorkingDir": "/e", "User": "f",
		"ExposedPorts": {"443/tcp": {}, "80": {}, "80/tcp": {}, "53/udp": {}, "70000/tcp": {}}}}`)), nil)
	must(t, err)
	want := &Image{Entrypoint: []string{"a"}, Cmd: []string{"b"}, Env: []string{"C=d"}, WorkingDir: "/e", User: "f", Ports: []int{80, 443}}
	if diff := cmp.Diff(want, img, cmpopts.IgnoreUnexported(Image{})); diff != "" {
		t.Error(diff)
	}
	if info, err := os.Stat(f.Dir()); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("the store's directory is %v, %v", info, err)
	}
}

func TestEachBlobIsOpenedOnceEvenIfCallersCancel(t *testing.T) {
	t.Parallel()
	f, gate := newFixture(t), make(chan struct{})
	f.before = func(ctx context.Context, _ string) error { <-gate; return ctx.Err() }
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	var wg sync.WaitGroup
	for _, top := range []string{"a", "b"} {
		config, layers := f.image("base", top)
		if _, err := f.Acquire(gone, "shop", config, layers); !errors.Is(err, context.Canceled) {
			t.Errorf("got %v, want the caller's error", err)
		}
		for range 4 {
			wg.Go(func() {
				if img, err := f.Acquire(t.Context(), "shop", config, layers); err != nil {
					t.Error(err)
				} else {
					img.Release()
				}
			})
		}
	}
	close(gate)
	wg.Wait()
	a, b := f.acquire("base", "a"), f.acquire("base", "b")
	if n := f.opened.Load(); n != 5 || a.Dirs[1] != b.Dirs[1] || a.Dirs[0] == b.Dirs[0] {
		t.Errorf("opened %d blobs for %v and %v, want 2 configs and 3 layers", n, a.Dirs, b.Dirs)
	}
}

func TestImageMayArriveSlowly(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		f := newFixture(t)
		f.before = func(ctx context.Context, _ string) error { <-time.After(time.Hour); return ctx.Err() }
		f.acquire("base", "top")
	})
}

func TestSettingsThatCannotStartAProgramAreRefused(t *testing.T) {
	t.Parallel()
	for value, valid := range map[string]bool{"b": true, `b\u0000`: false, strings.Repeat("b", maxSettingBytes): false} {
		_, _, err := parseConfig([]byte(`{"config": {"Env": ["A=` + value + `"]}}`))
		if valid && err != nil || !valid && !errors.Is(err, ErrInvalid) {
			t.Errorf("%.10s: got %v", value, err)
		}
	}
}

func TestFalseConfigDoesNotAffectOtherImages(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	good, evil := f.put(tarOf("f=good")), f.put(tarOf("f=evil"))
	for _, tc := range [][]string{{f.config(good), evil}, {f.config(evil), good}, {f.config(good), good, evil}, {f.put([]byte("[")), good}} {
		if _, err := f.Acquire(t.Context(), "shop", tc[0], tc[1:]); !errors.Is(err, ErrInvalid) {
			t.Errorf("%v: got %v, want ErrInvalid", tc, err)
		}
	}
	if got, err := os.ReadFile(filepath.Join(f.Dir(), f.acquire("f=good").Dirs[0], "f")); string(got) != "good" {
		t.Errorf("read %q, %v", got, err)
	}
}

func TestFaultsOfTheNodeAreRetried(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(f *fixture, blob string) error{
		"missing blob":  func(_ *fixture, blob string) error { return os.Remove(blob) },
		"cut blob":      func(_ *fixture, blob string) error { return os.Truncate(blob, 100) },
		"flipped bit":   func(_ *fixture, blob string) error { return testenv.FlipBit(blob, 512, 0) },
		"no disk space": func(f *fixture, _ string) error { f.free = disk(keepFree, 1e6); return nil },
		"no inodes":     func(f *fixture, _ string) error { f.free = disk(1e12, 10); return nil },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			config, layers := f.image("f=content")
			must(t, fault(f, f.blobPath(layers[0])))
			if _, err := f.Acquire(t.Context(), "shop", config, layers); err == nil || errors.Is(err, ErrInvalid) || len(f.files()) > 0 {
				t.Errorf("got %v and the files %v", err, f.files())
			}
			f.free = disk(1e12, 1e6)
			f.acquire("f=content")
		})
	}
}

func disk(bytes, inodes int64) func() (int64, int64) {
	return func() (int64, int64) { return bytes, inodes }
}

func TestOnlyCompleteLayersOfThisBootSurviveARestart(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	kept, unrecorded := f.acquire("kept").Dirs[0], f.acquire("unrecorded").Dirs[0]
	f.boot = "earlier"
	f.acquire("stale")
	f.Close()
	must(t, os.Truncate(f.path(unrecorded+".json"), 5))
	must(t, os.MkdirAll(f.path("partial-1/usr"), 0o700))
	must(t, os.WriteFile(f.path("orphan.json"), nil, 0o600))
	f.open(f.Dir())
	f.opened.Store(0)
	f.acquire("kept")
	f.Close()
	if got := f.files(); !slices.Equal(got, []string{kept, kept + ".json"}) || f.opened.Load() != 1 {
		t.Errorf("the store has %v and opened %d blobs, want only %s and its config", got, f.opened.Load(), kept)
	}
}

func TestUnusedLayersAreEvictedInLRUOrder(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.limits.unusedBytes = 2 * blockSize
	held, older, newer := f.acquire("base", "held"), f.acquire("base", "older"), f.acquire("low", "newer")
	again := f.acquire("base", "held")
	again.Release()
	again.Release()
	older.Release()
	newer.Release()
	f.trim(Space{})
	if !f.has(held) || f.has(older) || !f.has(newer) || len(f.files()) != 8 {
		t.Fatalf("kept %v of %v, %v and %v", f.files(), held.Dirs, older.Dirs, newer.Dirs)
	}
	f.acquire("base", "older").Release()
	f.trim(Space{})
	if !f.has(older) || f.has(newer) || !slices.Contains(f.files(), newer.Dirs[1]) {
		t.Errorf("kept %v, want %v and the lower layer of %v", f.files(), older.Dirs, newer.Dirs)
	}
}

func TestFullDiskEvictsUnusedLayers(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	held, unused := f.acquire("held"), f.acquire("unused")
	unused.Release()
	f.free = func() (int64, int64) {
		if _, err := os.Stat(f.path(unused.Dirs[0])); err == nil {
			return keepFree, 1e6
		}
		return 1e12, 1e6
	}
	if f.acquire("new"); !f.has(held) || f.has(unused) {
		t.Errorf("kept %v, want %v but not %v", f.files(), held.Dirs, unused.Dirs)
	}
	f.free = disk(keepFree+1<<30, 1e6)
	if err := f.reserve(new(layer), Space{Bytes: 300 << 20}, Space{Bytes: 400 << 20}); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("got %v for more than half of the spare space", err)
	}
	f.free = disk(0, 1e6)
	f.work.Go(func() { f.Run(t.Context()) })
	held.Release()
	testenv.Until(t, "the released layer is evicted", func() bool { return !f.has(held) })
}

func TestAnAppLeavesSlotsAndSpaceToOthers(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	end, err := f.awaitTurn(t.Context(), "shop") // stands for a slow layer
	must(t, err)
	var waiting sync.WaitGroup
	for i := range maxUnpacking {
		config, layers := f.image(fmt.Sprint("file", i))
		waiting.Go(func() {
			if _, err := f.Acquire(t.Context(), "shop", config, layers); err != nil {
				t.Error(err)
			}
		})
	}
	testenv.Until(t, "the configs and layers are open", func() bool { return f.opened.Load() == 2*maxUnpacking })
	config, layers := f.image("other")
	if img, err := f.Acquire(t.Context(), "other", config, layers); err != nil || slices.ContainsFunc(f.files(), func(name string) bool { return !strings.HasPrefix(name, img.Dirs[0]) }) {
		t.Errorf("unpacked %v, want only the other app's layer: %v", f.files(), err)
	}
	end()
	waiting.Wait()

	f.free = disk(keepFree+2<<20, 1e6)
	if full, other := f.reserve(&layer{App: "shop"}, Space{Bytes: 0}, Space{Bytes: 1 << 20}), f.reserve(&layer{App: "new"}, Space{Bytes: 0}, Space{Bytes: 1 << 20}); !errors.Is(full, syscall.ENOSPC) || other != nil {
		t.Errorf("half of the space for an app with layers: %v; for one without: %v", full, other)
	}
}

func TestImagesInUseStayWhileOthersAreEvicted(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.limits.unusedBytes = 0
	f.work.Go(func() { f.Run(t.Context()) })
	var wg sync.WaitGroup
	for i := range 4 {
		config, layers := f.image("base", fmt.Sprint("top", i/2))
		wg.Go(func() {
			for range 50 {
				img, err := f.Acquire(t.Context(), "shop", config, layers)
				if err != nil {
					t.Error(err)
					return
				}
				if _, err := os.Stat(filepath.Join(f.Dir(), img.Dirs[1], "base")); err != nil || !f.has(img) {
					t.Errorf("%v is gone: %v", img.Dirs, err)
				}
				img.Release()
			}
		})
	}
	wg.Wait()
}

func TestCloseEndsUnpacking(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	config, layers := f.image("f")
	var closing sync.WaitGroup
	f.before = func(ctx context.Context, digest string) error {
		if digest != config {
			closing.Go(f.Close)
			<-ctx.Done()
		}
		return nil
	}
	for range 2 {
		if _, err := f.Acquire(t.Context(), "shop", config, layers); !errors.Is(err, errClosed) || errors.Is(err, ErrInvalid) {
			t.Errorf("got %v, want errClosed", err)
		}
	}
	if closing.Wait(); len(f.files()) > 0 {
		t.Errorf("left %v", f.files())
	}
}

func TestTooManyLayersAreRefused(t *testing.T) {
	t.Parallel()
	if _, err := newFixture(t).try(strings.Fields(strings.Repeat("f ", maxLayers+1))...); !errors.Is(err, ErrInvalid) {
		t.Errorf("got %v, want ErrInvalid", err)
	}
}
