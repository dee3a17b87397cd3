package wasm

import (
	"bytes"
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"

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
	// maxListed limits the number of files listed in an error.
	maxListed = 30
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
	var modules, all []string
	err = filepath.WalkDir(code, func(p string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		rel, err := filepath.Rel(code, p)
		all = append(all, rel)
		if strings.HasSuffix(rel, ".wasm") {
			modules = append(modules, rel)
		}
		return err
	})
	switch {
	case err != nil:
		return "", nil, covey.Errorf("NoModule", "read the code: %v", err)
	case len(modules) == 0:
		return "", nil, covey.Errorf("NoModule", "no .wasm file found and no command is set; the code has: %s", list(all))
	case len(modules) > 1:
		return "", nil, covey.Errorf("NoModule", "the code has several modules (%s); set one as the command", list(modules))
	}
	return filepath.Join(code, modules[0]), modules, nil
}

func list(names []string) string {
	slices.Sort(names)
	if more := len(names) - maxListed; more > 0 {
		return strings.Join(names[:maxListed], ", ") + ", …"
	}
	return strings.Join(names, ", ")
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
	for _, f := range compiled.ImportedFunctions() {
		if from, name, _ := f.Import(); e.runtime.Module(from) == nil {
			return nil, covey.Errorf("BadModule", "%s imports %s.%s, and there is no module %s", filepath.Base(path), from, name, from)
		}
	}
	return &module{compiled: compiled, pollsCancel: imports(compiled.ImportedFunctions(), "cancelled")}, nil
}

func imports(functions []api.FunctionDefinition, name string) bool {
	return slices.ContainsFunc(functions, func(f api.FunctionDefinition) bool {
		from, imported, _ := f.Import()
		return from == hostModule && imported == name
	})
}
