package runtimes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/plugins"
)

const (
	// prepareTimeout bounds a preparation. Compiling the largest module that fits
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

// errPressure is the only failure of a preparation that is not the fault of the code.
var errPressure = errors.New("the node ran short of memory")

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
	t, err := p.codeCache.acquire(ctx, f.Digest, f.Layers...)
	if err != nil {
		return err
	}
	defer p.codeCache.release(t)
	return p.ensurePrepared(ctx, s.rt, t, f.Handler)
}

// Unpack returns the directory with a package's files, which exists until release.
func (p *Pool) Unpack(ctx context.Context, digest string, dependencies ...string) (dir string, release func(), err error) {
	t, err := p.codeCache.acquire(ctx, digest, dependencies...)
	if err != nil {
		return "", nil, err
	}
	return t.path, func() { p.codeCache.release(t) }, nil
}

// Compile calls Prepare if that may take longer than a start is allowed to: for an image, a
// runtime with Compiles set, or a Lambda client that must be compiled. It also loads the base.
func (p *Pool) Compile(ctx context.Context, f Function) error {
	if f.Base.Name != "" {
		if _, err := p.CheckBase(ctx, f.Base); err != nil {
			return err
		}
	}
	if s := p.warmPools[f.Runtime]; s == nil || !f.Image && !s.rt.mustPrepare(f.Handler) {
		return nil
	}
	return p.Prepare(ctx, f)
}

// mustPrepare reports whether a handler's starts wait for the preparation.
func (rt *Runtime) mustPrepare(handler string) bool {
	return rt.Compiles || rt.Name == "lambda" && namesClass(handler)
}

// namesClass reports whether a Lambda handler looks like Java's or .NET's. A wrong guess
// only changes whether the first start waits for preparation.
func namesClass(handler string) bool {
	name := handler[strings.LastIndexByte(handler, '.')+1:]
	return strings.Contains(name, "::") || name != "" && name[0] >= 'A' && name[0] <= 'Z'
}

// ensurePrepared starts preparing t for a runtime if necessary and waits for it. If ctx
// is done first, preparation continues in the background.
func (p *Pool) ensurePrepared(ctx context.Context, rt *Runtime, t *codeDir, handler string) error {
	if !rt.Prepares || !p.cfg.Sandbox.CanMount() {
		return nil
	}
	mine, done := p.codeCache.beginPrepare(t, rt.cacheName())
	if mine {
		p.codeCache.work.Go(func() { p.prepare(rt, t, handler) })
	}
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for the code to be prepared: %w", context.Cause(ctx))
	}
}

// prepare runs a preparation and records its result.
func (p *Pool) prepare(rt *Runtime, t *codeDir, handler string) {
	begun := time.Now()
	path, err := p.compute(rt, t, handler)
	event := p.log.Debug()
	if err != nil {
		event = p.log.Warn().Err(err)
	}
	event.Str("runtime", rt.Name).Str("digest", t.digest).Float64("took_ms", time.Since(begun).Seconds()*1e3).Msg("code prepared")
	p.codeCache.finishPrepare(t, rt.cacheName(), path, errors.Is(err, errPressure))
}

// compute runs a process that fills a new cache directory, and returns the directory.
func (p *Pool) compute(rt *Runtime, t *codeDir, handler string) (_ string, err error) {
	ctx, cancel := context.WithTimeout(p.ctx, headStart+prepareTimeout)
	defer cancel()
	path := t.path + "." + rt.Name + "-" + strconv.FormatUint(p.serial.Add(1), 10)
	if err := os.Mkdir(path, 0o755); err != nil {
		return "", fmt.Errorf("create cache directory: %w", err)
	}
	defer func() {
		if err != nil {
			_ = removeAll(path) // otherwise removed at the next startup
		}
	}()
	b, err := p.start(ctx, rt, sandbox.Spec{})
	if err != nil {
		return "", err
	}
	defer b.discard()
	if p.cfg.Charge != nil {
		p.codeCache.work.Go(func() { p.cfg.Charge(b.process) })
	}
	if !rt.mustPrepare(handler) {
		b.process.DivideWeight(backgroundDivisor)
		defer time.AfterFunc(headStart, func() { b.process.DivideWeight(1) }).Stop()
	}
	for _, step := range []func() error{
		func() error { return b.process.Limit(prepareMemory) },
		func() error { return b.process.Mount(sandbox.Mount{Source: t.path, Target: sandbox.TaskDir}) },
		func() error { return b.process.MountWritable(sandbox.Mount{Source: path, Target: sandbox.CacheDir}) },
	} {
		if err := step(); err != nil {
			return "", err
		}
	}
	if err := b.prepare(ctx, handler); err != nil {
		return "", err
	}
	if err := seal(path); err != nil {
		return "", err
	}
	return path, nil
}

// prepare sends a SETUP with Preparing set and waits for the process to exit.
func (p *prewarmed) prepare(ctx context.Context, handler string) error {
	conn := plugins.NewConn(p.conn, plugins.ConnConfig{})
	defer conn.Close()
	if err := conn.Setup(&plugins.Setup{
		Handler: handler, Code: sandbox.TaskDir, Cache: sandbox.CacheDir, Memory: prepareMemory, Concurrency: 1, Preparing: true,
	}); err != nil {
		return err
	}
	_, ready := conn.Ready(ctx)
	select {
	case <-p.process.Done():
	case <-ctx.Done():
		return fmt.Errorf("prepare: %w", context.Cause(ctx))
	}
	st := p.process.State()
	if st.Pressure {
		return errPressure
	}
	if st.Code != 0 {
		return fmt.Errorf("process exited with code %d, signal %d, output %q: %w", st.Code, st.Signal, p.stderrTail(), ready)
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
	uid, gid := os.Geteuid(), os.Getegid()
	err = fs.WalkDir(root.FS(), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		mode := fs.FileMode(0o444)
		switch {
		case d.IsDir():
			mode = 0o755 // its owner must be able to delete it
		case !d.Type().IsRegular():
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
