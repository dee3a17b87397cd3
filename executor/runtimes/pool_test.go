//go:build linux && (amd64 || arm64)

package runtimes

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/fstest"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/plugintest/program"
	"github.com/covey-dev/covey/plugins/runtime/interpreter"
	"github.com/covey-dev/covey/test/testenv"
)

// builtRuntime is a runtime written in Go, built once.
var builtRuntime = sync.OnceValues(func() (string, error) {
	dir, err := os.MkdirTemp("", "covey-hosts-")
	if err != nil {
		return "", err
	}
	return filepath.Join(dir, "conformance"), errors.Join(testenv.Build(dir, "test/fixtures/conformance"), os.Chmod(dir, 0o755))
})

// newPool runs a pool with the runtime "test". Digests refer to archives of the given
// directories.
func newPool(t *testing.T, dirs map[string]fs.FS, change ...func(*Runtime)) *Pool {
	t.Helper()
	path, err := builtRuntime()
	if err != nil {
		t.Fatal(err)
	}
	file, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	box := sandbox.DefaultConfig()
	box.NormalPriority = true
	box.DataDir = t.TempDir()
	s, err := sandbox.New(box)
	if err != nil {
		t.Fatal(err)
	}
	rt := Runtime{Name: "test", Program: file, Args: []string{"test", program.ArgRuntime}, Prepares: true}
	for _, f := range change {
		f(&rt)
	}
	t.Cleanup(func() {
		if err := errors.Join(s.Close(), file.Close()); err != nil {
			t.Error(err)
		}
	})
	p, _ := runPool(t, Config{
		DataDir: box.DataDir, Sandbox: s, Code: packed(t, dirs), Logger: zerolog.New(zerolog.NewTestWriter(t)),
		Runtimes: []Runtime{rt},
	})
	return p
}

// runPool runs a pool until stop is called or the test ends.
func runPool(t *testing.T, cfg Config) (_ *Pool, stop func()) {
	t.Helper()
	p, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { p.Run(ctx) })
	stop = func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return p, stop
}

// packed returns a source of code.
func packed(t *testing.T, dirs map[string]fs.FS) func(context.Context, string) (*os.File, error) {
	dir := t.TempDir()
	return func(_ context.Context, digest string) (*os.File, error) {
		folder, ok := dirs[digest]
		if !ok {
			return nil, fs.ErrNotExist
		}
		var b bytes.Buffer
		if err := archive.Pack(&b, folder, archive.Options{}); err != nil {
			return nil, err
		}
		path := filepath.Join(dir, digest)
		if err := os.WriteFile(path, b.Bytes(), 0o600); err != nil {
			return nil, err
		}
		return os.Open(path)
	}
}

func hello() map[string]fs.FS {
	return map[string]fs.FS{"d1": fstest.MapFS{
		"main.txt": {Data: []byte("hello")}, "lib/x.txt": {Data: []byte("x")}, "opt/shared.txt": {Data: []byte("layer")},
	}}
}

// load makes a host load the conformance function.
func load(t *testing.T, h *Host) *plugins.Conn {
	t.Helper()
	conn := plugins.NewConn(h.Conn, plugins.ConnConfig{})
	t.Cleanup(func() {
		h.Process.Kill()
		_ = conn.Close()
		_ = h.Stdout.Close()
		_ = h.Stderr.Close()
		h.Release()
	})
	if err := conn.Setup(&plugins.Setup{Function: "f", Code: h.Code, Cache: h.Cache}); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	if _, err := conn.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	return conn
}

// waiting returns the number of prewarmed processes.
func (p *warmPool) waiting() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.ready)
}

func TestTakeGivesAProcessThatSeesTheCode(t *testing.T) {
	t.Parallel()
	p := newPool(t, hello())
	h, err := p.Take(t.Context(), Function{Runtime: "test", Digest: "d1", Memory: 64 << 20})
	if err != nil {
		t.Fatal(err)
	}
	load(t, h)
	// Look through the process's own root.
	root := fmt.Sprintf("/proc/%d/root", h.Process.Pid())
	if text, err := os.ReadFile(filepath.Join(root, h.Code, "main.txt")); err != nil || string(text) != "hello" {
		t.Errorf("code is %q, %v", text, err)
	}
	if p.cfg.Sandbox.Level() < sandbox.LevelIsolated { // landlock binds the process, but not this test
		testenv.Missing(t, "user namespaces")
	}
	if err := os.WriteFile(filepath.Join(root, h.Code, "main.txt"), nil, 0o600); err == nil {
		t.Error("code can be written to")
	}
	if text, err := os.ReadFile(filepath.Join(root, sandbox.OptDir, "shared.txt")); p.cfg.Sandbox.CanMount() && (err != nil || string(text) != "layer") {
		t.Errorf("layer is %q, %v", text, err)
	}
}

func TestIntegrationWantedRuntimeIsPrewarmed(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	p := newPool(t, hello())
	if !p.cfg.Sandbox.CanMount() {
		testenv.Missing(t, "mount namespaces")
	}
	s := p.warmPools["test"]
	p.Want([]Function{{Runtime: "test"}})
	full := func() error {
		if n := s.waiting(); n != warmPoolSize {
			return fmt.Errorf("%d warm wait, want %d", n, warmPoolSize)
		}
		return nil
	}
	testenv.Poll(t, full)
	s.mu.Lock()
	first := s.ready[0].process
	s.mu.Unlock()
	h, err := p.Take(t.Context(), Function{Runtime: "test", Digest: "d1", Memory: 64 << 20})
	if err != nil {
		t.Fatal(err)
	}
	load(t, h)
	if h.Process != first {
		t.Error("another process was taken than the one that waited longest")
	}
	testenv.Poll(t, full)
	p.Want(nil)
	testenv.Poll(t, func() error {
		if n := s.waiting(); n != 0 {
			return fmt.Errorf("%d warm are left", n)
		}
		return nil
	})
}

func TestTakeSkipsDeadProcesses(t *testing.T) {
	t.Parallel()
	p := newPool(t, hello())
	s := p.warmPools["test"]
	p.Want([]Function{{Runtime: "test"}})
	if p.cfg.Sandbox.CanMount() {
		testenv.Poll(t, func() error {
			if s.waiting() != warmPoolSize {
				return errors.New("not full")
			}
			return nil
		})
	}
	s.mu.Lock()
	for _, b := range s.ready {
		b.process.Kill()
	}
	s.mu.Unlock()
	h, err := p.Take(t.Context(), Function{Runtime: "test", Digest: "d1", Memory: 64 << 20})
	if err != nil {
		t.Fatal(err)
	}
	load(t, h)
}

func TestTakeRefuses(t *testing.T) {
	t.Parallel()
	p := newPool(t, hello())
	if _, err := p.Take(t.Context(), Function{Runtime: "cobol", Digest: "d1", Memory: 1 << 20}); !errors.Is(err, ErrRuntime) {
		t.Errorf("unknown runtime: %v", err)
	}
	if _, err := p.Take(t.Context(), Function{Runtime: "test", Digest: "d2", Memory: 64 << 20}); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("unknown code: %v", err)
	}
	for _, digest := range []string{"", "..", "a/b"} {
		if _, err := p.Take(t.Context(), Function{Runtime: "test", Digest: digest, Memory: 64 << 20}); err == nil {
			t.Errorf("digest %q was taken", digest)
		}
	}
	if left, _ := os.ReadDir(p.images.Dir()); len(left) != 0 {
		t.Errorf("%v is left", left)
	}
}

func TestIntegrationPrepareLeavesACacheThatInstancesSee(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	p := newPool(t, hello())
	if !p.cfg.Sandbox.CanMount() {
		testenv.Missing(t, "mount namespaces")
	}
	for range 2 { // the second does nothing
		if err := p.Prepare(t.Context(), Function{Runtime: "test", Digest: "d1"}); err != nil {
			t.Fatal(err)
		}
	}
	h, err := p.Take(t.Context(), Function{Runtime: "test", Digest: "d1", Memory: 64 << 20})
	if err != nil {
		t.Fatal(err)
	}
	load(t, h)
	if h.Cache == "" {
		t.Fatal("the instance gets no cache")
	}
	name := filepath.Join(fmt.Sprintf("/proc/%d/root", h.Process.Pid()), h.Cache, "names")
	text, err := os.ReadFile(name)
	if err != nil || string(text) != "lib\nmain.txt\nopt" {
		t.Errorf("cache has %q, %v", text, err)
	}
	if info, err := os.Stat(name); err != nil || info.Mode().Perm() != 0o444 {
		t.Errorf("cache file: %v, %v", info.Mode(), err)
	}
	if err := os.WriteFile(name, nil, 0o600); err == nil {
		t.Error("the cache can be written to")
	}
}

func TestIntegrationStartsOfCompiledCodeWaitForIt(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	p := newPool(t, hello(), func(rt *Runtime) { rt.Compiles = true })
	if !p.cfg.Sandbox.CanMount() {
		testenv.Missing(t, "mount namespaces")
	}
	over, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := p.Take(over, Function{Runtime: "test", Digest: "d1", Memory: 64 << 20}); !errors.Is(err, context.Canceled) {
		t.Errorf("a start that is over already: %v", err)
	}
	var starts sync.WaitGroup
	for range 3 {
		starts.Go(func() {
			h, err := p.Take(t.Context(), Function{Runtime: "test", Digest: "d1", Memory: 64 << 20})
			if err != nil {
				t.Error(err)
				return
			}
			if h.Cache == "" {
				t.Error("an instance started without what was prepared")
			}
			h.Process.Kill()
			_ = errors.Join(h.Conn.Close(), h.Stdout.Close(), h.Stderr.Close())
			h.Release()
		})
	}
	starts.Wait()
}

func TestSealKeepsOnlyRegularFiles(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "cache")
	if err := os.MkdirAll(filepath.Join(dir, "a"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "a/f"), []byte("x"), 0o666); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("/etc/passwd", filepath.Join(dir, "a/link")); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.WriteFile(dir+"/b", nil, 0o600), os.Link(dir+"/b", dir+"/c"), seal(dir)); err != nil {
		t.Fatal(err)
	}
	for _, link := range []string{"a/link", "c"} {
		if _, err := os.Lstat(filepath.Join(dir, link)); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s is still there: %v", link, err)
		}
	}
	if info, err := os.Stat(filepath.Join(dir, "a/f")); err != nil || info.Mode().Perm() != 0o444 {
		t.Errorf("file: %v, %v", info.Mode(), err)
	}
	if err := filetree.Remove(dir); err != nil {
		t.Error(err)
	}
}

func TestDetectOffersOnlyRuntimesThatStart(t *testing.T) {
	t.Parallel()
	cfg := newPool(t, nil).cfg
	found, err := Detect(t.Context(), DetectConfig{
		DataDir: cfg.DataDir, Sandbox: cfg.Sandbox, Program: cfg.Runtimes[0].Program,
		Sources: []Source{
			{Name: "good", Arguments: cfg.Runtimes[0].Args},
			{Name: "absent", Host: interpreter.Host{Files: fstest.MapFS{}, Interpreters: []string{"/nowhere"}}},
			{Name: "broken", Host: interpreter.Host{
				Files: fstest.MapFS{}, Interpreters: []string{"/bin/sh"},
				Probe:   func(sh string) []string { return []string{sh, "-c", "echo 1.0"} },
				Command: func(sh, _ string) []string { return []string{sh, "-c", "echo no such module >&2; exit 1"} },
			}},
		},
	})
	if err != nil || !slices.Equal(found.Names(), []string{"go", "good"}) || !errors.Is(found.Missing["absent"], ErrNotInstalled) {
		t.Errorf("found %+v, %v", found, err)
	}
	if w := found.Warnings(); len(w) != 1 || !strings.Contains(w[0], "no such module") {
		t.Errorf("warnings are %q", w)
	}
}

func TestDeveloperGetsTheInterpreterBehindAShim(t *testing.T) {
	home := t.TempDir()
	for name, script := range map[string]string{
		"shims/tool":     "echo " + home + "/v1/bin/tool",
		"v1/bin/tool":    "exec " + home + "/v1/lib/version",
		"v1/lib/version": "echo 1.0",
	} {
		path := filepath.Join(home, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte("#!/bin/sh\n"+script), 0o755)); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Chmod(filepath.Dir(home), 0o755); err != nil { // for an instance with its own user but no mount namespace
		t.Fatal(err)
	}
	cfg := newPool(t, nil).cfg // only now, because its forks would keep the scripts open for writing
	t.Setenv("PATH", home+"/shims")
	src := Source{Name: "tool", Host: interpreter.Host{
		Files: fstest.MapFS{}, Interpreters: []string{"/nowhere"}, Locate: []string{"tool"},
		Probe:   func(tool string) []string { return []string{tool} },
		Command: func(tool, _ string) []string { return []string{tool} },
	}}
	// Like a web app, this one finds the tool on its own PATH.
	shell := Source{Name: "shell", Host: interpreter.Host{
		Files: fstest.MapFS{}, Interpreters: []string{"/bin/sh"},
		Probe:   func(sh string) []string { return []string{sh, "-c", "true"} },
		Command: func(sh, _ string) []string { return []string{sh, "-c", "tool"} },
	}}
	for userPath, want := range map[bool][]string{false: {"go"}, true: {"go", "shell", "tool"}} {
		found, err := Detect(t.Context(), DetectConfig{DataDir: cfg.DataDir, Sandbox: cfg.Sandbox, Sources: []Source{src, shell}, UserPath: userPath})
		if err != nil || !slices.Equal(found.Names(), want) {
			t.Errorf("with UserPath %v: found %+v, %v", userPath, found, err)
		}
	}
}

func TestFailedPreparationLeavesNoDirectory(t *testing.T) {
	t.Parallel()
	p := newPool(t, hello(), func(rt *Runtime) { rt.Program, rt.Path = nil, "/nowhere" })
	p.mustPrepare(t, Function{Runtime: "test", Digest: "d1"})
	if left, _ := os.ReadDir(p.images.Dir()); len(left) != 2 {
		t.Errorf("%v is left, want only the code and its record", left)
	}
}
