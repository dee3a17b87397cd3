// Package python embeds the Python runtime and provides the command that starts it. A
// node prewarms the runtime's process and later assigns it a function. The runtime is
// in the files directory and the SDK is in plugins/sdk/python. See
// docs/guides/python.md for how to write a function.
//
// A worker is a process in an instance of a plain Python function, and runs one call at a time. With preload, it is
// forked after the import.
package python

import (
	"embed"
	"io/fs"

	"github.com/covey-dev/covey/plugins/runtime/interpreter"
	"github.com/covey-dev/covey/plugins/sdk/python"
)

//go:embed files/main.py files/lib/*.py files/lib/covey_runtime/*.py
var files embed.FS

//go:embed files/lib/snapshot_restore_py.py
var snapshotHooks string

// SnapshotHooks returns the module snapshot_restore_py, with which functions register SnapStart's hooks.
func SnapshotHooks() string { return snapshotHooks }

// Host returns what a node needs to start the runtime.
func Host() interpreter.Host {
	return interpreter.Host{
		Files: Files(), Interpreters: Interpreters(), Probe: Probe, Command: Command, Compile: Compile,
		// For a virtual environment, this is the Python which created it.
		Locate: []string{"python3", "-I", "-c", "import sys; print(sys._base_executable)"},
	}
}

// Files returns the runtime's files, with main.py at the root.
func Files() fs.FS {
	own, err := fs.Sub(files, "files")
	if err != nil {
		panic(err) // The directory is embedded.
	}
	return overlay{own: own, at: "lib", sdk: python.Files()}
}

// Interpreters returns the candidate paths of Python, in order of preference.
func Interpreters() []string {
	return []string{"/usr/local/bin/python3", "/usr/bin/python3", "/bin/python3"}
}

// Command returns the command line that starts the runtime unpacked in dir.
func Command(interpreter, dir string) []string {
	return append(flags(interpreter), dir+"/main.py")
}

// flags isolates functions from the node's Python installation, so that they start
// quickly and behave the same everywhere. Python ignores its environment variables and
// site-packages, writes no bytecode and always uses UTF-8.
func flags(interpreter string) []string {
	return []string{interpreter, "-I", "-S", "-B", "-X", "utf8"}
}

// Compile returns a command line that compiles the modules in dir to bytecode, in place.
// Otherwise every process would compile the runtime, which more than doubles its startup time.
func Compile(interpreter, dir string) []string {
	const script = "import compileall, py_compile, sys; " +
		"sys.exit(not compileall.compile_dir(sys.argv[1], quiet=1, invalidation_mode=py_compile.PycInvalidationMode.UNCHECKED_HASH))"
	return []string{interpreter, "-I", "-S", "-X", "utf8", "-c", script, dir}
}

// CompileLibrary returns a command line that compiles the modules of the standard library that lack
// bytecode. It writes each file below dir, at the path where Python will look for it.
func CompileLibrary(interpreter, dir string) []string {
	const script = `
import importlib.util, os, py_compile, sys
unused = {"site-packages", "test", "tests", "idlelib", "tkinter", "turtledemo", "lib2to3", "pydoc_data"}
for folder, folders, files in os.walk(os.path.realpath(os.path.dirname(os.__file__))):
    folders[:] = set(folders) - unused
    for source in (os.path.join(folder, name) for name in files if name.endswith(".py")):
        cached = importlib.util.cache_from_source(source)
        if os.path.isfile(source) and not os.path.exists(cached):
            py_compile.compile(source, sys.argv[1] + cached, quiet=2)
`
	return append(flags(interpreter), "-c", script, dir)
}

// CompilePackages returns a command line that compiles the modules in source without running any. It writes
// a tar archive of their __pycache__ directories to stdout.
func CompilePackages(interpreter, source string) []string {
	const script = `
import importlib.util, os, py_compile, sys, tarfile
source, compiled = sys.argv[1], os.environ["TMPDIR"] + "/module.pyc"
with tarfile.open(fileobj=sys.stdout.buffer, mode="w|", format=tarfile.GNU_FORMAT) as out:
    for folder, folders, files in os.walk(source):
        folders[:] = set(folders) - {"node_modules", "__pycache__"}
        for path in (os.path.join(folder, name) for name in files if name.endswith(".py")):
            name = path[len(source):]
            if not os.path.islink(path) and py_compile.compile(
                    path, compiled, name, quiet=2, invalidation_mode=py_compile.PycInvalidationMode.UNCHECKED_HASH):
                entry = tarfile.TarInfo(importlib.util.cache_from_source(name).lstrip("/"))
                entry.size = os.path.getsize(compiled)
                with open(compiled, "rb") as content:
                    out.addfile(entry, content)
`
	return append(flags(interpreter), "-W", "ignore", "-c", script, source)
}

// Probe returns a command line that prints the interpreter's version and succeeds if it
// is supported.
func Probe(interpreter string) []string {
	const script = "import sys; print('%d.%d.%d' % sys.version_info[:3]); sys.exit(sys.version_info < (3, 9))"
	return []string{interpreter, "-I", "-S", "-c", script}
}
