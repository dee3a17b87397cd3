package builder

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

func TestGoSDKRequiresTheModulesThatItIsTestedWith(t *testing.T) {
	t.Parallel()
	out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", "-f", "{{with .Module}}{{if not .Main}}{{.}}{{end}}{{end}}",
		coveyModule+"/plugins/grpcplugin", coveyModule+"/plugins/sdk/go").Output()
	if err != nil {
		t.Fatal(err)
	}
	for module := range strings.Lines(string(out)) {
		if !strings.Contains(sdkModule, module) {
			t.Fatalf("sdkModule lacks %s", module)
		}
	}
}

func TestOneLanguagesSDKKeepsThoseOfTheOthers(t *testing.T) {
	t.Parallel()
	dir := testenv.Tree(t, map[string]string{"covey/outdated.py": ""})
	for _, lang := range []string{"python", "nodejs", "go", "nodejs"} {
		if err := WriteSDK(dir, lang); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]bool{"covey/testing.py": true, "covey/index.js": true, "go.mod": true, "covey/outdated.py": false} {
		if _, err := os.Stat(filepath.Join(dir, name)); (err == nil) != want {
			t.Errorf("%s: got %v, want it to exist: %v", name, err, want)
		}
	}
}

func TestIntegrationWorkspaceNeedsNoCopyOfTheSDK(t *testing.T) {
	testenv.Slow(t)
	t.Setenv("GOWORK", "")
	t.Setenv("GOPROXY", "off")
	root := testenv.Tree(t, map[string]string{
		"go.work": "go 1.25\nuse ./echo\n", "echo/go.mod": "module echo\ngo 1.25\n",
		"echo/main.go": `package main; import covey "` + goSDKModule + `"; func main() { covey.Serve(nil) }`,
	})
	if _, err := compile(t.Context(), root+"/echo", wire.Platform{OS: "linux", Arch: runtime.GOARCH}, Options{Dir: t.TempDir(), Output: io.Discard}); err != nil {
		t.Error(err)
	}
}

func TestIntegrationBuildWithoutAModuleNamesARemedyThatWorks(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	dir := testenv.Tree(t, map[string]string{"main.go": `package main; import _ "github.com/covey-dev/covey/plugins/sdk/go"; func main() {}`})
	build := func() error {
		_, err := compile(t.Context(), dir, wire.Platform{OS: "linux", Arch: runtime.GOARCH}, Options{Dir: t.TempDir(), Output: io.Discard})
		return err
	}
	if err := build(); err == nil || !strings.Contains(err.Error(), "run `go mod init example.com/NAME` in "+dir) {
		t.Fatalf("got %v", err)
	}
	sh(t, dir, "go mod init example.com/hello")
	if err := build(); err != nil {
		t.Errorf("after the remedy: %v", err)
	}
}

func TestIntegrationBuildThatNeedsCgoSaysSo(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	dir := testenv.Tree(t, map[string]string{
		"go.mod": "module f\ngo 1.26.0\n", "main.go": `package main; import "f/vips"; func main() { vips.Resize() }`,
		"vips/vips.go": "package vips\nimport \"C\"\nfunc Resize() {}",
	})
	_, err := compile(t.Context(), dir, wire.Platform{OS: "linux", Arch: runtime.GOARCH}, Options{Dir: t.TempDir(), Output: io.Discard})
	if err == nil || !strings.Contains(err.Error(), "without cgo, which f/vips uses") {
		t.Errorf("got %v", err)
	}
}

func TestIntegrationBuildThatGetsAStubForCgoSaysSo(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	dir := testenv.Tree(t, map[string]string{
		"go.mod": "module f\ngo 1.26.0\n", "main.go": `package main; import "f/sqlite"; func main() { sqlite.Open() }`,
		"sqlite/sqlite.go": "package sqlite\nimport \"C\"\nfunc Open() {}",
		"sqlite/stub.go":   "//go:build !cgo\n\npackage sqlite\nfunc Open() { panic(0) }",
	})
	var said strings.Builder
	_, err := compile(t.Context(), dir, wire.Platform{OS: "linux", Arch: runtime.GOARCH}, Options{Dir: t.TempDir(), Output: &said})
	if err != nil || !strings.Contains(said.String(), "warning: Covey builds without cgo, which f/sqlite uses") {
		t.Errorf("got %v and %q", err, &said)
	}
}
