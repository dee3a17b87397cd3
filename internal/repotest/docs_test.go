package repotest

import (
	"go/ast"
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

func TestGuaranteesNameTestsThatExist(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/guarantees.md")
	if err != nil {
		t.Fatal(err)
	}
	declared := map[string]bool{}
	for _, s := range sources(t) {
		for _, decl := range s.file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok {
				declared[f.Name.Name] = true
			}
		}
	}
	named := regexp.MustCompile("`(Test\\w+)`").FindAllStringSubmatch(string(page), -1)
	if len(named) == 0 {
		t.Fatal("docs/guarantees.md names no test")
	}
	for _, m := range named {
		if !declared[m[1]] {
			t.Errorf("docs/guarantees.md names %s, which does not exist; name the test that checks its guarantee now", m[1])
		}
	}
}
