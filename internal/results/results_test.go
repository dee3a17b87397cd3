package results

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestWriteChangesOnlyItsOwnPart(t *testing.T) {
	t.Parallel()
	page := func(b string) string {
		return "<!-- results: open -->\n<!-- results: a -->\nkept\n<!-- end -->\nProse.\n<!-- results: b -->\n" + b + "<!-- end -->\nMore.\n"
	}
	path := filepath.Join(t.TempDir(), "page.md")
	if err := os.WriteFile(path, []byte(page("old\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	for part, hasPlace := range map[string]bool{"b": true, "open": false, "absent": false} {
		if err := Write(path, part, "new", "stamp"); (err == nil) != hasPlace {
			t.Errorf("part %s: got %v", part, err)
		}
	}
	if got, err := os.ReadFile(path); string(got) != page("\nnew\n\nstamp\n\n") {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestSelectRefusesUnknownParts(t *testing.T) {
	t.Parallel()
	for list, want := range map[string]string{"": "cold warm", "warm": "warm", "cold,wa": ""} {
		got, err := Select(list, []string{"cold", "warm"})
		if strings.Join(got, " ") != want || (err != nil) != (want == "") {
			t.Errorf("%q: got %v, %v", list, got, err)
		}
	}
}

func TestStampFollowsCodeAndNotDocuments(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	after := func(script string) string {
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
		cmd.Dir, cmd.Env = dir, []string{"PATH=" + os.Getenv("PATH")}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
		return Stamp(t.Context(), filepath.Join(dir, "docs"))
	}
	const commit = "git add .; git -c user.name=a -c user.email=a@example.com commit -m change"
	first := after("git init; mkdir docs; touch main.go; " + commit)
	for _, script := range []string{"touch README.md docs/chart.svg", commit} {
		if got := after(script); got != first {
			t.Errorf("after %s: got %s, want %s", script, got, first)
		}
	}
	if got := after("echo >main.go"); !strings.Contains(got, "uncommitted") {
		t.Errorf("with changed code: %s", got)
	}
	if got := after(commit); got == first || strings.Contains(got, "uncommitted") {
		t.Errorf("after a commit of code: %s", got)
	}
}
