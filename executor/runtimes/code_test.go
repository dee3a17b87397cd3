//go:build linux && (amd64 || arm64)

package runtimes

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/fstest"

	"github.com/covey-dev/covey/executor/image"
	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/test/testenv"
)

// copies identifies the different files in the store whose names start with prefix.
func (p *Pool) copies(t *testing.T, prefix string) map[string]bool {
	t.Helper()
	found := map[string]bool{}
	err := filepath.Walk(p.images.Dir(), func(_ string, info fs.FileInfo, err error) error {
		if err == nil && strings.HasPrefix(info.Name(), prefix) {
			found[fmt.Sprintln(info.Name(), info.Sys().(*syscall.Stat_t).Ino, info.ModTime())] = true
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func TestIntegrationPythonIsPreparedOnce(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	testenv.Program(t, "/usr/bin/python3")
	const main = `from importlib.machinery import SourceFileLoader
SourceFileLoader.source_to_code = None  # Only bytecode can be imported.
import part
def handler(event, context): pass
`
	cfg := newPool(t, map[string]fs.FS{
		"v1": fstest.MapFS{"main.py": {Data: []byte(main)}}, "v2": fstest.MapFS{"main.py": {Data: []byte(main + "# changed")}},
		"packages": fstest.MapFS{"vendor/part.py": {}, "vendor/broken.py": {Data: []byte("def (")}},
		"sdk":      fstest.MapFS{"python/boto.py": {}},
	}).cfg
	if cfg.DataDir = t.TempDir(); !cfg.Sandbox.CanMount() {
		testenv.Missing(t, "mount namespaces")
	}
	start := func() (*Pool, func()) {
		found, err := Detect(t.Context(), DetectConfig{DataDir: cfg.DataDir, Sandbox: cfg.Sandbox, Sources: Sources()[:1]})
		if err != nil {
			t.Fatal(err)
		}
		cfg.Runtimes = found.Runtimes
		return runPool(t, cfg)
	}
	p, stop := start()
	f := Function{Runtime: "python", Digest: "v1", Parts: []string{"packages"}, SharedLayer: "sdk", Memory: 128 << 20}
	p.mustPrepare(t, f)
	first := p.copies(t, "part.")
	if sdk := p.copies(t, "boto."); len(first) != 2 || len(sdk) != 2 {
		t.Fatalf("got %v and %v, want a source and its bytecode for each", first, sdk)
	}

	f.Digest = "v2"
	p.mustLoad(t, f) // before its own preparation
	if p.mustPrepare(t, f); !maps.Equal(p.copies(t, "part."), first) {
		t.Errorf("a change turned %v into %v", first, p.copies(t, "part."))
	}

	before := p.copies(t, "")
	stop()
	p, stop = start()
	if p.mustLoad(t, f).Cache == "" {
		t.Error("a restart lost the cache")
	}
	if p.mustPrepare(t, f); !maps.Equal(p.copies(t, ""), before) {
		t.Errorf("a restart turned %v into %v", before, p.copies(t, ""))
	}

	stop()
	cfg.Runtimes[0].tools.id = "another Python"
	p, _ = runPool(t, cfg)
	if p.mustPrepare(t, f); len(p.copies(t, "part.")) != 3 || len(p.copies(t, "boto.")) != 3 {
		t.Errorf("got %v and %v, want bytecode for each Python", p.copies(t, "part."), p.copies(t, "boto."))
	}
}

func TestIntegrationStartWaitsForTheBytecodeOfPackages(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	testenv.Program(t, "/usr/bin/python3")
	cfg := newPool(t, map[string]fs.FS{
		"own":      fstest.MapFS{"main.py": {}},
		"bundle":   fstest.MapFS{"main.py": {}, "lib-1.dist-info/METADATA": {}},
		"packages": fstest.MapFS{"vendor/part.py": {}, "vendor/part-1.dist-info/METADATA": {}},
		"weights":  fstest.MapFS{"model/weights.bin": {}},
	}).cfg
	if cfg.DataDir = t.TempDir(); !cfg.Sandbox.CanMount() {
		testenv.Missing(t, "mount namespaces")
	}
	found, err := Detect(t.Context(), DetectConfig{DataDir: cfg.DataDir, Sandbox: cfg.Sandbox, Sources: Sources()[:1]})
	if err != nil {
		t.Fatal(err)
	}
	cfg.Runtimes = found.Runtimes
	var compilers atomic.Int32
	cfg.Charge = func(*sandbox.Process) { compilers.Add(1) }
	p, stop := runPool(t, cfg)
	for _, own := range []string{"own", "own", "bundle"} {
		release, err := p.Hold(t.Context(), Function{Runtime: "python", Digest: own, Parts: []string{"packages", "weights"}})
		if err != nil {
			t.Fatal(err)
		}
		release()
		if parts, cache := len(p.copies(t, "part.")), len(p.copies(t, "main.cpython")); parts != 2 || (cache == 1) != (own == "bundle") {
			t.Errorf("%s: got %d files of the dependency, and %d of its own bytecode", own, parts, cache)
		}
	}
	stop()
	if n := compilers.Load(); n != 2 {
		t.Errorf("%d compilers ran, want one for the dependency and one for the bundle", n)
	}
}

func (p *Pool) mustPrepare(t *testing.T, f Function) {
	t.Helper()
	if err := p.Prepare(t.Context(), f); err != nil {
		t.Fatal(err)
	}
}

func (p *Pool) mustLoad(t *testing.T, f Function) *Host {
	t.Helper()
	h, err := p.Take(t.Context(), f)
	if err != nil {
		t.Fatal(err)
	}
	load(t, h)
	return h
}

func TestIntegrationAppsDoNotShareWhatTheirCodePrepared(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	p := newPool(t, hello())
	if !p.cfg.Sandbox.CanMount() {
		testenv.Missing(t, "mount namespaces")
	}
	p.mustPrepare(t, Function{App: "shop", Runtime: "test", Digest: "d1"})
	for app, want := range map[string]bool{"shop": true, "other": false} {
		if h := p.mustLoad(t, Function{App: app, Runtime: "test", Digest: "d1"}); (h.Cache != "") != want {
			t.Errorf("%s has the cache %q", app, h.Cache)
		}
	}
}

func TestCodeIsCheckedTogetherWithItsDependencies(t *testing.T) {
	t.Parallel()
	p := newPool(t, map[string]fs.FS{
		"packages": fstest.MapFS{"lib/up": {Mode: fs.ModeSymlink, Data: []byte("..")}},
		"escapes":  fstest.MapFS{"out": {Mode: fs.ModeSymlink, Data: []byte("lib/up/..")}},
		"collides": fstest.MapFS{"lib": {}},
		"sha256:1": fstest.MapFS{"lib/own": {}},
	})
	for digest, want := range map[string]error{"escapes": ErrCode, "collides": ErrCode, "sha256:1": nil} {
		dir, _, err := p.Unpack(t.Context(), Function{Digest: digest, Parts: []string{"packages"}})
		if !errors.Is(err, want) || strings.Contains(dir, ":") { // which would split a search path
			t.Errorf("%s: got %q and %v, want %v", digest, dir, err, want)
		}
	}
}

func TestInvalidArchiveReturnsErrCode(t *testing.T) {
	t.Parallel()
	p := newPool(t, nil)
	p.cfg.Code = func(context.Context, string) (*os.File, error) { return os.Open("doc.go") }
	if _, _, err := p.Unpack(t.Context(), Function{Digest: "d1"}); !errors.Is(err, ErrCode) {
		t.Errorf("got %v, want ErrCode", err)
	}
}

func TestOnlyLargeArchivesWaitToBeUnpacked(t *testing.T) {
	t.Parallel()
	noise := make([]byte, 2*smallArchive)
	_, _ = rand.Read(noise) // it never fails
	p := &Pool{unzipping: make(chan struct{}, 1), cfg: Config{Code: packed(t, map[string]fs.FS{
		"small": fstest.MapFS{"a": {Data: noise[:10]}}, "large": fstest.MapFS{"a": {Data: noise}},
	})}}
	// An archive's list of files is in memory by the time that its space is reserved.
	isRead := func(ctx context.Context, digest string) bool {
		reserved := errors.New("reserved")
		return errors.Is(p.unzip(ctx, digest, t.TempDir(), func(image.Space) error { return reserved }), reserved)
	}
	if !isRead(t.Context(), "large") || len(p.unzipping) != 0 {
		t.Fatal("a large archive did not take and return the free slot")
	}
	p.unzipping <- struct{}{}
	impatient, cancel := context.WithCancel(t.Context())
	cancel()
	if small, large := isRead(impatient, "small"), isRead(impatient, "large"); !small || large {
		t.Errorf("without a free slot, the small archive was read: %t, and the large one: %t", small, large)
	}
}

func TestOnlyManyFilesWaitToBeLinked(t *testing.T) {
	t.Parallel()
	p := &Pool{unzipping: make(chan struct{}, 1)}
	p.unzipping <- struct{}{}
	waited := errors.New("waited")
	impatient, cancel := context.WithCancelCause(t.Context())
	cancel(waited)
	part := &image.Dir{Path: t.TempDir(), Size: image.Space{Inodes: fewFiles}}
	one := p.link(impatient, t.TempDir(), []*image.Dir{part}, nil)
	two := p.link(impatient, t.TempDir(), []*image.Dir{part, part}, nil)
	if errors.Is(one, waited) || !errors.Is(two, waited) {
		t.Errorf("without a free slot, a small package got %v, and a large one %v", one, two)
	}
}
