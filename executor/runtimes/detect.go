package runtimes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/plugins/runtime/nodejs"
	"github.com/covey-dev/covey/plugins/runtime/python"
)

// Source describes how to detect and start a runtime.
type Source struct {
	// Name is the runtime's name.
	Name string
	// Prepares is copied to [Runtime.Prepares].
	Prepares bool
	// Compiles is copied to [Runtime.Compiles].
	Compiles bool
	// Pids is copied to [Runtime.Pids].
	Pids int

	// Arguments is the argv of a runtime built into the covey binary. If it is set, the
	// fields below are unused.
	Arguments []string

	// Files holds the code that the interpreter runs.
	Files fs.FS
	// Link is an optional second path at which functions see Files.
	Link string
	// Interpreters lists absolute paths. The first that passes Probe is used.
	Interpreters []string
	// Command returns the argv that runs the Files unpacked in dir.
	Command func(interpreter, dir string) []string
	// Compile, if set, returns an argv that precompiles the files in dir in place.
	Compile func(interpreter, dir string) []string
	// Probe returns an argv that prints the version and exits with 0 if the interpreter
	// is supported.
	Probe func(interpreter string) []string
}

// Links returns the symlinks, for sandbox.Config.Links, through which functions find
// the runtime files under dataDir.
func Links(dataDir string, sources []Source) [][2]string {
	var links [][2]string
	for _, src := range sources {
		if src.Link != "" {
			links = append(links, [2]string{filesDir(dataDir, src.Name), src.Link})
		}
	}
	return links
}

// filesDir returns the directory of a runtime's files.
func filesDir(dataDir, runtime string) string {
	return filepath.Join(dataDir, "runtimes", runtime)
}

// DetectConfig configures Detect.
type DetectConfig struct {
	// DataDir is the node's data directory. Runtime files go in DataDir/runtimes.
	DataDir string
	Sandbox *sandbox.Sandbox
	// Program is the open covey binary. If nil, the built-in runtimes are omitted.
	Program *os.File
	Sources []Source
	Logger  zerolog.Logger
}

const (
	// probeTimeout bounds one run of an interpreter.
	probeTimeout = 10 * time.Second
	// versionMax limits how much probe output is read.
	versionMax = 200
)

// Detect probes the interpreters and returns the runtimes that this machine supports,
// in the order of cfg.Sources. It logs and skips a runtime whose probes fail.
func Detect(ctx context.Context, cfg DetectConfig) ([]Runtime, error) {
	if err := removeAll(filesDir(cfg.DataDir, "")); err != nil {
		return nil, fmt.Errorf("clear runtimes directory: %w", err)
	}
	found := make([]*Runtime, len(cfg.Sources))
	var probes sync.WaitGroup
	for i, src := range cfg.Sources {
		if src.Arguments != nil {
			if cfg.Program != nil {
				found[i] = &Runtime{Name: src.Name, Program: cfg.Program, Args: src.Arguments, Prepares: src.Prepares, Compiles: src.Compiles, Pids: src.Pids}
			}
			continue
		}
		dir := filesDir(cfg.DataDir, src.Name)
		if err := writeFiles(dir, src.Files); err != nil {
			return nil, fmt.Errorf("write files of runtime %s: %w", src.Name, err)
		}
		probes.Go(func() { found[i] = cfg.interpreter(ctx, src, dir) })
	}
	probes.Wait()
	var all []Runtime
	for _, rt := range found {
		if rt != nil {
			all = append(all, *rt)
		}
	}
	return all, ctx.Err()
}

// interpreter returns the runtime using the first supported interpreter, or nil.
func (c *DetectConfig) interpreter(ctx context.Context, src Source, dir string) *Runtime {
	var tried []string
	for _, path := range src.Interpreters {
		if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
			continue
		}
		version, err := c.run(ctx, src.Probe(path))
		if err == nil {
			c.compile(ctx, src, path, dir)
			return &Runtime{
				Name: src.Name, Path: path, Args: src.Command(path, dir), Files: dir, Prepares: src.Prepares, Pids: src.Pids, Version: version,
			}
		}
		tried = append(tried, path+": "+err.Error())
	}
	if len(tried) > 0 {
		c.Logger.Warn().Str("runtime", src.Name).Strs("tried", tried).Msg("no supported interpreter found")
	}
	return nil
}

// compile precompiles the runtime's files. A failure only makes starts slower.
func (c *DetectConfig) compile(ctx context.Context, src Source, path, dir string) {
	if src.Compile == nil {
		return
	}
	_, err := c.run(ctx, src.Compile(path, dir), dir)
	if err = errors.Join(err, seal(dir)); err != nil {
		c.Logger.Warn().Str("runtime", src.Name).Err(err).Msg("cannot precompile runtime files")
	}
}

// run runs a command with write access to dirs and returns its first line of output.
func (c *DetectConfig) run(ctx context.Context, args []string, dirs ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	out, theirs, err := os.Pipe()
	if err != nil {
		return "", fmt.Errorf("open pipe: %w", err)
	}
	defer out.Close()
	p, err := c.Sandbox.Start(ctx, sandbox.Spec{
		Instance: "probe", Path: args[0], Args: args, Stdout: theirs, Stderr: theirs, Env: []string{"LANG=C.UTF-8"},
		WritePaths: dirs,
	})
	_ = theirs.Close() // the process has its own copy
	if err != nil {
		return "", err
	}
	defer p.Kill()
	select {
	case <-p.Done():
	case <-ctx.Done():
		return "", errors.New("timed out")
	}
	_ = out.SetReadDeadline(time.Now().Add(time.Second))
	text, _ := io.ReadAll(io.LimitReader(out, versionMax)) // partial output is still useful
	line, _, _ := strings.Cut(strings.TrimSpace(string(text)), "\n")
	if st := p.State(); st.Code != 0 {
		return "", fmt.Errorf("exited with code %d: %s", st.Code, line)
	}
	return line, nil
}

// writeFiles copies files to dir, world-readable and read-only.
func writeFiles(dir string, files fs.FS) error {
	return fs.WalkDir(files, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		path := filepath.Join(dir, filepath.FromSlash(name))
		if d.IsDir() {
			return os.MkdirAll(path, 0o755)
		}
		content, err := fs.ReadFile(files, name)
		if err != nil {
			return err
		}
		return os.WriteFile(path, content, 0o444)
	})
}

// Names returns the sorted runtime names that a node advertises, including "go".
func Names(runtimes []Runtime) []string {
	names := []string{"go"}
	for _, rt := range runtimes {
		names = append(names, rt.Name)
	}
	slices.Sort(names)
	return names
}

// Runtime describes how to start a runtime's processes on this machine.
type Runtime struct {
	// Name is the name used in a function's configuration.
	Name string
	// Program is executed by descriptor. It is nil if Path is set.
	Program *os.File
	// Path is the program's path inside the sandbox.
	Path string
	// Args is the whole argument vector.
	Args []string
	// Files is an optional directory that the program needs to read.
	Files string
	// Pids limits an instance's processes plus threads; 0 means the sandbox's default.
	Pids int
	// Prepares is true if the runtime can precompile code.
	Prepares bool
	// Compiles is true if starts must wait for preparation. Without it, an instance
	// would take just as long to compile and might exceed its memory limit.
	Compiles bool
	// Version is the interpreter's version, for display.
	Version string
}

var (
	// ErrRuntime means that this node lacks the runtime. The cluster routes such calls
	// here only if the node has recently lost an interpreter.
	ErrRuntime = errors.New("runtime is not available on this node")
	// ErrCode means that the archive is invalid. Retrying will not help.
	ErrCode = errors.New("code cannot be unpacked")
	// ErrClosed is returned after Run has stopped.
	ErrClosed = errors.New("runtime pool is closed")
)

// Sources returns the supported runtimes other than "go". The covey binary itself runs
// the ones without an interpreter (`covey runtime NAME`).
func Sources() []Source {
	return []Source{
		{
			Name: "python", Prepares: true, Files: python.Files(), Interpreters: python.Interpreters(),
			Command: python.Command, Compile: python.Compile, Probe: python.Probe,
		},
		{
			Name: "nodejs", Prepares: true, Files: nodejs.Files(), Link: nodejs.Link, Interpreters: nodejs.Interpreters(),
			Command: nodejs.Command, Probe: nodejs.Probe,
		},
		// Each running call has its own process and threads.
		{Name: "exec", Pids: 1024, Arguments: []string{"covey", "runtime", "exec"}},
		// The limit covers the runtime, the package's program and its children.
		{Name: "lambda", Prepares: true, Pids: 1024, Arguments: []string{"covey", "runtime", "lambda"}},
		{Name: "plugin", Arguments: []string{"covey", "runtime", "plugin"}},
		{Name: "wasm", Prepares: true, Compiles: true, Arguments: []string{"covey", "runtime", "wasm"}},
	}
}
