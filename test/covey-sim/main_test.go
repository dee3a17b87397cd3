package main

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestAFailedPartKeepsItsTableAndStopsNoOther(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	page := filepath.Join(dir, "page.md")
	const head = "<!-- results: a -->\nold\n<!-- end -->\n<!-- results: b -->\n"
	if err := os.WriteFile(page, []byte(head+"<!-- end -->"), 0o600); err != nil {
		t.Fatal(err)
	}
	err := run([]part{
		{"a", "page.md", func() (string, error) { return "half", io.EOF }},
		{"b", "page.md", func() (string, error) { return "new", nil }},
	}, "", dir)
	got, _ := os.ReadFile(page)
	if !errors.Is(err, io.EOF) || !strings.HasPrefix(string(got), head+"\nnew\n\n*Commit") {
		t.Errorf("got %v and\n%s", err, got)
	}
}
