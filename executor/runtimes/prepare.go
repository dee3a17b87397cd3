package runtimes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/covey-dev/covey/executor/image"
	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/internal/language"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/runtime/python"
)

const (
	// prepareTimeout bounds a preparation that shows no progress. Compiling the largest module that fits
	// into an archive takes about a minute on a slow machine.
	prepareTimeout = 3 * time.Minute
	// For headStart, a preparation that no start waits for divides its CPU weight by backgroundDivisor.
	// The version's first instances start at the same time, and calls wait for those.
	headStart, backgroundDivisor = time.Minute, 16
	// prepareMemory is the memory limit during preparation. Compiling needs more memory
	// than running.
	prepareMemory = 1 << 30
	// maxStderrTail limits the output logged for a failed preparation.
	maxStderrTail = 2 << 10
)

var errStalled = errors.New("the compiler makes no progress")

// Prepare unpacks the code and precompiles it if the runtime supports that. It blocks
// until done. A failure to precompile is only logged, because instances can run without
// the cache.
func (p *Pool) Prepare(ctx context.Context, f Function) error {
	if f.Image {
		img, err := p.acquireImage(ctx, f)
		if err == nil {
			img.Release()
		}
		return err
	}
	s, releaseBase, err := p.warmPoolOf(ctx, f)
	if err != nil {
		return err
	}
	defer releaseBase()
	files, err := p.filesOf(ctx, s.rt, f, compileAll)
	if err == nil {
		files.release()
	}
	return err
}

// PrepareSharedLayer unpacks the cluster's shared layer, and blocks until it is compiled for the node's own Python.
func (p *Pool) PrepareSharedLayer(ctx context.Context, digest string) error {
	var rt *Runtime
	if s := p.warmPools[runtimeinfo.Python]; s != nil {
		rt = s.rt
	}
	layer, err := p.code(ctx, rt, Function{SharedLayer: digest}.sharedLayer(), true)
	if err != nil {
		return err
	}
	layer.Release()
	return context.Cause(ctx)
}

// Hold does all the work that a start must wait for, and keeps the result until release, so that Take
// finds it. It fetches and unpacks the base and the image or package, and compiles the dependencies.
// If that has been done, it takes microseconds. An [image.Progress] in ctx follows the work.
//
// It leaves the function's own files to Prepare, unless they too are slow to compile.
func (p *Pool) Hold(ctx context.Context, f Function) (release func(), _ error) {
	if f.Image {
		img, err := p.acquireImage(ctx, f)
		if err != nil {
			return nil, err
		}
		return img.Release, nil
	}
	s, releaseBase, err := p.warmPoolOf(ctx, f)
	if err != nil {
		return nil, err
	}
	files, err := p.filesOf(ctx, s.rt, f, compileForStart)
	if err != nil {
		releaseBase()
		return nil, err
	}
	return func() { files.release(); releaseBase() }, nil
}

// effort says what to compile, unless it has been compiled already.
type effort int

const (
	compileNothing effort = iota
	compileForStart
	compileAll
)

// startNeedsCache reports whether starts wait for what the runtime prepares from a function's own files.
func (rt *Runtime) startNeedsCache(f Function, code string) bool {
	return rt.mustPrepare(f.Handler) || runtimeinfo.Of(rt.Name).MayUse(language.Python) && bundlesPackages(code)
}

// bundlesPackages reports whether a function's own files include Python packages, as those of a zip for Lambda do.
// The files of its parts are hard links.
func bundlesPackages(code string) bool {
	for _, pattern := range []string{"*.dist-info/METADATA", "vendor/*.dist-info/METADATA"} {
		found, _ := filepath.Glob(filepath.Join(code, pattern)) // the pattern is valid
		for _, path := range found {
			if info, err := os.Lstat(path); err == nil && info.Sys().(*syscall.Stat_t).Nlink == 1 {
				return true
			}
		}
	}
	return false
}

// mustPrepare reports whether a handler's starts wait for the preparation.
func (rt *Runtime) mustPrepare(handler string) bool {
	return rt.Compiles || runtimeinfo.Of(rt.Name).AnyHandler && namesClass(handler)
}

// namesClass reports whether a Lambda handler looks like Java's or .NET's. A wrong guess
// only changes whether the first start waits for preparation.
func namesClass(handler string) bool {
	name := handler[strings.LastIndexByte(handler, '.')+1:]
	capitalized := name != "" && name[0] >= 'A' && name[0] <= 'Z'
	return capitalized || strings.Contains(name, "::")
}

// cache returns what a runtime prepares for a function, or nil. That may run the function's
// code, so no other app gets the result.
func (p *Pool) cache(ctx context.Context, rt *Runtime, f Function, in files, effort effort) *image.Dir {
	key := fmt.Sprintf("cache %q", []string{f.App, f.Handler, rt.Name, rt.Version, rt.tools.id, fileStamp(rt.Program.Stat())})
	r := image.Recipe{App: f.App, Key: key, From: []*image.Dir{in.code}, Compiles: true}
	setup := &plugins.Setup{Handler: f.Handler, Code: sandbox.TaskDir, Cache: sandbox.CacheDir, Memory: prepareMemory, Concurrency: 1, Preparing: true}
	if in.shared != nil && rt.mustPrepare(f.Handler) { // it is on Java's class path
		r.From = append(r.From, in.shared)
		setup.Env = append(setup.Env, frame.Attribute{Name: frame.EnvProvidedDir, Value: sandbox.RuntimeDir})
	} else {
		in.shared = nil
	}
	if found := p.images.Find(r); found != nil || effort == compileNothing {
		return found
	}
	urgent := rt.startNeedsCache(f, in.code.Path)
	if !urgent && effort == compileForStart {
		return nil
	}
	r.Fill = func(ctx context.Context, dir string, reserve func(image.Space) error) error {
		ctx, cancel := context.WithTimeout(ctx, headStart+prepareTimeout)
		defer cancel()
		return p.prepare(ctx, rt, sandbox.Spec{}, urgent, func(ctx context.Context, b *prewarmed) error {
			out := newOutput(dir, in.code.Size, rt.mustPrepare(f.Handler), reserve)
			if err := errors.Join(b.process.Limit(prepareMemory), b.process.Mount(in.mounts(false)...)); err != nil {
				return err
			}
			written, err := b.process.MountOutput(sandbox.CacheDir, out.limit.Bytes, out.limit.Inodes)
			if err != nil {
				return err
			}
			defer written.Close()
			conn := plugins.NewConn(b.conn, plugins.ConnConfig{})
			defer conn.Close()
			if err := conn.Setup(setup); err != nil {
				return err
			}
			_, ready := conn.Ready(ctx)
			if err := b.finish(ctx); err != nil {
				return errors.Join(err, ready)
			}
			return out.copyTree(ctx, written.FS())
		})
	}
	dir, _ := p.images.Make(ctx, r) // instances can run without it
	return dir
}

// bytecode returns the __pycache__ directories for the modules in source, or nil. All apps share them, so the
// compiler sees no other files and runs none of these.
func (p *Pool) bytecode(ctx context.Context, tools toolchain, app string, source *image.Dir, compile bool) *image.Dir {
	r := image.Recipe{App: app, Key: "bytecode " + tools.id, From: []*image.Dir{source}, Compiles: true}
	if !compile {
		return p.images.Find(r)
	}
	r.Fill = func(ctx context.Context, dir string, reserve func(image.Space) error) error {
		if !hasModules(source.Path) {
			return nil
		}
		path, _, err := tools.probe(ctx, p.cfg.Sandbox, []string{"python3", "--version"})
		if errors.Is(err, ErrCode) { // there is no Python
			return nil
		} else if err != nil {
			return err
		}
		rt := &Runtime{Name: runtimeinfo.Python, Path: path, Args: python.CompilePackages(path, source.Path), Files: source.Path, tools: tools}
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		stalled := time.AfterFunc(prepareTimeout, func() { cancel(errStalled) })
		defer stalled.Stop()
		progressed := func(more image.Space) error {
			stalled.Reset(prepareTimeout)
			return reserve(more)
		}
		return p.prepare(ctx, rt, sandbox.Spec{Memory: prepareMemory}, true, func(ctx context.Context, b *prewarmed) error {
			defer context.AfterFunc(ctx, b.process.Kill)()
			if err := newOutput(dir, source.Size, false, progressed).copyTar(b.stdout); err != nil {
				return errors.Join(err, context.Cause(ctx))
			}
			return b.finish(ctx)
		})
	}
	dir, _ := p.images.Make(ctx, r) // instances can run without it
	return dir
}

// hasModules reports whether a directory has a file that [python.CompilePackages] would compile.
func hasModules(dir string) (found bool) {
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error { // the store's own directory is readable
		switch {
		case err != nil:
			return err
		case d.IsDir() && d.Name() == "node_modules":
			return fs.SkipDir
		case d.Type().IsRegular() && strings.HasSuffix(d.Name(), ".py"):
			found = true
			return fs.SkipAll
		}
		return nil
	})
	return found
}

// prepare calls work with a process that has the limits of a preparation, and logs a failure.
func (p *Pool) prepare(ctx context.Context, rt *Runtime, spec sandbox.Spec, urgent bool, work func(context.Context, *prewarmed) error) error {
	b, err := p.start(ctx, rt, spec, spec.Memory)
	if err != nil {
		return err
	}
	defer b.discard()
	if p.cfg.Charge != nil {
		p.work.Go(func() { p.cfg.Charge(b.process) })
	}
	if !urgent {
		b.process.DivideWeight(backgroundDivisor)
		defer time.AfterFunc(headStart, func() { b.process.DivideWeight(1) }).Stop()
	}
	if err = work(ctx, b); err == nil || p.ctx.Err() != nil {
		return err
	}
	p.log.Warn().Str("runtime", rt.Name).Err(err).Msg("cannot prepare code")
	if b.process.State().Pressure || errors.Is(err, syscall.ENOSPC) { // the node ran short, so try again next time
		return err
	}
	return errors.Join(err, image.ErrInvalid)
}

// finish waits for the process to exit, and fails unless it has succeeded.
func (p *prewarmed) finish(ctx context.Context) error {
	select {
	case <-p.process.Done():
	case <-ctx.Done():
		return fmt.Errorf("prepare: %w", context.Cause(ctx))
	}
	if st := p.process.State(); st.Code != 0 || st.Pressure {
		return fmt.Errorf("process exited with code %d, signal %d, output %q", st.Code, st.Signal, p.stderrTail())
	}
	return nil
}

// stderrTail returns the last stderr output of an exited process.
func (p *prewarmed) stderrTail() string {
	_ = p.stderr.SetReadDeadline(time.Now().Add(time.Second))
	text, _ := io.ReadAll(io.LimitReader(p.stderr, 64<<10)) // partial output is still useful
	return string(text[max(0, len(text)-maxStderrTail):])
}

// seal takes ownership of a directory written by a sandboxed process, which must have
// exited. It makes the files read-only and world-readable, and removes anything
// other than regular files and directories.
func seal(dir string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return fmt.Errorf("seal cache: %w", err)
	}
	defer root.Close()
	var strays []string
	uid := os.Geteuid()
	gid := os.Getegid()
	err = fs.WalkDir(root.FS(), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		mode := fs.FileMode(0o444)
		switch {
		case d.IsDir():
			mode = 0o755 // its owner must be able to delete it
		case !d.Type().IsRegular(), info.Sys().(*syscall.Stat_t).Nlink > 1: // the store would not count a hard link
			strays = append(strays, name)
			return nil
		}
		return errors.Join(root.Lchown(name, uid, gid), root.Chmod(name, mode))
	})
	for _, name := range strays {
		err = errors.Join(err, root.Remove(name))
	}
	if err != nil {
		return fmt.Errorf("seal cache: %w", err)
	}
	return nil
}
