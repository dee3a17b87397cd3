package command

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"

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

// parseLine returns the program for a line of shell. A syntax error thus fails the deploy.
func parseLine(setup *runtimesdk.Setup) (*executable, error) {
	if out, err := exec.Command(shellPath, "-n", "-c", setup.Handler).CombinedOutput(); err != nil {
		return nil, covey.Errorf("BadHandler", "command %q: %s (%v)", setup.Handler, bytes.TrimSpace(out), err)
	}
	return &executable{path: shellPath, args: []string{"sh", "-c", setup.Handler, "sh"}, dir: setup.Code}, nil
}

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

// needsArgument reports whether the shell would expand $1 in a line that gives it no default. That of awk's program is
// in single quotes. Running the line with `set -u` would not tell, because a pipeline hides the failure.
func needsArgument(line string) bool {
	argument := regexp.MustCompile(`^\$([1@*]|\{[1@*]([^-:0-9]|:[^-]))`)
	// closers has what ends each open quote, substitution or subshell. A substitution has quotes of its own.
	closers := []byte{0}
	for i := 0; i < len(line); i++ {
		closer := closers[len(closers)-1]
		switch c := line[i]; {
		case c == closer && c != 0:
			closers = closers[:len(closers)-1]
		case closer == '\'':
		case c == '\\':
			i++
		case c == '"', c == '`', c == '\'' && closer != '"':
			closers = append(closers, c)
		case c == '(' && closer != '"':
			closers = append(closers, ')')
		case strings.HasPrefix(line[i:], "$("):
			closers = append(closers, ')')
			i++
		case c == '$' && argument.MatchString(line[i:]):
			return true
		}
	}
	return false
}
