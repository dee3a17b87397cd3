package testenv

import (
	"os"
	"testing"
)

// Generated fails the test unless the file at path has the given content. Under
// `make generate`, which sets COVEY_GENERATE, it writes the file instead.
func Generated(t testing.TB, path, content string) {
	t.Helper()
	current, err := os.ReadFile(path)
	switch {
	case err == nil && string(current) == content:
	case os.Getenv("COVEY_GENERATE") == "":
		t.Errorf("%s is missing or out of date; run make generate", path)
	default:
		if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}
