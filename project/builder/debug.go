package builder

import (
	_ "embed"
	"os"
	"path/filepath"

	"github.com/covey-dev/covey/internal/language"
)

// DebugGoFlags keeps the compiler from optimizing variables and calls away. Such a binary records it among its build settings.
const DebugGoFlags = "all=-N -l"

// debugpyFolder is where a package has debugpy. The Python runtimes look for it there.
const debugpyFolder = ".covey-debugpy/"

//go:embed covey_debug.py
var startDebugpy []byte

// withDebugpy adds the debugger to a Python function's dependencies. It writes to scratch.
func (t *target) withDebugpy(deps []dependencies, scratch string) ([]dependencies, error) {
	t.generated[debugpyFolder+"covey_debug.py"] = startDebugpy
	dir := filepath.Join(scratch, "debugpy")
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	err := os.WriteFile(filepath.Join(dir, "requirements.txt"), []byte("debugpy>=1.8,<2\n"), 0o600)
	return append(deps, dependencies{language.Python, dir, debugpyFolder}), err
}
