package covey_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
)

// TestIntegrationGuideBuilds builds every complete program in docs/guides/go.md as a separate
// module, as a new user would, using only this repository and the module cache.
func TestIntegrationGuideBuilds(t *testing.T) {
	if os.Getenv("COVEY_INTEGRATION") == "" { // this module cannot import testenv
		t.Skip("set COVEY_INTEGRATION=1, or run make test-integration")
	}
	t.Parallel()
	root, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	guide, err := os.ReadFile(filepath.Join(root, "docs", "guides", "go.md"))
	if err != nil {
		t.Fatal(err)
	}
	sums, err := os.ReadFile(filepath.Join(root, "go.sum"))
	if err != nil {
		t.Fatal(err)
	}
	programs := regexp.MustCompile("(?s)```go\n(package main\n.*?)```").FindAllSubmatch(guide, -1)
	if len(programs) < 3 {
		t.Fatalf("found %d programs in the guide, want 3 at least", len(programs))
	}
	dir := t.TempDir()
	module := fmt.Sprintf(`module example.com/guide
go 1.26
replace github.com/covey-dev/covey/plugins/sdk/go => %q
replace github.com/covey-dev/covey/plugins/frame => %q
`, filepath.Join(root, "plugins/sdk/go"), filepath.Join(root, "plugins/frame"))
	files := map[string][]byte{"go.mod": []byte(module), "go.sum": sums}
	for i, p := range programs {
		files[filepath.Join(fmt.Sprint("program", i), "main.go")] = p[1]
	}
	for name, content := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, content, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.Command("go", "vet", "-mod=mod", "./...")
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "GOWORK=off", "GOFLAGS=-trimpath", "GOPROXY=off")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
