package frame

import (
	"path/filepath"
	"testing"
	"unicode/utf8"
)

func FuzzNames(f *testing.F) {
	for _, name := range []string{"", "a/b.csv", "caf\xe9", "é\uFFFD\U0010FFE9", "../a", "/a//b/", "\U0010FF2E\U0010FF2E/a"} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		if escaped := EscapeName(name); !utf8.ValidString(escaped) || UnescapeName(escaped) != name {
			t.Errorf("%q is escaped as %q", name, escaped)
		}
		if path := InputPath(name); !filepath.IsLocal(path) {
			t.Errorf("%q has the path %q", name, path)
		}
	})
}
