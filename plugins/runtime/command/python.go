package command

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
)

//go:embed sitecustomize.py
var siteCustomize string

// usePackages lets a program find the modules and commands that were installed with it.
func usePackages(setup *runtimesdk.Setup) error {
	set := func(name, value string) {
		setup.Env = slices.DeleteFunc(setup.Env, func(a frame.Attribute) bool { return a.Name == name })
		setup.Env = append(setup.Env, frame.Attribute{Name: name, Value: strings.Trim(value, ":")})
	}
	for _, dir := range []string{"node_modules/.bin", "vendor/bin", "bin"} {
		dir = filepath.Join(setup.Code, dir)
		if exists(dir) {
			set("PATH", dir+":"+setup.Env.Get("PATH"))
		}
	}
	if exists(filepath.Join(setup.Code, ".svelte-kit")) { // it would assume HTTPS, and refuse forms over HTTP
		set("PROTOCOL_HEADER", cmp.Or(setup.Env.Get("PROTOCOL_HEADER"), "x-forwarded-proto"))
	}
	if !usesPython(setup) {
		return nil
	}
	dir, err := os.MkdirTemp("", ".python-")
	if err != nil {
		return err
	}
	// Outside a folder named site-packages, Streamlit believes that it is being developed, and serves no pages.
	if exists(filepath.Join(setup.Code, "vendor/streamlit")) {
		for name, value := range map[string]string{"STREAMLIT_GLOBAL_DEVELOPMENT_MODE": "false", "STREAMLIT_SERVER_HEADLESS": "true"} {
			set(name, cmp.Or(setup.Env.Get(name), value))
		}
	}
	// A shell should find Python under the name that a virtual environment gives it.
	if python := lookPath(setup.Code, "python", setup.Env.Get("PATH")); filepath.Base(python) == "python3" && os.Symlink(python, dir+"/python") == nil {
		set("PATH", setup.Env.Get("PATH")+":"+dir)
	}
	path := []string{setup.Env.Get("PYTHONPATH"), setup.Code, filepath.Join(setup.Code, "vendor"), dir}
	if exists(filepath.Join(setup.Code, "pyproject.toml")) {
		path = append(path, filepath.Join(setup.Code, "src")) // as if the project itself were installed
	}
	for _, root := range []string{filepath.Join(setup.Code, "opt"), setup.Env.Get(frame.EnvProvidedDir)} {
		if root != "" && exists(root+"/python") {
			path = append(path, root+"/python")
		}
	}
	set("PYTHONPATH", strings.Join(path, ":"))
	return os.WriteFile(filepath.Join(dir, "sitecustomize.py"), fmt.Appendf(nil, "%s\nconfigure(%q, %q)\n", siteCustomize, setup.Code, setup.Cache), 0o644)
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// usesPython reports whether the code has Python modules near its root.
func usesPython(setup *runtimesdk.Setup) bool {
	return slices.ContainsFunc([]string{"*.py", "*/*.py", "src/*/*.py", "vendor/*.dist-info", "vendor/*/*.py"}, func(pattern string) bool {
		found, _ := filepath.Glob(filepath.Join(setup.Code, pattern)) // the pattern is valid
		return len(found) > 0
	})
}

// compilePython fills the cache with the bytecode of the code's modules.
func compilePython(ctx context.Context, setup *runtimesdk.Setup) error {
	if !usesPython(setup) {
		return nil
	}
	const script = `
import compileall, os, py_compile, sys
sys.pycache_prefix = sys.argv[2]
for folder, _, files in os.walk(sys.argv[1]):
    for name in (name for name in files if name.endswith(".py")):
        try:  # Dependencies come with bytecode that is always valid.
            with open(f"{folder}/__pycache__/{name[:-3]}.{sys.implementation.cache_tag}.pyc", "rb") as file:
                if file.read(5)[4:] == b"\1":
                    continue
        except OSError:
            pass
        compileall.compile_file(f"{folder}/{name}", quiet=2, invalidation_mode=py_compile.PycInvalidationMode.UNCHECKED_HASH)
`
	err := exec.CommandContext(ctx, "python3", "-I", "-S", "-B", "-c", script, setup.Code, setup.Cache).Run()
	if errors.Is(err, exec.ErrNotFound) {
		return nil
	}
	return err
}
