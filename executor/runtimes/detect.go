package runtimes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/internal/language"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/plugins/runtime/interpreter"
)

// Source describes how to detect and start a runtime.
type Source struct {
	// Name is the runtime's name, under which package runtimeinfo has its traits.
	Name string

	// Arguments is the argv of a runtime built into the covey binary. If it is set, Host is unused.
	Arguments []string
	interpreter.Host
}

// Links returns the symlinks, for sandbox.Config.Links, through which functions find
// the runtime files under dataDir and AWS's SDK for JavaScript.
func Links(dataDir string, sources []Source) [][2]string {
	// ES modules ignore NODE_PATH, but every lookup ends at the root.
	links := [][2]string{{sandbox.RuntimeDir + "/nodejs/node_modules", "/node_modules"}}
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
	// Bases allows managed runtimes.
	Bases bool
	// UserPath prefers the interpreters on the daemon's PATH to the system's.
	UserPath bool
	Logger   zerolog.Logger

	tools toolchain
}

const (
	// probeTimeout bounds one run of an interpreter.
	probeTimeout = 30 * time.Second
	// versionMax limits how much probe output is read.
	versionMax = 200
)

// Detected is the result of Detect.
type Detected struct {
	// Runtimes lists the runtimes that started, in the order of DetectConfig.Sources.
	Runtimes []Runtime
	// Missing says, by name, why each of the others cannot be used. It may include "go",
	// BaseSupport and ImageSupport.
	Missing map[string]error
}

// Names returns the sorted runtime names that a node advertises.
func (d Detected) Names() (names []string) {
	for _, name := range withoutSource() {
		if d.Missing[name] == nil {
			names = append(names, name)
		}
	}
	for _, rt := range d.Runtimes {
		if rt.inImage {
			rt.Name = ImageSupport
		}
		names = append(names, rt.Name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Versions returns, by runtime, the part of each interpreter's version that native
// packages depend on: "3.11" for Python 3.11.2, and "20" for Node.js v20.1.0.
// It adds Python's whole version as [language.PythonRelease].
func (d Detected) Versions() map[string]string {
	versions := map[string]string{}
	for _, rt := range d.Runtimes {
		if v := regexp.MustCompile(`^(v|\d+\.)\d+`).FindString(rt.Version); v != "" {
			versions[rt.Name] = strings.TrimPrefix(v, "v")
		}
		if runtimeinfo.Of(rt.Name).Language == language.Python && regexp.MustCompile(`^\d+\.\d+\.\d+$`).MatchString(rt.Version) {
			versions[language.PythonRelease] = rt.Version
		}
	}
	return versions
}

// Warnings describes the runtimes that are installed but do not work.
func (d Detected) Warnings() (warnings []string) {
	for _, name := range slices.Sorted(maps.Keys(d.Missing)) {
		if err := d.Missing[name]; !errors.Is(err, ErrNotInstalled) {
			warnings = append(warnings, fmt.Sprintf("runtime %s is not available: %v", name, err))
		}
	}
	return warnings
}

// Detect starts each runtime once in the sandbox, to find those that work on this machine.
func Detect(ctx context.Context, cfg DetectConfig) (Detected, error) {
	if err := filetree.Remove(filesDir(cfg.DataDir, "")); err != nil {
		return Detected{}, fmt.Errorf("clear runtimes directory: %w", err)
	}
	if cfg.UserPath {
		cfg.preferUserPath(ctx)
	}
	cfg.tools.id = cfg.tools.stamp()
	found := make([]*Runtime, len(cfg.Sources))
	errs := make([]error, len(cfg.Sources))
	var probes sync.WaitGroup
	for i, src := range cfg.Sources {
		probes.Go(func() {
			if found[i], errs[i] = cfg.find(ctx, src); errs[i] == nil {
				found[i].tools = cfg.tools
				errs[i] = cfg.try(ctx, found[i], nil)
			}
		})
	}
	probes.Wait()
	d := Detected{Missing: map[string]error{}}
	if err := sandbox.CheckExecutable(cfg.DataDir); err != nil {
		for _, name := range binaries() {
			d.Missing[name] = err
		}
	}
	for i, src := range cfg.Sources {
		if errs[i] != nil {
			d.Missing[src.Name] = errs[i]
			continue
		}
		d.Runtimes = append(d.Runtimes, *found[i])
	}
	if images, err := cfg.detectImages(ctx, d.Runtimes); err != nil {
		d.Missing[ImageSupport] = err
	} else {
		d.Runtimes = append(d.Runtimes, images...)
	}
	if err := cfg.detectBases(); err != nil {
		d.Missing[BaseSupport] = err
	}
	return d, ctx.Err()
}

// find returns a built-in runtime, or one that uses the first supported interpreter.
func (c *DetectConfig) find(ctx context.Context, src Source) (*Runtime, error) {
	traits := runtimeinfo.Of(src.Name)
	if err := sandbox.CheckExecutable(c.Sandbox.CodeDir(c.DataDir)); err != nil && traits.Native {
		return nil, err
	}
	if src.Arguments != nil {
		if c.Program == nil {
			return nil, ErrNotInstalled
		}
		return &Runtime{
			Name: src.Name, Program: c.Program, Args: src.Arguments,
			Prepares: traits.Prepares, Compiles: traits.Code == runtimeinfo.Module, Native: traits.Native, Images: traits.Images,
		}, nil
	}
	dir := c.filesOf(src)
	if err := writeFiles(dir, src.Files); err != nil {
		return nil, fmt.Errorf("write its files: %w", err)
	}
	failure := fmt.Errorf("%w: looked for %s", ErrNotInstalled, strings.Join(src.Interpreters, ", "))
	for _, path := range src.Interpreters {
		if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
			continue
		}
		rt, err := c.interpret(ctx, src, path, dir)
		if err == nil {
			return rt, nil
		}
		failure = fmt.Errorf("%s is not supported: %w", path, err)
	}
	return nil, failure
}

func (c *DetectConfig) filesOf(src Source) string {
	return filesDir(c.Sandbox.CodeDir(c.DataDir), src.Name)
}

// interpret returns the runtime in which the interpreter at path runs the files in dir.
func (c *DetectConfig) interpret(ctx context.Context, src Source, path, dir string) (*Runtime, error) {
	version, err := run(ctx, c.Sandbox, c.tools, src.Probe(path))
	if err != nil {
		return nil, err
	}
	c.compile(ctx, src, path, dir)
	return &Runtime{
		Name: src.Name, Path: path, Args: src.Command(path, dir), Files: dir, Prepares: runtimeinfo.Of(src.Name).Prepares, HeapFlag: src.HeapFlag,
		Version: version, tools: c.tools,
	}, nil
}

// detectBases reports why this machine cannot run managed runtimes. It writes the files that they share.
func (c *DetectConfig) detectBases() error {
	if !c.Bases || !c.Sandbox.CanUseBase() {
		return fmt.Errorf("%w: managed runtimes need mount namespaces", ErrNotInstalled)
	}
	for _, src := range Sources() {
		if src.Link != "" && !isDir(c.filesOf(src)) {
			if err := writeFiles(c.filesOf(src), src.Files); err != nil {
				return err
			}
		}
	}
	return sandbox.CheckExecutable(c.DataDir)
}

// try starts a runtime as an instance would, without giving it a function.
func (c *DetectConfig) try(ctx context.Context, rt *Runtime, root *sandbox.Image) error {
	b, err := startRuntime(ctx, c.Sandbox, rt, sandbox.Spec{Instance: "probe", Image: root}, 0)
	if errors.Is(err, fs.ErrPermission) && rt.Program != nil && root == nil {
		return fmt.Errorf("%w; make the covey binary executable for all users (chmod 755)", err)
	} else if err != nil {
		return err
	}
	defer b.discard()
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	_ = b.conn.CloseWrite() // a runtime that reads EOF exits with 0
	select {
	case <-b.process.Done():
	case <-ctx.Done():
		return fmt.Errorf("it did not start within %v", probeTimeout)
	}
	if st := b.process.State(); st.Code != 0 {
		return fmt.Errorf("it exited with code %d, signal %d, output %q", st.Code, st.Signal, b.stderrTail())
	}
	return nil
}

// compile precompiles the runtime's files. A failure only makes starts slower.
func (c *DetectConfig) compile(ctx context.Context, src Source, path, dir string) {
	if src.Compile == nil {
		return
	}
	_, err := run(ctx, c.Sandbox, c.tools, src.Compile(path, dir), dir)
	if err = errors.Join(err, seal(dir)); err != nil {
		c.Logger.Warn().Str("runtime", src.Name).Err(err).Msg("cannot precompile runtime files")
	}
}

// run runs a command with write access to dirs and returns its first line of output.
func run(ctx context.Context, box *sandbox.Sandbox, tools toolchain, args []string, dirs ...string) (string, error) {
	return runFor(ctx, probeTimeout, box, tools, args, dirs...)
}

func runFor(ctx context.Context, limit time.Duration, box *sandbox.Sandbox, tools toolchain, args []string, dirs ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	out, theirs, err := os.Pipe()
	if err != nil {
		return "", fmt.Errorf("open pipe: %w", err)
	}
	defer out.Close()
	spec := sandbox.Spec{Instance: "probe", Path: args[0], Args: args, Stdout: theirs, Stderr: theirs, WritePaths: dirs}
	tools.apply(&spec)
	p, err := box.Start(ctx, spec)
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
		return "", fmt.Errorf("%w with code %d: %s", errExit, st.Code, line)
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
	// HeapFlag, if set, returns an argument for a process with that memory limit. The limit must
	// then be known when the process starts.
	HeapFlag func(memory int64) string
	// Files is an optional directory that the program needs to read.
	Files string
	// Prepares is true if the runtime can precompile code.
	Prepares bool
	// Compiles is true if starts must wait for preparation. Without it, an instance
	// would take just as long to compile and might exceed its memory limit.
	Compiles bool
	// Native is true if the function is a program of its own, which may run as a child.
	Native bool
	// Images is true if the function can be a container image.
	Images bool
	// Version is the interpreter's version, for display.
	Version string

	tools     toolchain
	inImage   bool // this is the copy of a runtime that ForImage names
	webServer bool // that copy runs web servers
}

var (
	// ErrRuntime means that this node lacks the runtime. The cluster routes such calls
	// here only if the node has recently lost an interpreter.
	ErrRuntime = errors.New("runtime is not available on this node")
	// ErrNotInstalled means that the machine has no interpreter for a runtime.
	ErrNotInstalled = errors.New("not installed")
	// ErrCode means that the archive is invalid. Retrying will not help.
	ErrCode = errors.New("code cannot be unpacked")
	// ErrClosed is returned after Run has stopped.
	ErrClosed = errors.New("runtime pool is closed")

	errExit = errors.New("exited")
)

// Select returns the [Sources] with the given names, or all of them if names is empty.
func Select(names []string) (selected []Source, err error) {
	known := withoutSource()
	for _, src := range Sources() {
		known = append(known, src.Name)
		if len(names) == 0 || slices.Contains(names, src.Name) {
			selected = append(selected, src)
		}
	}
	for _, name := range names {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("unknown runtime %q; choose from %s", name, strings.Join(known, ", "))
		}
	}
	return selected, nil
}
