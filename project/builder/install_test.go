package builder

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/project"
	"github.com/covey-dev/covey/test/testenv"
)

// makeFor builds a directory for some nodes, and returns the code and the messages.
func makeFor(t *testing.T, dir string, nodes ...wire.Platform) (*Code, string) {
	t.Helper()
	s, err := loadOne(dir)
	if err != nil {
		t.Fatal(err)
	}
	var output strings.Builder
	code, err := s.Make(t.Context(), Options{Nodes: nodes, Dir: t.TempDir(), Output: &output})
	if err != nil {
		t.Fatalf("%v\n%s", err, &output)
	}
	t.Cleanup(code.Close)
	return code, output.String()
}

// unzip unpacks an artifact as a node would.
func unzip(t *testing.T, a Artifact) string {
	t.Helper()
	var parts []io.ReadSeeker
	for _, part := range append(a.Parts, Part{Open: func() (io.ReadCloser, error) { return os.Open(a.Path) }}) {
		r, err := part.Open()
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		content, err := io.ReadAll(r)
		if err != nil {
			t.Fatal(err)
		}
		parts = append(parts, bytes.NewReader(content))
	}
	var joined bytes.Buffer
	if err := archive.Join(&joined, parts...); err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(t.TempDir(), "code")
	if err := archive.Unpack(t.Context(), bytes.NewReader(joined.Bytes()), int64(joined.Len()), dir, archive.DefaultLimits()); err != nil {
		t.Fatal(err)
	}
	return dir
}

func save(t *testing.T, dir, name, content string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
}

// writeWheel writes a native package whose module holds its version and tag.
func writeWheel(t *testing.T, dir, version, tag string, metadata ...string) {
	t.Helper()
	info := "quail-" + version + ".dist-info/"
	var wheel strings.Builder
	if err := archive.Pack(&wheel, os.DirFS(testenv.Tree(t, map[string]string{
		"quail/__init__.py": version + " " + tag, "quail/fast.so": amd64, info + "RECORD": "",
		info + "METADATA": "Metadata-Version: 2.1\nName: quail\nVersion: " + version + "\n" + strings.Join(metadata, "\n"),
		info + "WHEEL":    "Wheel-Version: 1.0\nRoot-Is-Purelib: false\nTag: " + tag + "\n",
	})), archive.Options{}); err != nil {
		t.Fatal(err)
	}
	save(t, dir, "quail-"+version+"-"+tag+".whl", wheel.String())
}

func TestIntegrationPythonPackagesFitTheNodes(t *testing.T) {
	testenv.Slow(t)
	testenv.Program(t, "/usr/bin/python3", "-c", "import pip")
	wheels := t.TempDir()
	tags := []string{"cp310-cp310-manylinux2014_x86_64", "cp310-cp310-manylinux_2_28_aarch64", "cp311-cp311-manylinux2014_x86_64"}
	for _, tag := range tags {
		writeWheel(t, wheels, "1.0", tag)
		writeWheel(t, wheels, "2.0", tag)
	}
	nodes := []wire.Platform{
		{OS: "linux", Arch: "amd64", Versions: map[string]string{"python": "3.10"}},
		{OS: "linux", Arch: "arm64", Versions: map[string]string{"python": "3.10"}},
	}
	for tool, path := range map[string]string{"pip": "/usr/bin", "uv": testenv.Dependency(t, "uv") + "/bin:/usr/bin"} {
		t.Run(tool, func(t *testing.T) {
			t.Setenv("PATH", path)
			t.Setenv("XDG_CACHE_HOME", t.TempDir())
			dir := testenv.Tree(t, map[string]string{
				"main.py": "", "requirements.txt": "--no-index\n--find-links " + wheels + "\n-r pins.txt\n", "vendor/quail/__init__.py": "stale",
			})
			for _, step := range []struct {
				version  string
				nodes    int
				installs bool
			}{{"1.0", 2, true}, {"1.0", 2, false}, {"2.0", 1, true}} {
				save(t, dir, "pins.txt", "quail=="+step.version)
				code, output := makeFor(t, dir, nodes[:step.nodes]...)
				if len(code.Artifacts) != step.nodes || strings.Contains(output, "installing") != step.installs {
					t.Fatalf("%+v: got %+v\n%s", step, code, output)
				}
				for i, a := range code.Artifacts {
					if got, err := os.ReadFile(unzip(t, a) + "/vendor/quail/__init__.py"); string(got) != step.version+" "+tags[i] || a.Arch != nodes[i].Arch {
						t.Errorf("%+v: %s has %q, %v", step, a.Arch, got, err)
					}
				}
			}
		})
	}
}

func TestIntegrationPipInstallsForANewerPython(t *testing.T) {
	testenv.Slow(t)
	testenv.Program(t, "/usr/bin/python3", "-c", "import pip")
	isolate(t, "/usr/bin")
	wheels := t.TempDir()
	writeWheel(t, wheels, "1.0", "py3-none-any", "Requires-Python: >=3.40")
	writeWheel(t, wheels, "2.0", "py3-none-any", "Requires-Python: >=3.41")
	hashed := "quail==1.0 --hash=sha256:" + sh(t, wheels, "sha256sum quail-1.0* | cut -c-64")
	for _, requirement := range []string{"quail", hashed} {
		dir := testenv.Tree(t, map[string]string{"main.py": "", "requirements.txt": "--no-index\n--find-links " + wheels + "\n" + requirement})
		code, said := makeFor(t, dir, wire.Platform{OS: "linux", Arch: "amd64", Versions: map[string]string{"python": "3.40"}})
		if !project.Exists(unzip(t, code.Artifacts[0]) + "/vendor/quail-1.0.dist-info") {
			t.Errorf("%s did not give version 1.0:\n%s", requirement, said)
		}
	}
}

func TestIntegrationConditionsAreEvaluatedForTheNodes(t *testing.T) {
	testenv.Slow(t)
	testenv.Program(t, "/usr/bin/python3", "-c", "import pip")
	wheels := t.TempDir()
	writeWheel(t, wheels, "1.0", "py3-none-any")
	for tool, path := range map[string]string{"pip": "/usr/bin", "uv": testenv.Dependency(t, "uv") + "/bin:/usr/bin"} {
		t.Run(tool, func(t *testing.T) {
			isolate(t, path)
			requirement := "quail; python_full_version > '3.11.90' and platform_machine == 'aarch64'"
			dir := testenv.Tree(t, map[string]string{"main.py": "", "requirements.txt": "--no-index\n--find-links " + wheels + "\n" + requirement})
			for release, want := range map[string]bool{"3.11.90": false, "3.11.91": true} {
				node := wire.Platform{OS: "linux", Arch: "arm64", Versions: map[string]string{"python": "3.11", "python.release": release}}
				packages, err := Install(t.Context(), dir, "python", "", node, t.Output())
				if err != nil || project.Exists(packages+"/quail") != want {
					t.Errorf("for %s, the package must be installed: %v; got %v", release, want, err)
				}
			}
		})
	}
}

func TestPythonProjectFormats(t *testing.T) {
	t.Parallel()
	for want, files := range map[string]map[string]string{
		"[a==1 --hash=x b] [c<2]": {"requirements.txt": "\ufeffa==1 \\\r\n--hash=x # why\r\ncovey>=1\n-r r/base.txt", "r/base.txt": "b\n-c max.txt", "r/max.txt": "c<2"},
		"[a] []":                  {"requirements.txt": "\xff\xfea\x00\r\x00\n\x00"},
		"[./lib] []":              {"requirements.txt": "-e ./lib", "lib/setup.py": ""},
		"[a B_c==2] []":           {"pyproject.toml": "[project]\ndependencies = ['a', 'B_c==2']"},
	} {
		got, err := readPythonProject(t.Context(), testenv.Tree(t, files))
		if p, ok := got.(*pythonProject); !ok || fmt.Sprint(p.requirements, p.constraints) != want {
			t.Errorf("got %+v, %v; want %s", got, err, want)
		}
	}
	if _, err := readPythonProject(t.Context(), testenv.Tree(t, map[string]string{"requirements.txt": "-r requirements.txt"})); err == nil {
		t.Error("a circular include was accepted")
	}
}

func TestIntegrationTypeScriptRunsWithItsPackages(t *testing.T) {
	testenv.Slow(t)
	testenv.Program(t, "npm")
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	t.Setenv("npm_config_offline", "true")
	root := testenv.Tree(t, map[string]string{
		"bird/package.json":            `{"name": "bird", "version": "1.0.0", "type": "module", "exports": {"import": "./index.js"}}`,
		"f/package.json":               `{"dependencies": {"bird": "file:../bird"}, "devDependencies": {"absent": "1"}}`,
		"f/node_modules/bird/index.js": "stale",
		"f/src/index.js":               "stale",
		"f/src/index.ts":               "import {name} from 'bird'; import {loud} from './loud'; console.log(loud(name), typeof __dirname)",
		"f/src/mail/mark.txt":          "!",
		"f/src/mail/mark.ts":           "import fs from 'node:fs'; export const mark = fs.readFileSync(__dirname + '/mark.txt', 'utf8') + fs.readFileSync(new URL('mark.txt', import.meta.url))",
		"f/src/loud.ts":                "import {mark} from './mail/mark'; export const loud = (s: string) => s.toUpperCase() + mark",
	})
	for _, name := range []string{"quail", "owl"} {
		save(t, root, "bird/index.js", "export const name = '"+name+"'")
		code, _ := makeFor(t, filepath.Join(root, "f"))
		dir := unzip(t, code.Artifacts[0])
		out, err := exec.CommandContext(t.Context(), "node", dir+"/src/index.mjs").CombinedOutput()
		if string(out) != strings.ToUpper(name)+"!! string\n" || project.Exists(dir+"/src/index.js") || code.Handler != "src/index.handler" {
			t.Errorf("%+v: %s, %v", code, out, err)
		}
	}
	if project.Exists(root + "/f/package-lock.json") {
		t.Error("npm wrote to the function's directory")
	}
}

func TestIntegrationModulesWithTasksShareOneBundle(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Program(t, "node")
	code, _ := makeFor(t, testenv.Tree(t, map[string]string{
		"covey.yaml":           "handler: tasks:mail,src/images",
		"package.json":         `{"sideEffects": false}`,
		"db.js":                "console.log('db')",
		"mail.js":              "require('./db.js'); console.log('mail')",
		"src/images/index.ts":  "import './resize'",
		"src/images/resize.ts": "import '../../db.js'; console.log('resize' as string)",
	}))
	cmd := exec.CommandContext(t.Context(), "node", "-e", "import('./mail.mjs').then(() => require('./src/images/index.cjs'))")
	cmd.Dir = unzip(t, code.Artifacts[0])
	if out, err := cmd.CombinedOutput(); string(out) != "db\nmail\nresize\n" || project.Exists(cmd.Dir+"/mail.js") {
		t.Errorf("%+v: %s, %v", code, out, err)
	}
}

func TestDevelopersFilesAreLeftOut(t *testing.T) {
	t.Parallel()
	code, output := makeFor(t, testenv.Tree(t, map[string]string{
		"covey.yaml": "include: ['*', d, '!d/k.pem']\nwaive: package:d/account.json", ".coveyignore": "\ufeffnotes\r\n!.env.shared\r\n",
		"main.py": "", "notes": "", ".env": "", ".env.local": "", ".env.shared": "", "py3/pyvenv.cfg": "", "py3/lib/x.py": "", ".idea/x": "",
		"d/k.pem": "", "d/ca.pem": "-----BEGIN CERTIFICATE-----\nMII", "d/account.json": `"-----BEGIN PRIVATE KEY-----\nMII"`,
	}))
	if got := listZip(t, code.Artifacts[0].Path); !slices.Equal(got, []string{".env.shared", "d/account.json", "d/ca.pem", "main.py"}) {
		t.Errorf("packed %q", got)
	}
	if !strings.Contains(output, ".env is not packaged") {
		t.Errorf("output: %s", output)
	}
}

func TestGoModuleNeedsNoCopyOfTheSDK(t *testing.T) {
	cache, err := exec.CommandContext(t.Context(), "go", "env", "GOCACHE").Output()
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("GOCACHE", strings.TrimSpace(string(cache)))
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	t.Setenv("GOPROXY", "off")
	const module = "module example.com/f\n\ngo 1.22\n"
	dir := testenv.Tree(t, map[string]string{"go.mod": module, "main.go": `package main; import covey "` + coveyModule + `/plugins/sdk/go"; func main() { covey.Serve(nil) }`})
	code, _ := makeFor(t, dir)
	if after, _ := project.ReadText(dir, "go.mod"); after != module || !linksModule(code.Artifacts[0].Path, coveyModule) {
		t.Errorf("got %+v and go.mod %q", code, after)
	}
}

func TestFunctionsThatAreBuiltTogetherInstallOnce(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	var installs atomic.Int32
	var builds sync.WaitGroup
	for range 8 {
		builds.Go(func() {
			dir, err := cached([]string{"django"}, func(dir string) error {
				installs.Add(1)
				return exec.CommandContext(t.Context(), "mkdir", dir).Run() // a process takes long enough for the others to arrive
			})
			if err != nil || !project.Exists(dir) {
				t.Errorf("got %q, %v", dir, err)
			}
		})
	}
	builds.Wait()
	if installs.Load() != 1 {
		t.Errorf("installed %d times", installs.Load())
	}
}

func TestOnlyAProgramInstallsTheSDKAndOnlyFromAGivenPlace(t *testing.T) {
	t.Parallel()
	const fromGit = "covey @ git+https://example.com/covey#subdirectory=plugins/sdk/python"
	for _, c := range []struct {
		line, command string
		installed     bool
	}{{fromGit, "uvicorn web:app", true}, {fromGit, "", false}, {"covey==0.1.0", "uvicorn web:app", false}} {
		from, err := readInstaller(t.Context(), testenv.Tree(t, map[string]string{"requirements.txt": "uvicorn\n" + c.line}), "python", c.command)
		if err != nil || slices.Contains(from.Inputs(), c.line) != c.installed {
			t.Errorf("%+v: got %v, %v", c, from, err)
		}
	}
}
