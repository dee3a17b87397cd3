package cli

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

func TestExportThatMixesMomentsReplacesNoFile(t *testing.T) {
	t.Parallel()
	var changes atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rows := ""
		if query, _ := io.ReadAll(r.Body); strings.Contains(string(query), "total_changes") {
			rows = fmt.Sprintf(`["%d"]`, changes.Add(1))
		}
		fmt.Fprintf(w, `{"results": [{"columns": ["n"], "rows": [%s]}]}`, rows)
	}))
	defer server.Close()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "old.sql"), []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"old.sql": "old", "new.sql": "BEGIN"} {
		var errs strings.Builder
		env := Env{Stdout: io.Discard, Stderr: &errs, LookupEnv: func(string) (string, bool) { return "", false }}
		file := filepath.Join(dir, name)
		code := Run(t.Context(), env, []string{"d1", "export", "shop", "DB", file, "--token-file", "/dev/null", "--addr", server.URL})
		if got, _ := os.ReadFile(file); code == 0 || !strings.HasPrefix(string(got), want) {
			t.Errorf("%s holds %q after the exit code %d and %q", name, got, code, &errs)
		}
	}
}
