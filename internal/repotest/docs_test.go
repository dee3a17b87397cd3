package repotest

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

func TestLinksInDocsResolve(t *testing.T) {
	t.Parallel()
	link := regexp.MustCompile(`\]\(([\w./-]+)[#)]`)
	for _, pattern := range []string{"*.md", "*/*.md", "*/*/*.md"} {
		pages, err := filepath.Glob("../../" + pattern)
		if err != nil || len(pages) == 0 {
			t.Fatalf("%s matches %d pages: %v", pattern, len(pages), err)
		}
		for _, page := range pages {
			text, err := os.ReadFile(page)
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range link.FindAllStringSubmatch(string(text), -1) {
				if _, err := os.Stat(filepath.Join(filepath.Dir(page), m[1])); err != nil {
					t.Errorf("%s has a broken link: %v", page, err)
				}
			}
		}
	}
}
