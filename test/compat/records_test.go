package compat

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var release = flag.String("release", "", "write the test data of this release; see make freeze")

// facts is a set of lines, each of which another build may rely on.
type facts map[string]bool

func (f facts) add(format string, args ...any) { f[fmt.Sprintf(format, args...)] = true }

// records describes today's code, by file name.
func records(t *testing.T) map[string]facts {
	t.Helper()
	src := loadSource(t)
	return map[string]facts{
		"protobuf.txt":   protobufFacts(),
		"peers.txt":      peerFacts(src),
		"stored.txt":     storedFacts(src),
		"plugins.txt":    pluginFacts(src),
		"covey-yaml.txt": manifestFacts(t),
		"api.txt":        apiFacts(src),
		"commands.txt":   commandFacts(src),
	}
}

func TestFrozenRecordsStillHold(t *testing.T) {
	t.Parallel()
	today := records(t)
	for _, path := range frozen(t, "*.txt") {
		for line := range strings.Lines(string(read(t, path))) {
			if fact := strings.TrimSuffix(line, "\n"); !today[filepath.Base(path)][fact] {
				t.Errorf("%s: no longer true: %s", path, fact)
			}
		}
	}
	if t.Failed() {
		t.Log("a release relies on these; restore them, and add a new field or name instead (see docs/contributing.md)")
	}
}

func writeRecords(t *testing.T, dir string) {
	t.Helper()
	for name, all := range records(t) {
		if len(all) == 0 {
			t.Fatalf("%s would be empty", name)
		}
		text := strings.Join(slices.Sorted(maps.Keys(all)), "\n") + "\n"
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
}

// frozen returns the matching files of all releases.
func frozen(t *testing.T, pattern string) []string {
	t.Helper()
	paths, err := filepath.Glob("testdata/*/" + pattern)
	if len(paths) == 0 {
		t.Fatalf("no release has %s (%v); run make freeze", pattern, err)
	}
	return paths
}

func read(t *testing.T, path string) []byte {
	t.Helper()
	data, err := os.ReadFile(path)
	must(t, err)
	return data
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// errOf drops a result that the test does not need.
func errOf[T any](_ T, err error) error { return err }
