package wasm

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/imports/wasi_snapshot_preview1"

	"github.com/covey-dev/covey/internal/filetree"
)

// engine is the function-independent wazero state.
//
// wazero needs its cache directory when the engine is created, before the function is
// known. useCache therefore replaces that directory with a symlink later.
type engine struct {
	runtime wazero.Runtime
	link    string // path of wazero's cache directory
	name    string // base name of link; encodes the wazero version and platform
}

// newEngine creates the engine and the host modules. Its cache directory goes under
// private.
func newEngine(ctx context.Context, private string) (*engine, error) {
	dir, err := os.MkdirTemp(private, "wazero")
	if err != nil {
		return nil, err
	}
	cache, err := wazero.NewCompilationCacheWithDir(dir)
	if err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	if len(entries) != 1 {
		return nil, fmt.Errorf("cache %s has %d directories, expected 1", dir, len(entries))
	}
	e := &engine{link: filepath.Join(dir, entries[0].Name()), name: entries[0].Name()}
	config := wazero.NewRuntimeConfig().WithCompilationCache(cache).WithCloseOnContextDone(true).WithDebugInfoEnabled(false)
	e.runtime = wazero.NewRuntimeWithConfig(ctx, config)
	if _, err := wasi_snapshot_preview1.Instantiate(ctx, e.runtime); err != nil {
		return nil, err
	}
	return e, exportHost(ctx, e.runtime)
}

// detachCache removes the cache link. Modules compiled afterwards stay in memory only.
func (e *engine) detachCache() error { return filetree.Remove(e.link) }

// useCache points the engine at a cache directory. An empty cache disables caching.
func (e *engine) useCache(cache string, fill bool) error {
	if err := e.detachCache(); err != nil {
		return err
	}
	if cache == "" {
		return nil
	}
	target := filepath.Join(cache, e.name)
	if fill {
		if err := os.MkdirAll(target, 0o755); err != nil {
			return err
		}
	}
	return os.Symlink(target, e.link)
}

// publishCache makes the cache world-readable, because instances run as other users.
func (e *engine) publishCache(cache string) error {
	return filepath.WalkDir(cache, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir():
			return os.Chmod(path, 0o755)
		}
		return os.Chmod(path, 0o644)
	})
}

// compile returns the machine code of a module, from the cache if it is there.
func (e *engine) compile(ctx context.Context, binary []byte) (compiled wazero.CompiledModule, err error) {
	defer func() {
		// wazero's validator panics on some invalid modules.
		if v := recover(); v != nil {
			err = fmt.Errorf("the module is not valid: %v", v)
		}
	}()
	compiled, err = e.runtime.CompileModule(ctx, binary)
	if err == nil {
		return compiled, nil
	}
	// The cache may be corrupt or from another version, so retry without it. That
	// attempt fails to write the cache but leaves the code in memory, where the third
	// attempt finds it.
	if err := e.detachCache(); err != nil {
		return nil, err
	}
	compiled, err = e.runtime.CompileModule(ctx, binary)
	var path *fs.PathError
	if errors.As(err, &path) {
		compiled, err = e.runtime.CompileModule(ctx, binary)
	}
	return compiled, err
}
