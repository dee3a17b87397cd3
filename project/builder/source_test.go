package builder

import (
	"archive/zip"
	"bytes"
	"cmp"
	"debug/elf"
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/covey-dev/covey/project"
	"github.com/covey-dev/covey/test/testenv"
)

// native returns an ELF header for a machine type.
func native(m elf.Machine) string {
	head := make([]byte, 64)
	copy(head, elf.ELFMAG)
	head[elf.EI_CLASS], head[elf.EI_DATA], head[16], head[18] = byte(elf.ELFCLASS64), byte(elf.ELFDATA2LSB), byte(elf.ET_EXEC), byte(m)
	return string(head)
}

var (
	amd64 = native(elf.EM_X86_64)
	arm64 = native(elf.EM_AARCH64)
)

// flags stand in for the command line, which overrides the manifest.
type flags struct {
	Runtime, Handler, Command string
	Platforms                 []string
}

// loadAndMake loads and builds a function.
func loadAndMake(t *testing.T, path string, opts flags) (*Code, error) {
	t.Helper()
	s, err := loadOne(path)
	if err != nil {
		return nil, err
	}
	if opts.Runtime != "" {
		s.Manifest.Runtime = opts.Runtime
	}
	s.Manifest.Command = cmp.Or(opts.Command, s.Manifest.Command)
	if opts.Handler != "" {
		s.Manifest.Handler = opts.Handler
	}
	return s.Make(t.Context(), Options{Platforms: opts.Platforms, Dir: t.TempDir(), Output: io.Discard})
}

func TestDetectsRuntimeHandlerAndPlatform(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name  string
		files map[string]string
		file  string // deployed instead of the directory
		opts  flags
		want  string // runtime, handler, platform
		err   string
	}{
		{name: "python", files: map[string]string{"main.py": "", "lib/x.py": ""}, want: "python main.handler any"},
		{name: "python, another module", files: map[string]string{"a/b.py": "", "x.py": ""}, opts: flags{Handler: "a.b.run"}, want: "python a.b.run any"},
		{name: "python, a package", files: map[string]string{"x.py": "", "app/__init__.py": ""}, opts: flags{Handler: "app.run"}, want: "python app.run any"},
		{name: "python, no handler", files: map[string]string{"x.py": ""}, err: "--handler module.function"},
		{name: "python, wrong handler", files: map[string]string{"main.py": ""}, opts: flags{Handler: "mian.handler"}, err: "there is no mian.py"},
		{name: "python, half a handler", files: map[string]string{"main.py": ""}, opts: flags{Handler: "main"}, err: "not of the form"},
		{name: "python with an extension", files: map[string]string{"main.py": "", "v/_x.cpython-311-x86_64-linux-gnu.so": amd64}, want: "python main.handler linux/amd64"},
		{name: "python, handler ignored", files: map[string]string{"main.py": "", "z.py": "", ".coveyignore": "main.py"}, opts: flags{Handler: "main.handler"}, err: "there is no main.py"},
		{name: "one module", files: map[string]string{"hi.py": "", "other.js": ""}, file: "hi.py", want: "python hi.handler any"},
		{name: "nodejs", files: map[string]string{"index.mjs": ""}, want: "nodejs index.handler any"},
		{name: "nodejs, package", files: map[string]string{"package.json": "{}", "src/app.cjs": ""}, opts: flags{Handler: "src/app.run.deep"}, want: "nodejs src/app.run.deep any"},
		{name: "nodejs, no handler", files: map[string]string{"package.json": "{}"}, err: "--handler file.export"},
		{name: "nodejs, wrong handler", files: map[string]string{"index.js": ""}, opts: flags{Handler: "app.handler"}, err: "there is no app.js"},
		{name: "nodejs with native code for two machines", files: map[string]string{"index.js": "", "a.node": amd64, "b.node": arm64}, want: "nodejs index.handler any"},
		{name: "python, tasks", files: map[string]string{"tasks.py": "@covey.task"}, want: "python tasks any"},
		{name: "python, one file with tasks", files: map[string]string{"tasks.py": "from covey import task"}, file: "tasks.py", want: "python tasks any"},
		{name: "python, one file named tasks", files: map[string]string{"tasks.py": "def handler(e, c): pass"}, file: "tasks.py", want: "python tasks.handler any"},
		{name: "python, tasks beside a handler", files: map[string]string{"tasks.py": "@covey.task", "main.py": ""}, want: "python main.handler any"},
		{name: "python, tasks in apps", files: map[string]string{"manage.py": ""}, opts: flags{Handler: "tasks"}, want: "python tasks any"},
		{name: "nodejs, tasks", files: map[string]string{"tasks.js": ""}, want: "nodejs tasks any"},
		{name: "nodejs, a folder of tasks", files: map[string]string{"tasks/index.ts": ""}, want: "nodejs tasks any"},
		{name: "nodejs, tasks beside a handler", files: map[string]string{"tasks.js": "", "index.js": ""}, want: "nodejs index.handler any"},
		{name: "nodejs, missing tasks", files: map[string]string{"tasks.js": ""}, opts: flags{Handler: "tasks:tasks,mail"}, err: "there is no mail.js"},
		{name: "one script with tasks", files: map[string]string{"tasks.js": "task('a', f)"}, file: "tasks.js", want: "nodejs tasks any"},
		{name: "one script named tasks", files: map[string]string{"tasks.js": "exports.handler = () => task()"}, file: "tasks.js", want: "nodejs tasks.handler any"},
		{name: "one script", files: map[string]string{"f.js": ""}, file: "f.js", want: "nodejs f.handler any"},
		{name: "lambda", files: map[string]string{"bootstrap*": arm64}, want: "lambda  linux/arm64"},
		{name: "lambda, a script", files: map[string]string{"bootstrap*": "#!/bin/sh"}, want: "lambda  any"},
		{name: "lambda, python", files: map[string]string{"lambda_function.py": ""}, opts: flags{Runtime: "lambda"}, want: "lambda lambda_function.lambda_handler any"},
		{name: "lambda, by the file's name", files: map[string]string{"lambda_function.py": ""}, want: "lambda lambda_function.lambda_handler any"},
		{name: "a site", files: map[string]string{"index.html": "", "index.js": ""}, err: "\nruntime: static"},
		{name: "a Go server", files: map[string]string{"go.mod": "module a", "a.go": `package main; import _ "net/http"`}, err: "\nruntime: http"},
		{name: "a virtual environment", files: map[string]string{"Procfile": "web: uv run app.py"}, err: "without `uv run`"},
		{name: "lambda, nothing known", files: map[string]string{"f.py": ""}, opts: flags{Runtime: "lambda"}, err: "as on AWS Lambda"},
		{name: "ruby", files: map[string]string{"lambda_function.rb": ""}, file: "lambda_function.rb", want: "lambda lambda_function.lambda_handler any"},
		{name: "ruby, no handler", files: map[string]string{"app.rb": "", "vendor/x*": ""}, err: "--handler file.method"},
		{name: "ruby script", files: map[string]string{"run.rb*": "", "helper.rb": ""}, opts: flags{Runtime: "exec"}, want: "exec  any"},
		{name: "dotnet", files: map[string]string{"A.dll*": ""}, opts: flags{Handler: "A::B::C"}, want: "lambda A::B::C any"},
		{name: "dotnet project", files: map[string]string{"A.csproj": "", "bin/A.dll*": ""}, err: "build the project"},
		{name: "java, no handler", files: map[string]string{"a/B.class": "", "lib/c.jar": ""}, err: "--handler package.Class::method"},
		{name: "java project", files: map[string]string{"pom.xml": "", "mvnw*": "", "target/B.class": ""}, err: "build the project"},
		{name: "java with rare native code", files: map[string]string{"B.class": "", "a.so": native(elf.EM_SPARCV9), "b.so": amd64}, opts: flags{Handler: "B"}, want: "lambda B linux/amd64"},
		{name: "wasm", files: map[string]string{"app.wasm": "\x00asm"}, want: "wasm  any"},
		{name: "one wasm", files: map[string]string{"app.wasm": "\x00asm"}, file: "app.wasm", want: "wasm  any"},
		{name: "python plugin", files: map[string]string{"serve.py*": "", "function_pb2_grpc.py": ""}, want: "plugin  any"},
		{name: "exec", files: map[string]string{"run.sh*": "#!/bin/sh", "data.txt": ""}, opts: flags{Runtime: "exec"}, want: "exec  any"},
		{name: "nothing but run", files: map[string]string{"run*": ""}, want: "exec  any"},
		{name: "run in a project", files: map[string]string{"run*": "", "index.php": ""}, err: "choose the runtime exec"},
		{name: "a lone script", files: map[string]string{"build.sh*": ""}, err: "choose the runtime exec"},
		{name: "a stray script", files: map[string]string{"go.mod": "", "scripts/reset.sh*": ""}, err: "no recognizable function"},
		{name: "a stray script in a site", files: map[string]string{"index.html": "", "publish.sh*": ""}, err: "runtime: static"},
		{name: "a stray script in a web app", files: map[string]string{"index.php": "", "reset.sh*": ""}, opts: flags{Runtime: "http"}, err: "server with --command"},
		{name: "a stray script and a command", files: map[string]string{"reset.sh*": ""}, opts: flags{Command: "php -S :80"}, want: "http php -S :80 any"},
		{name: "exec, native", files: map[string]string{"tool*": amd64}, file: "tool", want: "exec  linux/amd64"},
		{name: "exec, two programs", files: map[string]string{"a*": "", "b*": ""}, opts: flags{Runtime: "exec"}, err: "several executable files (a, b)"},
		{name: "exec, two programs and a command", files: map[string]string{"a*": "", "b*": ""}, opts: flags{Runtime: "exec", Command: "a -x"}, want: "exec a -x any"},
		{name: "exec, nothing to run", files: map[string]string{"a": ""}, opts: flags{Runtime: "exec"}, err: "chmod +x"},
		{name: "unsupported architecture", files: map[string]string{"bootstrap*": native(elf.EM_SPARCV9)}, err: "EM_SPARCV9, which Covey does not support"},
		{name: "several", files: map[string]string{"main.py": "", "index.js": "", "run*": ""}, err: "can be python (main.py) or nodejs (index.js): choose"},
		{name: "nothing", files: map[string]string{"README": ""}, err: "no recognizable function (for a web app"},
		{name: "a library", files: map[string]string{"lib.go": "package lib"}, err: "is it package main?"},
		{name: "empty directory", files: map[string]string{".coveyignore": ""}, opts: flags{Runtime: "exec", Command: "/bin/cat"}, err: "there are no files to deploy"},
		{name: "a platform", files: map[string]string{"main.py": ""}, opts: flags{Platforms: []string{"linux/arm64"}}, err: "--platform applies only to Go"},
		{name: "missing file", files: map[string]string{}, file: "missing", err: "missing"},
		{name: "text file", files: map[string]string{"notes": "x"}, file: "notes", err: "no recognizable function"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			code, err := loadAndMake(t, filepath.Join(testenv.Tree(t, tc.files), tc.file), tc.opts)
			if tc.err != "" {
				if _, ok := errors.AsType[*project.InputError](err); !ok || !strings.Contains(err.Error(), tc.err) {
					t.Errorf("got %v, want %q", err, tc.err)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			machine := "any"
			if a := code.Artifacts[0]; a.OS != "" {
				machine = a.OS + "/" + a.Arch
			}
			if got := code.Runtime + " " + code.Handler + code.Command + " " + machine; got != tc.want {
				t.Errorf("got %q, want %q", got, tc.want)
			}
		})
	}
}

func TestManifestAndFlags(t *testing.T) {
	t.Parallel()
	dir := testenv.Tree(t, map[string]string{
		"covey.yaml":      "name: f\nruntime: python\nhandler: src/app.run\nexclude: secret.txt\n",
		"src/app.js":      "",
		"secret.txt":      "",
		"node_modules/.x": "",
	})
	if _, err := loadAndMake(t, dir, flags{}); err == nil || !strings.Contains(err.Error(), "src/app.py") {
		t.Errorf("python: %v", err)
	}
	code, err := loadAndMake(t, dir, flags{Runtime: "nodejs"})
	if err != nil || code.Runtime != "nodejs" || code.Handler != "src/app.run" {
		t.Fatalf("%+v, %v", code, err)
	}
	if got, want := listZip(t, code.Artifacts[0].Path), []string{"node_modules/.x", "src/app.js"}; !slices.Equal(got, want) {
		t.Errorf("packed %q, want %q", got, want)
	}
	if err := os.WriteFile(filepath.Join(dir, "covey.yaml"), []byte("nmae: f"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err = loadAndMake(t, dir, flags{})
	if _, ok := errors.AsType[*project.InputError](err); !ok || !strings.Contains(err.Error(), `covey.yaml:1:1: unknown key "nmae"`) {
		t.Errorf("invalid manifest: %v", err)
	}
}

// listZip lists an archive's files.
func listZip(t *testing.T, path string) []string {
	t.Helper()
	zr, err := zip.OpenReader(path)
	if err != nil {
		t.Fatal(err)
	}
	defer zr.Close()
	var names []string
	for _, f := range zr.File {
		names = append(names, f.Name)
	}
	return names
}

func TestBuildOutputIsDeployed(t *testing.T) {
	t.Parallel()
	dir := testenv.Tree(t, map[string]string{
		"covey.yaml": "build: mkdir -p out && cp src.txt out/app.wasm && echo built\ncode: out/app.wasm\n", "src.txt": "\x00asm",
	})
	s, err := loadOne(dir)
	if err != nil {
		t.Fatal(err)
	}
	var output bytes.Buffer
	code, err := s.Make(t.Context(), Options{Dir: t.TempDir(), Output: &output})
	if err != nil || code.Runtime != "wasm" || output.String() != "built\nruntime wasm\n" {
		t.Fatalf("%+v, %v, %q", code, err, output.String())
	}
	if got := listZip(t, code.Artifacts[0].Path); !slices.Equal(got, []string{"app.wasm"}) {
		t.Errorf("packed %q", got)
	}
	s.Manifest.Build = "exit 3"
	_, err = s.Make(t.Context(), Options{Dir: t.TempDir(), Output: io.Discard})
	if _, input := errors.AsType[*project.InputError](err); err == nil || input || !strings.Contains(err.Error(), "exit status 3") {
		t.Errorf("a build that fails: %v", err)
	}
}

func TestZipIsUsedUnchanged(t *testing.T) {
	t.Parallel()
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	for name, content := range map[string]string{"bootstrap": arm64, "lib/data": "x"} {
		out, err := w.Create(name)
		if err == nil {
			_, err = io.WriteString(out, content)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	dir := testenv.Tree(t, map[string]string{"f.zip": b.String(), "bad.zip": "no zip"})
	code, err := loadAndMake(t, filepath.Join(dir, "f.zip"), flags{})
	if err != nil {
		t.Fatal(err)
	}
	if a := code.Artifacts[0]; code.Runtime != "lambda" || a.Path != filepath.Join(dir, "f.zip") || a.Arch != "arm64" {
		t.Errorf("got %+v", code)
	}
	if _, err := loadAndMake(t, filepath.Join(dir, "f.zip"), flags{Runtime: "go"}); err == nil {
		t.Error("a zip was accepted for the go runtime")
	}
	_, err = loadAndMake(t, filepath.Join(dir, "bad.zip"), flags{})
	if _, ok := errors.AsType[*project.InputError](err); !ok || !strings.Contains(err.Error(), "not a zip") {
		t.Errorf("invalid zip: %v", err)
	}
}

func TestJarLosesItsDuplicateEntries(t *testing.T) {
	t.Parallel()
	var jar bytes.Buffer
	w := zip.NewWriter(&jar)
	for _, name := range []string{"META-INF/", "META-INF/LICENSE", "a/B.class", "META-INF/LICENSE"} {
		if _, err := w.Create(name); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	code, err := loadAndMake(t, testenv.Tree(t, map[string]string{"f.jar": jar.String()})+"/f.jar", flags{Handler: "a.B"})
	if err != nil || code.Runtime != "lambda" {
		t.Fatalf("%+v, %v", code, err)
	}
	if got, want := listZip(t, code.Artifacts[0].Path), []string{"META-INF/LICENSE", "a/B.class"}; !slices.Equal(got, want) {
		t.Errorf("packed %q, want %q", got, want)
	}
}

// It is an integration test because it compiles the standard library for another architecture.
func TestIntegrationGoSourceAndPrebuiltBinaries(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	dir := testenv.Tree(t, map[string]string{
		"go.mod": "module example.com/f\n\ngo 1.26\n", "main.go": "package main\n\nfunc main() {}\n", "main_test.go": "package main\n",
		"data/link": "",
	})
	// A Go directory builds even if it could not be packaged.
	if err := os.Symlink("/etc/passwd", filepath.Join(dir, "data", "out")); err != nil {
		t.Fatal(err)
	}
	s, err := loadOne(dir)
	if err != nil {
		t.Fatal(err)
	}
	out := t.TempDir()
	code, err := s.Make(t.Context(), Options{Dir: out, Output: io.Discard, Platforms: []string{"linux/amd64", "linux/arm64"}})
	if err != nil {
		t.Fatal(err)
	}
	if a := code.Artifacts; code.Runtime != "go" || len(a) != 2 || a[0].Arch != "amd64" || a[1].Arch != "arm64" {
		t.Fatalf("got %+v", code)
	}
	// A binary that does not link the SDK is detected as exec.
	built := code.Artifacts[0].Path
	if alone, err := loadAndMake(t, built, flags{}); err != nil || alone.Runtime != "exec" || alone.Artifacts[0].Arch != "amd64" {
		t.Errorf("%+v, %v", alone, err)
	}
	if alone, err := loadAndMake(t, built, flags{Runtime: "go"}); err != nil || alone.Artifacts[0].Path != built {
		t.Errorf("%+v, %v", alone, err)
	}
	if _, err := loadAndMake(t, dir, flags{Platforms: []string{runtime.GOARCH}}); err == nil || !strings.Contains(err.Error(), "OS/ARCH") {
		t.Errorf("incomplete platform: %v", err)
	}
}

func TestSizeLimitIsCheckedBeforePacking(t *testing.T) {
	t.Parallel()
	dir := testenv.Tree(t, map[string]string{"main.py": ""})
	big, err := os.Create(filepath.Join(dir, "model.bin"))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(big.Truncate(17<<30), big.Close()); err != nil {
		t.Fatal(err)
	}
	_, err = loadAndMake(t, dir, flags{})
	if _, ok := errors.AsType[*project.InputError](err); !ok || !strings.Contains(err.Error(), "model.bin has 17 GiB") || !strings.Contains(err.Error(), ".coveyignore") {
		t.Errorf("got %v", err)
	}
}

func TestDetectsSDKPrograms(t *testing.T) {
	t.Parallel()
	// The test binary belongs to this module, which contains the SDK.
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	if !linksModule(self, coveyModule) {
		t.Error("this module was not recognized")
	}
	if linksModule("/bin/sh", coveyModule) {
		t.Error("a shell was detected as an SDK program")
	}
}

func loadOne(path string) (*Source, error) {
	_, sources, err := Load(path, "")
	return append(sources, nil)[0], err
}

func TestABuiltFileGetsTheManifestOfItsProject(t *testing.T) {
	const own, java = "name: shop\ncode: other.jar\ncommand: java -jar target/a.jar", "shop java -jar a.jar"
	for _, c := range []struct{ name, manifest, path, want string }{
		{"jar", own, "target/a.jar", java},
		{"program", "name: shop", "target/server", "shop "},
		{"script", own, "tools/clean.py", " "},
		{"script without an extension", own, "tools/clean", " "},
		{"of another function", own, "other/b.jar", " "},
		{"outside", own, "../c.jar", " "},
		{"whole app", "functions: {shop: other}", "target/a.jar", " "},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Chdir(testenv.Tree(t, map[string]string{
				"shop/covey.yaml": c.manifest, "shop/target/a.jar": "", "shop/target/server*": "", "shop/tools/clean.py": "",
				"shop/tools/clean*": "#!/bin/sh\n", "shop/other/covey.yaml": "memory: 1GiB", "shop/other/b.jar": "", "c.jar": "",
			}) + "/shop")
			s, err := loadOne(c.path)
			if err != nil {
				t.Fatal(err)
			}
			if got := s.Manifest.Name + " " + s.Manifest.Handler + s.Manifest.Command; got != c.want || s.Path != c.path || s.Manifest.Code != "" {
				t.Errorf("got %q and %+v, want %q", got, s, c.want)
			}
		})
	}
}
