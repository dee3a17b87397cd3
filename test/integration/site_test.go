package integration

import (
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

// buildSite runs MkDocs as `make docs` does, and returns its output.
func buildSite(t *testing.T, checkout, into string) (string, error) {
	python := testenv.Program(t, "/usr/bin/python3")
	cmd := exec.CommandContext(t.Context(), python, "-B", "-m", "mkdocs", "build", "-f", checkout+"/scripts/site/mkdocs.yml", "-d", into)
	cmd.Env = append(os.Environ(), "PYTHONPATH="+testenv.Dependency(t, "mkdocs"))
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// With SCREENSHOTS set to a directory, it also saves some pages there.
func TestIntegrationSiteWorksInABrowser(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	chromium, playwright := testenv.Program(t, "chromium-headless-shell"), testenv.Dependency(t, "playwright")
	site := t.TempDir()
	if out, err := buildSite(t, root, site); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	server := httptest.NewServer(http.StripPrefix("/covey", http.FileServer(http.Dir(site))))
	defer server.Close()
	cmd := exec.CommandContext(t.Context(), "/usr/bin/node", "testdata/site.js", chromium, server.URL+"/covey/", os.Getenv("SCREENSHOTS"))
	cmd.Env = append(os.Environ(), "NODE_PATH="+playwright+"/node_modules", "HOME="+t.TempDir())
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestIntegrationBrokenLinksFailTheSite(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	checkout := t.TempDir()
	script := `mkdir -p "$1"/{scripts,docs} && cp -rL ../../scripts/site "$1/scripts" && sed -i '/^nav:/,$d' "$1/scripts/site/mkdocs.yml"`
	if out, err := exec.CommandContext(t.Context(), "bash", "-c", script, "-", checkout).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for link, broken := range map[string]bool{"#home": false, "../scripts": false, "gone.md": true, "README.md#gone": true, "../gone.go": true} {
		if err := os.WriteFile(filepath.Join(checkout, "docs", "README.md"), []byte("# Home\n\n[a link]("+link+")\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		if out, err := buildSite(t, checkout, t.TempDir()); broken != (err != nil && strings.Contains(out, "gone")) || !broken && err != nil {
			t.Errorf("%s: %v\n%s", link, err, out)
		}
	}
}
