//go:build linux && (amd64 || arm64)

package sandbox

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestOnlyDataCountsAsWritten(t *testing.T) {
	t.Parallel()
	ready := time.Now().Add(-time.Hour)
	for _, tc := range []struct {
		file  string
		after time.Duration
		want  bool
	}{
		{"app/uploads/cat.png", time.Minute, true},
		{"app/media/2027/01/03/cat.png", time.Minute, true},
		{"app/.data/notes.json", time.Minute, true},
		{"app/first-request.txt", -time.Millisecond, true},
		{"app/generated-at-start.conf", -time.Second, false},
		{"tmp/upload", time.Minute, false},
		{"app/tmp/upload", time.Minute, false},
		{"app/.next/server/page.html", time.Minute, false},
		{"app/__pycache__/main.pyc", time.Minute, false},
		{"app/storage/framework/views/page.php", time.Minute, false},
		{"app/error.log", time.Minute, false},
	} {
		dir := t.TempDir()
		file, at := filepath.Join(dir, tc.file), ready.Add(tc.after)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte("x"), 0o644), os.Chtimes(file, at, at)); err != nil {
			t.Fatal(err)
		}
		root, err := os.OpenRoot(dir)
		if err != nil {
			t.Fatal(err)
		}
		defer root.Close()
		got := findWritten(root, []string{"tmp", "app"}, nil, WrittenQuery{Began: ready.Add(-time.Minute), Ready: ready})
		if (got.File == "/"+tc.file) != tc.want || got.Database != "" {
			t.Errorf("%s: got %+v", tc.file, got)
		}
	}
}
