package runtimes

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/executor/sandbox"
)

// systemPath is the PATH of functions, unless the node uses a developer's interpreters.
const systemPath = "/usr/local/bin:/usr/bin:/bin"

// toolchain says where a runtime finds interpreters, if not only in the node's system. Every runtime
// has one, because web apps and Lambda packages start interpreters too.
type toolchain struct {
	// bin and readable are the directories of those that were found on a developer's PATH.
	bin, readable []string
	// base is the directory of a managed runtime, and env holds the variables of its image.
	base string
	env  map[string]string
	// id tells apart the toolchains that cannot share prepared code.
	id string
}

// path returns the PATH of functions.
func (t toolchain) path() string {
	return strings.Join(append(slices.Clip(t.bin), cmp.Or(t.env["PATH"], systemPath)), ":")
}

// stamp changes when an upgrade replaces one of the node's own interpreters, or when a developer switches to another.
func (t toolchain) stamp() (stamp string) {
	for _, dir := range filepath.SplitList(t.path()) {
		for _, name := range []string{"python3", "node", "java", "dotnet"} {
			// Nix gives all files the same time, and the launchers of two versions may have the same size.
			path, _ := filepath.EvalSymlinks(filepath.Join(dir, name)) // it is "" for a missing one
			stamp += path + fileStamp(os.Stat(path))
		}
	}
	return stamp
}

func fileStamp(info os.FileInfo, err error) string {
	if err != nil {
		return ""
	}
	return fmt.Sprint(" ", info.Size(), info.ModTime().UnixNano())
}

// environment is DefaultEnvironment for the processes that use the toolchain.
func (t toolchain) environment() map[string]string {
	env := map[string]string{}
	maps.Copy(env, t.env)
	maps.Copy(env, trustEnvironment(t.bundle()))
	env["USER"] = "covey"
	env["LOGNAME"] = "covey"
	env["PATH"] = t.path()
	return env
}

// apply gives a process the toolchain.
func (t toolchain) apply(spec *sandbox.Spec) {
	spec.Base = t.base
	spec.ReadPaths = append(spec.ReadPaths, t.readable...)
	spec.Env = append(spec.Env, "LANG=C.UTF-8")
	for name, value := range t.environment() {
		spec.Env = append(spec.Env, name+"="+value)
	}
}

// with adds an interpreter's directory and its libraries. It leaves out the rest of their parent,
// which may be a home directory.
func (t toolchain) with(interpreter string) toolchain {
	bin := filepath.Dir(interpreter)
	if slices.Contains(filepath.SplitList(t.path()), bin) {
		return t
	}
	dirs := []string{bin, filepath.Join(bin, "../lib"), filepath.Join(bin, "../lib64")}
	if homebrew, _, ok := strings.Cut(bin, "/Cellar/"); ok { // its packages link to each other
		dirs = []string{homebrew}
	}
	dirs = slices.DeleteFunc(dirs, func(dir string) bool { return !isDir(dir) })
	return toolchain{bin: append(slices.Clip(t.bin), bin), readable: slices.Concat(t.readable, dirs)}
}

// preferUserPath puts each interpreter on the daemon's PATH before the system's, if it works in the sandbox.
func (c *DetectConfig) preferUserPath(ctx context.Context) {
	c.Sources = slices.Clone(c.Sources)
	for i, src := range c.Sources {
		if src.Locate == nil {
			continue
		}
		path, err := exec.LookPath(src.Locate[0])
		if err != nil {
			continue
		}
		if !slices.Contains(src.Interpreters, path) {
			if path, err = c.addUserTool(ctx, src); err != nil {
				c.Logger.Warn().Str("runtime", src.Name).Err(err).Msg("cannot use the interpreter on PATH; trying the system's")
				continue
			}
		}
		c.Sources[i].Interpreters = append([]string{path}, src.Interpreters...)
	}
}

// addUserTool asks an interpreter where it is, because the file on PATH may be a version manager's
// shim. Such a shim needs the user's environment, so it runs outside the sandbox.
func (c *DetectConfig) addUserTool(ctx context.Context, src Source) (path string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, src.Locate[0], src.Locate[1:]...)
	cmd.WaitDelay = time.Second
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("run %s: %w", cmd.Path, err)
	}
	if path, err = filepath.EvalSymlinks(strings.TrimSpace(string(out))); err != nil {
		return "", fmt.Errorf("find the program behind %s: %w", cmd.Path, err)
	}
	tools := c.tools.with(path)
	if _, err := run(ctx, c.Sandbox, tools, src.Probe(path)); err != nil {
		return "", fmt.Errorf("%s is not supported: %w", path, err)
	}
	c.tools = tools
	return path, nil
}
