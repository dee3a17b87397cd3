package command

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

func TestAFailedStageFailsItsPipeline(t *testing.T) {
	t.Parallel()
	shells := []string{shellPath}
	if bash, err := exec.LookPath("bash"); err == nil { // it is /bin/sh on Fedora
		shells = append(shells, bash)
	}
	for _, c := range []struct {
		line, output string
		status       int
		blames       string
	}{
		{`cat | tr a-z A-Z | cat`, "IN\n", 0, ""},
		{`(echo a; exit 3) | cat`, "a\n", 3, "exit 3 )` exited with 3"},
		{`no-such-program "$1" | sort`, "", 127, "`no-such-program \"$1\"` exited with 127"},
		{`false | cat | cat`, "", 1, "`false` exited with 1"},
		{`true | false | cat`, "", 1, "`false` exited with 1"},
		{`exit 3 | exit 65`, "", 65, "`exit 3` exited with 3; the pipeline's stage `exit 65`"},
		{`exec false | cat`, "", 1, "exec false"},
		{`grep x | wc -l`, "0\n", 1, "write `{ grep x || [ $? = 1 ]; }`"},
		{`{ grep x || [ $? = 1 ]; } | wc -l`, "0\n", 0, ""},
		{`yes | head -n 1`, "y\n", 0, ""},
		{`yes | cat | head -n 1`, "y\n", 0, ""},
		{`while echo y; do :; done | head -n 1`, "y\n", 0, ""},
		{`(trap '' PIPE; yes) | head -n 1`, "y\n", 0, ""},
		{`(trap '' PIPE; cat /dev/zero) | tr '\0' z | head -c 2`, "zz", 0, ""},
		{`if (trap '' PIPE; yes) | grep -q y; then echo found; fi`, "found\n", 0, ""},
		{`set -eu; (trap '' PIPE; yes) | sed 1q`, "y\n", 0, ""},
		{`(seq 100000; exit 3) | sort -n | head -n 1`, "1\n", 3, "exited with 3"},
		{`(echo a; exit 3) | head -n 1`, "a\n", 3, "exited with 3"},
		{`{ seq 200000 | grep 1 || [ $? = 1 ]; } | head -n 1`, "1\n", 0, ""},
		{`echo "n: $( (exit 3) | wc -l)"`, "n: 0\n", 3, "exited with 3"},
		{`n=$(false | wc -l); echo $n | cat`, "0\n", 1, "`false`"},
		{`if [ "$(false | wc -l)" = 0 ]; then echo none; fi`, "none\n", 1, "`false`"},
		{"false | cat\necho done", "done\n", 1, "`false`"},
		{`for x in false true; do $x | cat; done`, "", 1, "`$x`"},
		{`echo "$({ grep x || [ $? = 1 ]; } | wc -l) $(false | cat)"`, "0 \n", 1, "`false`"},
		{`n=$(false | wc -l) || n=none; echo $n`, "none\n", 0, ""},
		{`echo "$(false | cat || echo none)"`, "none\n", 0, ""},
		{`false | cat; echo $?`, "1\n", 0, ""},
		{`f() { false | cat; }; f || echo caught`, "caught\n", 0, ""},
		{`while false | cat; do :; done; cat | grep x; echo done`, "done\n", 0, ""},
		{`false | true`, "", 1, "`false` exited with 1"},
		{`true | sh -c 'kill -PIPE $$'`, "", 141, "exited with 141"},
		{`sh -c 'kill -KILL $$' | cat`, "", 137, "exited with 137"},
		{`false | cat || echo caught`, "caught\n", 0, ""},
		{`false | cat || exit 4`, "", 4, ""},
		{`if false | cat; then echo yes; else echo no; fi`, "no\n", 0, ""},
		{`! false | cat`, "", 0, ""},
		{`false | cat && echo on`, "", 1, "`false`"},
		{`n=$(false | wc -l) && echo "$n"`, "", 1, "`false`"},
		{"echo \"`echo a | tr a b` $(echo c | tr c d)\"", "b d\n", 0, ""},
		{`{ false | cat; } | cat`, "", 1, "`{ false | cat; }`"},
		{`set -eu; false | cat; echo on`, "", 1, "`false`"},
		{`set -eu; { false; echo on; } | cat`, "", 1, "exited with 1"},
		{`set -eu; echo a | false || echo caught; echo b | cat`, "caught\nb\n", 0, ""},
		{`(exit 7); echo $? | cat`, "7\n", 0, ""},
		{`echo "$# $1" | cat; f() { echo "$1" | cat; }; f other`, "1 a b\nother\n", 0, ""},
		{`IFS=,; x=1; echo "$x" | cat`, "1\n", 0, ""},
		{"cat <<E | tr a b # note\na $(echo a | cat)\nE\necho end", "b b\nend\n", 0, ""},
		{"cat <<E; echo c | cat\na\nE", "a\nc\n", 0, ""},
		{`for x in 1 2; do echo $x | cat >$x & done; wait; cat 1 2`, "1\n2\n", 0, ""},
		{`exec 9>nine 8>eight; echo a | cat >&9; echo b | cat >&8; cat nine eight`, "a\nb\n", 0, ""},
		{`case a in a|b) echo 'x | y' | cat;; esac`, "x | y\n", 0, ""},
		{`echo a | cat >file; cat file`, "a\n", 0, ""},
		{`trap 'echo bye' EXIT; echo a | cat`, "a\nbye\n", 0, ""},
	} {
		line, err := withPipefail("sh", c.line)
		if err != nil {
			t.Errorf("%s: %v", c.line, err)
			continue
		}
		for _, shell := range shells {
			record := filepath.Join(t.TempDir(), "stages")
			cmd := exec.Command(shell, "-c", line.script, "sh", "a b")
			cmd.Args[0] = "sh"
			cmd.Dir = t.TempDir()
			cmd.Env = append(os.Environ(), envStages+"="+record)
			cmd.Stdin = strings.NewReader("in\n")
			output, _ := cmd.Output() // the status is checked
			failure := &covey.Error{ExitCode: cmp.Or(cmd.ProcessState.ExitCode(), line.uncheckedStatus(record))}
			line.blame(failure, record)
			blamed := strings.Contains(failure.Message, c.blames) && (failure.Message == "") == (c.blames == "")
			if string(output) != c.output || failure.ExitCode != c.status || !blamed {
				t.Errorf("%s in %s: got %q and status %d%s", c.line, shell, output, failure.ExitCode, failure.Message)
			}
		}
	}
}

func TestALineWithoutAPipelineStaysAsItIs(t *testing.T) {
	t.Parallel()
	const text = `awk '/a|b/'  "$1" || true # sort | uniq`
	if line, err := withPipefail("sh", text); err != nil || line.script != text {
		t.Errorf("got %+v, %v", line, err)
	}
}
