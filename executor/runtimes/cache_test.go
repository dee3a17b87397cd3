package runtimes

import (
	"io/fs"
	"os"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/test/testenv"
)

func TestIntegrationLocalRunsReuseOnlyWhatHasTheSameInputs(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	cfg := newPool(t, map[string]fs.FS{
		"v1": fstest.MapFS{"main": {Data: []byte("1")}}, "v2": fstest.MapFS{"main": {Data: []byte("2")}},
		"packages": fstest.MapFS{"part": {Data: []byte("a")}}, "upgraded": fstest.MapFS{"part": {Data: []byte("b")}},
	}).cfg
	if cfg.Sandbox.Level() < sandbox.LevelHidden || cfg.Sandbox.CodeDir("data") != "data" {
		testenv.Missing(t, "a sandbox that can use the cache")
	}
	cfg.CacheDir = t.TempDir()
	run := func(f Function) (content string) {
		cfg.DataDir = t.TempDir()
		p, stop := runPool(t, cfg)
		defer stop()
		dir, release, err := p.Unpack(t.Context(), f)
		if err != nil || !strings.HasPrefix(dir, cfg.CacheDir) {
			t.Fatalf("got %s, %v", dir, err)
		}
		defer release()
		own, _ := os.ReadFile(dir + "/main")
		part, _ := os.ReadFile(dir + "/part")
		return string(own) + string(part)
	}
	functions := map[string]Function{
		"1a": {Digest: "v1", Parts: []string{"packages"}}, "2a": {Digest: "v2", Parts: []string{"packages"}}, "1b": {Digest: "v1", Parts: []string{"upgraded"}},
	}
	for range 2 {
		for want, f := range functions {
			if got := run(f); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
		cfg.Code = packed(t, nil) // later runs must need no archive
	}
}

func TestIntegrationLocalRunsDoWithoutACacheThatInstancesCannotSee(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	cfg := newPool(t, map[string]fs.FS{"v1": fstest.MapFS{"main": {Data: []byte("1")}}}).cfg
	cache, err := os.MkdirTemp("/var/tmp", "covey-test-")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(cache)
	cfg.CacheDir, cfg.DataDir = cache, t.TempDir()
	p, stop := runPool(t, cfg)
	defer stop()
	dir, release, err := p.Unpack(t.Context(), Function{Digest: "v1"})
	if err != nil || strings.HasPrefix(dir, cache) {
		t.Fatalf("got %s, %v", dir, err)
	}
	release()
}

func TestAnotherInterpreterGetsOtherBytecode(t *testing.T) {
	t.Parallel()
	dir := testenv.Tree(t, map[string]string{"a/python3": "1", "b/python3": "2"})
	seen := map[string]bool{}
	for name, step := range []struct {
		bin, content string
		modified     int64
	}{{"a", "1", 1}, {"b", "2", 1}, {"a", "11", 1}, {"a", "12", 2}} {
		path := dir + "/" + step.bin + "/python3"
		if os.WriteFile(path, []byte(step.content), 0o600) != nil || os.Chtimes(path, time.Time{}, time.Unix(step.modified, 0)) != nil {
			t.Fatal("cannot write", path)
		}
		stamp := toolchain{bin: []string{dir + "/" + step.bin}}.stamp()
		if seen[stamp] {
			t.Errorf("step %d has an earlier stamp: %s", name, stamp)
		}
		seen[stamp] = true
	}
}
