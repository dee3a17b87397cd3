// Package nodejs embeds the JavaScript runtime and provides the command that starts it.
// The runtime, in the js directory, needs Node.js 18 or later and no npm packages. Its
// process is prewarmed and loads a function when it receives SETUP. The SDK is in
// plugins/sdk/node.
//
// The runtime does not support bulk connections, because Node cannot receive
// descriptors. It also cannot change V8's heap limit after startup, so a process is
// prewarmed for one memory limit.
package nodejs

import (
	"archive/zip"
	"bytes"
	"embed"
	"errors"
	"io/fs"
	"path"

	"github.com/covey-dev/covey/plugins/runtime/interpreter"
	"github.com/covey-dev/covey/plugins/runtime/stdio"
	"github.com/covey-dev/covey/plugins/sdk/node"
)

//go:embed js
var program embed.FS

// Host returns what a node needs to start the runtime.
func Host() interpreter.Host {
	return interpreter.Host{
		Files: Files(), Interpreters: Interpreters(), Probe: Probe, Command: Command, HeapFlag: stdio.NodeHeapFlag,
		Locate: []string{"node", "-p", "process.execPath"},
		// The link puts the SDK on the normal module resolution path, so ES modules need no hook.
		// Before Node 22.15 that saves a thread.
		Link: "/var/node_modules",
	}
}

// Files returns the runtime's files, with main.js and the SDK directory at the root.
func Files() fs.FS {
	// An in-memory archive is the simplest way to merge two file systems.
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	js, err := fs.Sub(program, "js")
	if err == nil {
		err = errors.Join(w.AddFS(js), w.AddFS(node.Files()), w.Close())
	}
	var r *zip.Reader
	if err == nil {
		r, err = zip.NewReader(bytes.NewReader(b.Bytes()), int64(b.Len()))
	}
	if err != nil {
		panic("embedded files: " + err.Error()) // Embedded files are always readable.
	}
	return r
}

// Interpreters returns the candidate paths of Node.js, in order of preference.
func Interpreters() []string {
	return []string{"/usr/local/bin/node", "/usr/bin/node", "/usr/bin/nodejs"}
}

// Command returns the command line that starts the runtime unpacked in dir.
func Command(interpreter, dir string) []string {
	return []string{
		interpreter,
		// The young generation is three times this size. The default in newer V8
		// versions is too large for small instances.
		"--max-semi-space-size=16",
		path.Join(dir, "main.js"),
	}
}

// Probe returns a command line that prints the interpreter's version and succeeds if it
// is supported.
func Probe(interpreter string) []string {
	return []string{interpreter, "-e", `console.log(process.version); process.exit(parseInt(process.versions.node) >= 18 ? 0 : 1)`}
}
