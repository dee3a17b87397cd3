package command

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
)

// A function without files has a line of shell as its command. The line runs in the call's output folder, beside its
// input, so it reads as it would for GNU Parallel, with "$1" in place of {}.

const (
	shellPath = "/bin/sh"
	// maxArgument is the longest payload that becomes $1. Linux takes 128 KiB.
	maxArgument = 64 << 10
)

// isShellLine reports whether a function's command is a line of shell.
func isShellLine(setup *runtimesdk.Setup) bool {
	entries, err := os.ReadDir(setup.Code)
	return err == nil && len(entries) == 0 && setup.Handler != ""
}

// parseLine sets the program for a line of shell. A syntax error thus fails the deploy.
func (h *host) parseLine(setup *runtimesdk.Setup) error {
	if out, err := exec.Command(shellPath, "-n", "-c", setup.Handler).CombinedOutput(); err != nil {
		return covey.Errorf("BadHandler", "command %q: %s (%v)", setup.Handler, bytes.TrimSpace(out), err)
	}
	h.program = &executable{path: shellPath, args: []string{"sh", "-c", setup.Handler, "sh"}, dir: setup.Code}
	return nil
}

// failPipelines rewrites the program's line, if it is a shell that gets one with -c. A line that handles
// its stages' statuses in Bash's own way stays as it is.
func (h *host) failPipelines() (err error) {
	args := h.program.args
	if len(args) < 3 || !slices.Contains([]string{"sh", "dash", "bash"}, filepath.Base(args[0])) || !lineOption.MatchString(args[1]) ||
		strings.Contains(args[2], "PIPESTATUS") {
		return nil
	}
	if h.pipefail, err = withPipefail(args[0], args[2]); err != nil {
		return covey.Errorf("BadHandler", "command %q: %v; put it into a script, and deploy that file", args[2], err)
	}
	args[2] = h.pipefail.script
	return nil
}

// lineOption matches -c, also together with other options.
var lineOption = regexp.MustCompile(`^-[a-np-z]*c[a-np-z]*$`)

// prepareLine returns the program for one call. $1 is the input's path, or else a payload that is one line of text.
func (h *host) prepareLine(w *workspace, r *run, path string) (*executable, error) {
	program := *h.program
	program.dir = w.output()
	program.args = slices.Clip(program.args)
	if path == "" {
		line := bytes.TrimSuffix(r.input, []byte("\n"))
		fits := r.inputPath == "" && len(line) <= maxArgument && !bytes.ContainsAny(line, "\n\x00")
		if !fits && needsArgument(h.setup.Handler) {
			return nil, covey.Final(covey.Errorf("BadInput", "the command uses $1, but the input is not one line of text of up to %d KiB; "+
				"read it from standard input, or pass it to `covey map` as a file", maxArgument>>10))
		}
		if fits && len(line) > 0 {
			program.args = append(program.args, string(line))
		}
		return &program, nil
	}
	payload, err := r.stdin()
	if err != nil {
		return nil, err
	}
	defer payload.Close()
	if err := w.placeInput(path, payload); err != nil {
		return nil, fmt.Errorf("%w; a line of shell gets a copy of it, so raise --memory or set scratch", err)
	}
	if path[0] == '-' { // it must not pass for an option
		path = "./" + path
	}
	program.args = append(program.args, path)
	return &program, nil
}

// needsArgument reports whether the shell would expand the line's own $1, and the line gives it no default. Running
// the line with `set -u` would not tell, because a command substitution hides the failure.
func needsArgument(line string) bool {
	program, err := syntax.NewParser().Parse(strings.NewReader(line), "")
	if err != nil {
		return false // the shell reports that
	}
	needed, replacedAt := false, uint(len(line))
	syntax.Walk(program, func(node syntax.Node) bool {
		if node == nil || node.Pos().Offset() >= replacedAt {
			return false
		}
		switch node := node.(type) {
		case *syntax.FuncDecl: // it has arguments of its own
			return false
		case *syntax.CallExpr:
			if setsArguments(node) {
				replacedAt = node.End().Offset()
			}
		case *syntax.WordIter:
			needed = needed || !node.InPos.IsValid()
		case *syntax.ParamExp:
			hasDefault := node.Exp != nil && (node.Exp.Op == syntax.DefaultUnset || node.Exp.Op == syntax.DefaultUnsetOrNull)
			needed = needed || !hasDefault && node.Param != nil && slices.Contains([]string{"1", "@", "*"}, node.Param.Value)
		}
		return true
	})
	return needed
}

// setsArguments reports whether a command is a `set` that replaces $1, and does not only change options.
func setsArguments(call *syntax.CallExpr) bool {
	if len(call.Args) < 2 || call.Args[0].Lit() != "set" {
		return false
	}
	first := call.Args[1].Lit()
	return !strings.HasPrefix(first, "-") && !strings.HasPrefix(first, "+") ||
		slices.ContainsFunc(call.Args, func(arg *syntax.Word) bool { return arg.Lit() == "--" })
}
