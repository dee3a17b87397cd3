package wasm

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tetratelabs/wazero"

	"github.com/covey-dev/covey/plugins/runtime/stdio"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

// module is the function's code.
type module struct {
	compiled wazero.CompiledModule
	// pollsCancel is true if the module imports covey.cancelled, and so gets a grace
	// period.
	pollsCancel bool
}

const (
	// header is the magic number and the version with which a module starts.
	header = "\x00asm\x01\x00\x00\x00"
	// entry is the entry point of a WASI command.
	entry = "_start"
)

// find returns the path of the handler's module and its arguments, including argv[0].
func find(code, handler string) (path string, args []string, err error) {
	args, err = stdio.Words(handler)
	if err != nil {
		return "", nil, covey.Errorf("BadHandler", "command %q: %v", handler, err)
	}
	if len(args) > 0 {
		if !filepath.IsLocal(args[0]) {
			return "", nil, covey.Errorf("BadHandler", "command %q is outside the code directory", handler)
		}
		return filepath.Join(code, args[0]), args, nil
	}
	all, err := stdio.Files(code)
	modules := slices.DeleteFunc(slices.Clone(all), func(name string) bool { return !strings.HasSuffix(name, ".wasm") })
	switch {
	case err != nil:
		return "", nil, covey.Errorf("NoModule", "read the code: %v", err)
	case len(modules) == 0:
		return "", nil, covey.Errorf("NoModule", "no .wasm file found and no command is set; the code has: %s", stdio.List(all))
	case len(modules) > 1:
		return "", nil, covey.Errorf("NoModule", "the code has several modules (%s); set one as the command", stdio.List(modules))
	}
	return filepath.Join(code, modules[0]), modules, nil
}

// load compiles the module at path and checks that it is a WASI command.
func (e *engine) load(ctx context.Context, path string) (*module, error) {
	binary, err := os.ReadFile(path)
	if err != nil {
		return nil, covey.Errorf("NoModule", "%v", err)
	}
	if !bytes.HasPrefix(binary, []byte(header)) { // a component has another version
		return nil, covey.Errorf("BadModule", "%s is not a version 1 WebAssembly module; build it for WASI preview 1", filepath.Base(path))
	}
	compiled, err := e.compile(ctx, binary)
	if err != nil {
		return nil, covey.Errorf("BadModule", "compile %s: %v", filepath.Base(path), err)
	}
	if compiled.ExportedFunctions()[entry] == nil {
		return nil, covey.Errorf("BadModule", "%s exports no function %s: it is a library, not a command", filepath.Base(path), entry)
	}
	m := &module{compiled: compiled}
	for _, f := range compiled.ImportedFunctions() {
		from, name, _ := f.Import()
		if e.runtime.Module(from) == nil {
			return nil, covey.Errorf("BadModule", "%s imports %s.%s, and there is no module %s", filepath.Base(path), from, name, from)
		}
		if from == hostModule && name == "cancelled" {
			m.pollsCancel = true
		}
	}
	return m, nil
}
