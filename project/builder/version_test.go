package builder

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/covey-dev/covey/node/client/wire"
)

func TestProjectChoosesItsInterpreter(t *testing.T) {
	t.Parallel()
	node := func(arch, python string) wire.Platform {
		return wire.Platform{OS: "linux", Arch: arch, Managed: true, Versions: map[string]string{"python": python}}
	}
	usual := []wire.Platform{node("amd64", "3.11")}
	var installed []wire.Runtime
	for _, name := range []string{"nodejs22", "nodejs24", "python3.13", "python3.14-ffmpeg", "python3.9", "java8", "java17", "java21", "ruby3.3", "ruby3.4", "ruby4.0", "dotnet8", "dotnet10"} {
		installed = append(installed, wire.Runtime{Name: name, Current: wire.RuntimeImage{Artifacts: []wire.Artifact{{Arch: "amd64"}}}})
	}
	const py, js, web = "main.py", "index.js", "runtime: http\ncommand: "
	requires := func(text string) string { return "[project]\nrequires-python = '" + text + "'" }
	engines := func(text string) string { return `{"engines": {"node": "` + text + `"}}` }
	for _, tt := range []struct {
		name, code, yaml, file, content, want string
		nodes                                 []wire.Platform
	}{
		{"nothing named", py, "", "", "", "python on any", usual},
		{"bare nodes", js, "", "", "", "nodejs on nodejs24", usual},
		{"runtime", py, "runtime: python3.13", ".python-version", "3.12", "python on python3.13", usual},
		{"variant", py, "runtime: python3.14-ffmpeg", "", "", "python on python3.14-ffmpeg", usual},
		{"runtime with a command", py, "runtime: python3.13\ncommand: python3 main.py", "", "", "http on python3.13", usual},
		{"the nodes' version", py, "", ".python-version", "# not 3.9\n3.11.2\n", "python on own python3.11", usual},
		{"no variant by chance", py, "", ".python-version", "3.14", "install python3.14", usual},
		{"newest in the range", py, "", "pyproject.toml", requires(">=3.9"), "python on python3.13", usual},
		{"range fits all nodes", py, "", "pyproject.toml", requires(">=3.10,<3.13"), "python on any", usual},
		{"range fits some", py, "", "pyproject.toml", requires("~=3.12.1"), "python on own python3.12", append(usual, node("amd64", "3.12"))},
		{"range fits none", py, "", "pyproject.toml", requires(">=3.14"), "install python3.14", usual},
		{"one release of Python", py, "", "pyproject.toml", requires("==3.13.2"), "python on python3.13", usual},
		{"a series as a release", py, "", "pyproject.toml", requires("==3.12"), "install python3.12", usual},
		{"an outdated range", py, "", "pyproject.toml", requires(">=3.10,<3.11"), "install python3.10", usual},
		{"a future range", py, "", "pyproject.toml", requires(">=3.40"), "install python3.40", usual},
		{"two releases", js, "", "package.json", engines("20.1.0 || 22.3.0"), "nodejs on nodejs22", usual},
		{"an old codename", js, "", ".nvmrc", "lts/fermium", "install nodejs14", usual},
		{"another language", js, "runtime: nodejs\nbase: python3.11", "", "", "the handler is for nodejs, so it cannot run on python3.11; choose another runtime", usual},
		{
			"another implementation", py, "", ".python-version", "pypy3.11-7.3",
			".python-version asks for pypy, which Covey does not provide; choose a runtime with --set base=NAME, or deploy an image", usual,
		},
		{"poetry", py, "", "pyproject.toml", "[tool.poetry.dependencies]\npython = '^3.14'", "install python3.14", usual},
		{"engines", js, web + "node index.js", "package.json", engines("20.x || 22.x"), "http on nodejs22", usual},
		{"one release", js, "", "package.json", engines("22.3.0"), "nodejs on nodejs22", usual},
		{"an old range", js, "", "package.json", engines("^20.1"), "install nodejs20", usual},
		{"codename", js, "", ".nvmrc", "lts/jod", "nodejs on nodejs22", usual},
		{"another language's file", py, web + "python3 main.py", ".nvmrc", "26", "http on any", usual},
		{"lambda's name", js, "runtime: lambda\nenv: {AWS_EXECUTION_ENV: AWS_Lambda_nodejs26.x}", "", "", "install nodejs26", usual},
		{"lambda's handler", py, "runtime: lambda\nhandler: main.handler", ".python-version", "3.13", "lambda on python3.13", usual},
		{"above a major version", js, "", "package.json", engines(">24"), "install nodejs26", usual},
		{"above a minor version", js, "", "package.json", engines(">24.1"), "nodejs on nodejs24", usual},
		{"Pipfile", py, "", "Pipfile", "[packages]\npypyodbc = '==3.9'\n[requires]\npython_version = '3.12'", "install python3.12", usual},
		{"Gemfile", "a.rb", web + "ruby a.rb", "Gemfile", "gem 'a', '4.0'\nruby \"3.3.1\", patchlevel: '55'", "http on ruby3.3", usual},
		{"Gemfile's range", "a.rb", web + "ruby a.rb", "Gemfile", "ruby '>= 3.2', '< 4.0'", "http on ruby3.4", usual},
		{"Gemfile's series", "a.rb", web + "ruby a.rb", "Gemfile", "ruby '~> 3.3.0'", "http on ruby3.3", usual},
		{"Gemfile's expression", "a.rb", web + "ruby a.rb", "Gemfile", "ruby file: '.tool-versions'", "http on ruby4.0", usual},
		{"system.properties", "A.class", web + "java A", "system.properties", "maven.version=3.9\njava.runtime.version=17", "http on java17", usual},
		{"Java's old name", "A.class", web + "java A", "system.properties", "java.runtime.version = 1.8", "http on java8", usual},
		{"framework", "A.dll", "handler: A::B::C", "A.runtimeconfig.json", `{"runtimeOptions": {"framework": {"version": "8.0.0"}}}`, "lambda on dotnet8", usual},
		{"frameworks", "A.dll", web + "dotnet A.dll", "A.runtimeconfig.json", `{"runtimeOptions": {"frameworks": [{"version": "8.0.0"}]}}`, "http on dotnet8", usual},
		{"one architecture", py, "runtime: python3.13", "", "", "python on python3.13amd64", append(usual, node("arm64", "3.11"))},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			files := map[string]string{tt.code: "", "covey.yaml": "name: f\n" + tt.yaml, tt.file: tt.content}
			delete(files, "")
			for name, content := range files {
				if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			_, sources, err := Load(dir, "")
			if err != nil {
				t.Fatal(err)
			}
			got := describeChoice(sources[0].Make(t.Context(), Options{Nodes: tt.nodes, Runtimes: installed, Output: io.Discard, Dir: t.TempDir()}))
			if got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}

func describeChoice(code *Code, err error) string {
	if missing, ok := errors.AsType[*MissingRuntimeError](err); ok {
		return "install " + missing.Name
	} else if err != nil {
		return err.Error()
	}
	switch a := code.Artifacts[0]; {
	case a.Interpreter != "":
		return code.Runtime + " on own " + a.Interpreter
	case code.Base != "":
		return code.Runtime + " on " + code.Base + a.Arch
	}
	return code.Runtime + " on any"
}
