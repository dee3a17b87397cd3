package command

import (
	"cmp"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/covey-dev/covey/plugins/runtime/container"
	"github.com/covey-dev/covey/plugins/runtime/stdio"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
)

// executable is a resolved handler.
type executable struct {
	path string
	args []string // including argv[0]
	dir  string
	stop syscall.Signal // asks it to exit; 0 means SIGTERM
}

// startError explains why the program, which exists, could not be executed.
func (e *executable) startError(err error) error {
	advice := ""
	switch {
	case errors.Is(err, syscall.ENOENT):
		advice = "; check that its interpreter is installed"
	case errors.Is(err, syscall.ENOEXEC):
		advice = "; it is for another architecture, or is a script without a #! line"
	}
	return covey.Errorf("StartFailed", "start %s: %v%s", e.path, err, advice)
}

// resolve returns the function's program and completes its environment. image may be nil.
func resolve(setup *runtimesdk.Setup, image *container.Config) (*executable, error) {
	if image != nil {
		path, args, err := image.Enter(setup)
		return &executable{path: path, args: args, dir: setup.Code, stop: image.Signal()}, err
	}
	if err := usePackages(setup); err != nil {
		return nil, err
	}
	return find(setup.Code, setup.Handler, setup.Env.Get("PATH"))
}

// find looks for the handler's program in the code. If it is a bare name, find then looks
// in the directories of searchPath.
func find(code, handler, searchPath string) (*executable, error) {
	words, err := stdio.Words(handler)
	if err != nil {
		return nil, covey.Errorf("BadHandler", "command %q: %v", handler, err)
	}
	if len(words) == 0 {
		only, err := onlyExecutable(code)
		if err != nil {
			return nil, err
		}
		words = []string{only}
	}
	path := words[0]
	if !filepath.IsAbs(path) {
		if !filepath.IsLocal(path) {
			return nil, covey.Errorf("BadHandler", "command %q is outside the code directory", handler)
		}
		path = filepath.Join(code, path)
	}
	info, err := os.Stat(path)
	bare := !strings.Contains(words[0], "/")
	if bare && (err != nil || info.IsDir()) {
		if found := lookPath(code, words[0], searchPath); found != "" {
			return withInterpreter(&executable{path: found, args: append([]string{found}, words[1:]...), dir: code}, searchPath)
		}
	}
	switch {
	case err != nil && bare:
		return nil, covey.Errorf("NoProgram", "%q is neither in the code nor on PATH (%s); package it, or install it on the nodes; for an interpreter, see `covey runtime install --help`", words[0], searchPath)
	case err != nil:
		return nil, covey.Errorf("NoProgram", "command %q: %v; %s", handler, err, listing(code))
	case info.IsDir() || info.Mode()&0o111 == 0:
		return nil, covey.Errorf("NoProgram", "command %q: %s is not executable (mode %v); %s", handler, path, info.Mode(), listing(code))
	}
	return withInterpreter(&executable{path: path, args: words, dir: code}, searchPath)
}

// lookPath returns the path of a program in searchPath, or "". Many machines have Python
// only under the name python3.
func lookPath(code, name, searchPath string) string {
	for _, dir := range filepath.SplitList(searchPath) {
		if !filepath.IsAbs(dir) {
			dir = filepath.Join(code, dir)
		}
		if found, err := exec.LookPath(filepath.Join(dir, name)); err == nil {
			return found
		}
	}
	if name == "python" {
		return lookPath(code, "python3", searchPath)
	}
	return ""
}

// maxShebang is how much of a script's first line the kernel reads.
const maxShebang = 256

// withInterpreter looks for a script's interpreter in searchPath if it is not where the
// script says. pip and gem write the path that it has on the developer's machine.
func withInterpreter(e *executable, searchPath string) (*executable, error) {
	head := make([]byte, maxShebang)
	if f, err := os.Open(e.path); err == nil { // a binary need not be readable
		n, _ := f.Read(head)
		head = head[:n]
		_ = f.Close()
	}
	line, _, _ := strings.Cut(string(head), "\n")
	line, script := strings.CutPrefix(line, "#!")
	words := strings.Fields(line)
	if !script || len(words) == 0 || !filepath.IsAbs(words[0]) {
		return e, nil
	}
	oneName := len(words) == 2 && !strings.ContainsAny(words[1], "=/") && words[1][0] != '-'
	viaEnv := oneName && filepath.Base(words[0]) == "env"
	_, missing := exec.LookPath(words[0])
	endsInProgram := viaEnv || missing == nil && len(words) == 1
	switch {
	case endsInProgram && strings.HasSuffix(line, "\r"):
		return nil, covey.Errorf("NoProgram", "%s has Windows line endings (CRLF); save it with LF", e.path)
	case viaEnv: // look it up now, so that a missing interpreter fails the deploy
		words = words[1:]
	case missing == nil:
		return e, nil
	}
	name := filepath.Base(words[0])
	major, _, _ := strings.Cut(name, ".") // python3 for python3.12
	found := cmp.Or(lookPath(e.dir, name, searchPath), lookPath(e.dir, major, searchPath))
	if found == "" {
		return nil, covey.Errorf("NoProgram", "%s needs the interpreter %s; package it, or install it on the nodes; for an interpreter, see `covey runtime install --help`", e.path, words[0])
	}
	return &executable{path: found, args: slices.Concat([]string{found}, words[1:], []string{e.path}, e.args[1:]), dir: e.dir}, nil
}

// onlyExecutable returns the only executable file under code.
func onlyExecutable(code string) (string, error) {
	all, err := stdio.Files(code)
	found := slices.DeleteFunc(all, func(path string) bool {
		info, err := os.Lstat(filepath.Join(code, path))
		return err != nil || !info.Mode().IsRegular() || info.Mode()&0o111 == 0
	})
	switch {
	case err != nil:
		return "", covey.Errorf("NoProgram", "read the code: %v", err)
	case len(found) == 0:
		return "", covey.Errorf("NoProgram", "the code has no executable file and no command is set; %s", listing(code))
	case len(found) > 1:
		return "", covey.Errorf("NoProgram", "the code has several executable files (%s); set one as the command", stdio.List(found))
	}
	return found[0], nil
}

// listing describes the contents of code for an error message.
func listing(code string) string {
	all, err := stdio.Files(code)
	if err != nil {
		return "the code cannot be read: " + err.Error()
	}
	if len(all) == 0 {
		return "the code is empty"
	}
	return "the code has: " + stdio.List(all)
}
