package lint

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

func TestIntegrationNewFilesAreChecked(t *testing.T) {
	testenv.Slow(t)
	for _, program := range []string{"python3", "npm", "shellcheck"} {
		testenv.Program(t, program)
	}
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	const older = "plugins/runtime/nodejs/js" // its files have no annotations
	for _, c := range []struct{ name, file, text, failed string }{
		{"typed Python", "a.py", "def double(n: int) -> int:\n    return 2 * n\n", ""},
		{"a type error in Python", "a.py", "def double(n: int) -> str:\n    return 2 * n\n", "mypy"},
		{"Python without annotations", "a.py", "def double(n):\n    return 2 * n\n", "mypy"},
		{"a Python test without annotations", "test_a.py", "def test_sum(n):\n    assert n + 0 == n\n", ""},
		{"an unused import in a Python test", "test_a.py", "import os\n", "ruff"},
		{"a type error in TypeScript", "a.ts", "export const n: number = 'one';\n", "tsc"},
		{"JavaScript without annotations", "a.mjs", "export const double = (n) => 2 * n;\n", "tsc"},
		{"JavaScript that imports an older file", older + "/a.js", "module.exports = require('./call.js');\n", ""},
		{"an unused import in a JavaScript test", "a.test.mjs", "import os from 'node:os';\n", "ESLint"},
		{"an unquoted variable in a script", "a", "#!/bin/sh\ncat $1\n", "shellcheck"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			for _, args := range [][]string{{"clone", "-q", "--shared", "--no-checkout", root, "."}, {"checkout", "-q", "7d22a8bd", "--", older}} {
				if out, err := exec.Command("git", append([]string{"-C", dir}, args...)...).CombinedOutput(); err != nil {
					t.Fatalf("git %s: %v\n%s", args[0], err, out)
				}
			}
			if err := os.WriteFile(filepath.Join(dir, c.file), []byte(c.text), 0o644); err != nil {
				t.Fatal(err)
			}
			lint := exec.Command(filepath.Join(root, "scripts", "lint"))
			lint.Dir = dir
			out, err := lint.CombinedOutput()
			_, failed, _ := strings.Cut(strings.TrimSpace(string(out)), "new files failed: ")
			if failed != c.failed || (err == nil) != (c.failed == "") {
				t.Errorf("want the failed checks %q, got %v:\n%s", c.failed, err, out)
			}
		})
	}
}
