package repotest

import (
	"os"
	"regexp"
	"testing"
)

func TestMeasuredTablesAreFilledAndStamped(t *testing.T) {
	t.Parallel()
	part := regexp.MustCompile(`(?s)<!-- results: (\w+) -->\n(.*?)<!-- end -->`)
	filled := regexp.MustCompile(`(?m)^\|[ :|-]+\|\n\|.*\d`)
	stamp := regexp.MustCompile("(?m)^\\*Commit `[0-9a-f]{7,}` on .+, \\d+ CPUs, .+\\*$")
	figure := regexp.MustCompile(`(?m)^.*\| +[\d.,]+( \S+)? +\|.*$`)
	for page, target := range map[string]string{"benchmarks.md": "bench", "scheduling.md": "sim", "scaling.md": "sim"} {
		text, err := os.ReadFile("../../docs/internals/" + page)
		if err != nil {
			t.Fatal(err)
		}
		parts := part.FindAllStringSubmatch(string(text), -1)
		if len(parts) == 0 {
			t.Errorf("%s has no results", page)
		}
		for _, m := range parts {
			name, content := m[1], m[2]
			command := "make " + target + " PARTS=" + name
			if name == "validate" {
				command = "make validate"
			}
			if !filled.MatchString(content) {
				t.Errorf("%s: the table %s is empty; run %s", page, name, command)
			} else if !stamp.MatchString(content) {
				t.Errorf("%s: the table %s lacks the stamp of a full run on committed code; commit, and run %s", page, name, command)
			}
		}
		if row := figure.Find(part.ReplaceAll(text, nil)); row != nil {
			t.Errorf("%s has a table of figures without a stamp; let make %s write it: %s", page, target, row)
		}
	}
}
