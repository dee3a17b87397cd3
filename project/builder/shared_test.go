package builder

import (
	"archive/zip"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

// makeApp builds an app's functions in the order of their names, as one deploy.
func makeApp(t *testing.T, dir string) (made map[string]Artifact, errs map[string]error) {
	t.Helper()
	_, sources, err := Load(dir, "")
	if err != nil {
		t.Fatal(err)
	}
	shared := NewShared(sources)
	made, errs = map[string]Artifact{}, map[string]error{}
	for _, s := range sources {
		code, err := s.Make(t.Context(), Options{Dir: t.TempDir(), Output: io.Discard, Shared: shared})
		if err != nil {
			errs[s.Manifest.Name] = err
			continue
		}
		t.Cleanup(code.Close)
		a := code.Artifacts[0]
		if blob, err := HashFile(a.Path); err != nil || blob != a.Blob {
			t.Errorf("%s has the digest %v, and not %v: %v", s.Manifest.Name, blob, a.Blob, err)
		}
		made[s.Manifest.Name] = a
	}
	return made, errs
}

func writeFile(t *testing.T, path, content string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
}

// contentsOf describes the files of an archive.
func contentsOf(t *testing.T, path string) string {
	t.Helper()
	files, err := zip.OpenReader(path)
	if err != nil {
		t.Fatal(err)
	}
	defer files.Close()
	var all []string
	for _, f := range files.File {
		text, _ := fs.ReadFile(files, f.Name)
		all = append(all, fmt.Sprintf("%s%s=%.8s", f.Name, strings.Repeat("*", int(f.Mode()&1)), text))
	}
	return strings.Join(all, " ")
}

func TestFunctionsShareAPackageOnlyIfItIsTheSame(t *testing.T) {
	t.Parallel()
	made, errs := makeApp(t, testenv.Tree(t, map[string]string{
		"covey.yaml": `app: shop
defaults: {runtime: nodejs, handler: a.handler}
functions:
  a: {folder: code}
  b: {folder: code, handler: b.handler}
  c: {folder: code, exclude: [b.js]}
  d: {folder: other}
  e: {folder: code, handler: t.handler}
  f: {folder: code, build: 'printf B > b.js'}
  g: {folder: code}
`,
		"code/a.js": "a", "code/b.js": "b", "code/t.ts": "t", "other/a.js": "A", "other/b.js": "b", "other/t.ts": "t",
	}))
	if len(errs) > 0 {
		t.Fatal(errs)
	}
	if made["a"].Path != made["b"].Path {
		t.Error("one folder was packed twice")
	}
	for name, want := range map[string]string{
		"a": "a.js=a b.js=b t.ts=t", "c": "a.js=a t.ts=t", "d": "a.js=A b.js=b t.ts=t", "f": "a.js=a b.js=B t.ts=t", "g": "a.js=a b.js=B t.ts=t",
	} {
		if got := contentsOf(t, made[name].Path); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
	if made["e"].Blob == made["a"].Blob {
		t.Error("a function lacks its transpiled handler")
	}
}

func TestKeptCodeFollowsEachOfItsInputs(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	dir := testenv.Tree(t, map[string]string{"a": "1", "large": strings.Repeat("x", minKeptCode)})
	generated := map[string][]byte{"made": []byte("1")}
	pack := func(now time.Time) (contents string, file fs.FileInfo) {
		s, _ := loadOne(dir)
		code, err := s.target(Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer code.close()
		code.generated = generated
		to := t.TempDir() + "/code.zip"
		blob, err := code.packCode(to, code.entries(), code.generatedDigest(), wire.Platform{}, Options{}, now)
		if actual, _ := HashFile(to); err != nil || blob != actual {
			t.Fatalf("got the digest %v for %v: %v", blob, actual, err)
		}
		file, _ = os.Stat(to)
		return strings.Replace(contentsOf(t, to), " large=xxxxxxxx", "", 1), file
	}
	_, young := pack(time.Now().Add(-time.Hour))
	if _, again := pack(time.Now().Add(-time.Hour)); os.SameFile(young, again) {
		t.Error("it has kept files that could change again within their timestamps")
	}
	later := time.Now().Add(time.Hour)
	for _, step := range []struct {
		change func()
		want   string
	}{
		{func() {}, "made=1 a=1"},
		{func() { // as cp -p does
			before, _ := os.Stat(dir + "/a")
			writeFile(t, dir+"/new", "2")
			_, _ = os.Chtimes(dir+"/new", time.Time{}, before.ModTime()), os.Rename(dir+"/new", dir+"/a")
		}, "made=1 a=2"},
		{func() { _ = os.Chmod(dir+"/a", 0o755) }, "made=1 a*=2"},
		{func() { _ = os.Rename(dir+"/a", dir+"/b") }, "made=1 b*=2"},
		{func() { writeFile(t, dir+"/c", "3") }, "made=1 b*=2 c=3"},
		{func() { _ = os.Remove(dir + "/b") }, "made=1 c=3"},
		{func() { generated["made"] = []byte("2") }, "made=2 c=3"},
		{func() { // as a crash does
			kept, _ := filepath.Glob(os.Getenv("XDG_CACHE_HOME") + "/covey/build/*/files/*")
			if len(kept) != 1 || os.Truncate(kept[0], 9) != nil {
				t.Fatalf("the cache has %v", kept)
			}
		}, "made=2 c=3"},
	} {
		step.change()
		got, first := pack(later)
		again, second := pack(later)
		if got != step.want || again != step.want || !os.SameFile(first, second) {
			t.Errorf("got %q and then %q, want %q from one archive", got, again, step.want)
		}
	}
}

func TestIntegrationGoIsAskedOnceForAModuleAndNeverGivesAStaleProgram(t *testing.T) {
	testenv.Slow(t)
	goTool, _ := exec.LookPath("go")
	goCache, _ := exec.CommandContext(t.Context(), goTool, "env", "GOCACHE").Output()
	bin := testenv.Tree(t, map[string]string{"go*": "#!/bin/sh\necho $1 >> \"${0%/*}/log\"\nexec " + goTool + ` "$@"`})
	for name, value := range map[string]string{
		"GOCACHE": strings.TrimSpace(string(goCache)), "XDG_CACHE_HOME": t.TempDir(), "GOWORK": "off", "PATH": bin + ":" + os.Getenv("PATH"),
	} {
		t.Setenv(name, value)
	}
	program := func(text string) string {
		return `package main; import "shop/lib"; func main() { print("` + text + `", lib.Text, lib.Tag) }`
	}
	const app = "app: shop\nfunctions:\n  a: ./cmd/a\n  b: {folder: cmd/b, env: {%s}}\n  c: ./cmd/c\n"
	dir := testenv.Tree(t, map[string]string{
		"covey.yaml": fmt.Sprintf(app, "TABLE: orders"), "go.mod": "module shop\ngo 1.26.0\n",
		"cmd/a/main.go": program("a"), "cmd/b/main.go": program("b"), "cmd/c/main.go": program("c"), "other/a/main.go": program("d"),
		"lib/lib.go": `package lib; const Text = "1"`,
		"lib/off.go": "//go:build !on\n\npackage lib; const Tag = \"\"", "lib/on.go": "//go:build on\n\npackage lib; const Tag = \"+\"",
	})
	for _, step := range []struct{ file, content, want, commands string }{
		{"notes", "", "a1 b1 c1", "env list build"},
		{"notes", "unchanged", "a1 b1 c1", "env list build"},
		{"cmd/b/main.go", program("B"), "a1 B1 c1", "env list build"},
		{"lib/lib.go", `package lib; const Text = "2"`, "a2 B2 c2", "env list build"},
		{"covey.yaml", fmt.Sprintf(app, "GOFLAGS: -tags=on"), "a2 B2+ c2", ""},
		{"covey.yaml", fmt.Sprintf(app, "") + "  d: ./other/a\n", "a2 B2 c2 d2", ""},
		{"cmd/c/main.go", "package main; func main() { missing() }", "a2 B2 d2", ""},
	} {
		writeFile(t, filepath.Join(dir, step.file), step.content)
		writeFile(t, bin+"/log", "")
		made, errs := makeApp(t, dir)
		var got []string
		for _, name := range []string{"a", "b", "c", "d"} {
			if a, found := made[name]; found {
				out, _ := exec.CommandContext(t.Context(), a.Path).CombinedOutput()
				got = append(got, string(out))
			}
		}
		if strings.Join(got, " ") != step.want {
			t.Errorf("after a change to %s: got %q, want %q: %v", step.file, got, step.want, errs)
		}
		log, _ := os.ReadFile(bin + "/log")
		if commands := strings.Join(strings.Fields(string(log)), " "); step.commands != "" && commands != step.commands {
			t.Errorf("after a change to %s: Go has run %s", step.file, commands)
		}
	}
}
