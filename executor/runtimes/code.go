package runtimes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/covey-dev/covey/executor/image"
	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/language"
	"github.com/covey-dev/covey/internal/runtimeinfo"
)

// Unpack returns the directory with a function's files, which exists until release. Without a
// Runtime, it has no bytecode.
func (p *Pool) Unpack(ctx context.Context, f Function) (dir string, release func(), err error) {
	var rt *Runtime
	if f.Runtime != "" {
		s, releaseBase, err := p.warmPoolOf(ctx, f)
		if err != nil {
			return "", nil, err
		}
		defer releaseBase()
		rt = s.rt
	}
	code, err := p.code(ctx, rt, f, false)
	if err != nil {
		return "", nil, err
	}
	return code.Path, code.Release, nil
}

// files are the directories of a function that is not an image. sdk and cache may be nil.
type files struct{ code, sdk, cache *image.Dir }

// filesOf returns what an instance needs. It leaves out what is not compiled yet, and is beyond the effort.
func (p *Pool) filesOf(ctx context.Context, rt *Runtime, f Function, effort effort) (out files, err error) {
	compile := effort != compileNothing
	if out.code, err = p.code(ctx, rt, f, compile); err != nil {
		return out, err
	}
	if f.SDK != "" && !rt.Compiles {
		if out.sdk, err = p.code(ctx, rt, f.sdk(), compile); err != nil {
			out.release()
			return out, fmt.Errorf("provide AWS's SDKs: %w", err)
		}
	}
	if rt.Prepares && p.cfg.Sandbox.CanMount() && ctx.Err() == nil {
		out.cache = p.cache(ctx, rt, f, out, effort)
	}
	if ctx.Err() != nil {
		out.release()
		return out, fmt.Errorf("wait for the code to be prepared: %w", context.Cause(ctx))
	}
	return out, nil
}

func (f files) release() {
	for _, dir := range []*image.Dir{f.cache, f.sdk, f.code} {
		if dir != nil {
			dir.Release()
		}
	}
}

func (f files) mounts(writable bool) []sandbox.Mount {
	mounts := []sandbox.Mount{{Source: f.code.Path, Target: sandbox.TaskDir, Writable: writable}}
	if opt := filepath.Join(f.code.Path, "opt"); isDir(opt) { // the function's layers
		mounts = append(mounts, sandbox.Mount{Source: opt, Target: sandbox.OptDir})
	}
	if f.sdk != nil {
		mounts = append(mounts, sandbox.Mount{Source: f.sdk.Path, Target: sandbox.RuntimeDir})
	}
	if f.cache != nil {
		mounts = append(mounts, sandbox.Mount{Source: f.cache.Path, Target: sandbox.CacheDir})
	}
	return mounts
}

// sdk describes AWS's SDKs as the dependencies of a package without files.
func (f Function) sdk() Function { return Function{Handler: f.Handler, Parts: []string{f.SDK}} }

// code returns a directory with a function's own files and hard links to its dependencies. Those come with their
// bytecode for rt, which may be nil. Unless compile is set, it leaves out bytecode that does not exist yet.
func (p *Pool) code(ctx context.Context, rt *Runtime, f Function, compile bool) (*image.Dir, error) {
	var shared []*image.Dir
	for _, digest := range f.Parts {
		files, err := p.code(ctx, nil, Function{App: f.App, Digest: digest}, false)
		if err != nil {
			return nil, err
		}
		defer files.Release()
		shared = append(shared, files)
		if rt == nil || !runtimeinfo.Of(rt.Name).MayUse(language.Python) || rt.mustPrepare(f.Handler) {
			continue
		}
		if bytecode := p.bytecode(ctx, rt.tools, f.App, files, compile); bytecode != nil {
			defer bytecode.Release()
			if !bytecode.Empty {
				shared = append(shared, bytecode)
			}
		}
	}
	if f.Digest == "" && len(shared) == 1 {
		return p.code(ctx, nil, Function{Digest: f.Parts[0]}, false)
	}
	fill := func(ctx context.Context, dir string, reserve func(image.Space) error) (err error) {
		if f.Digest != "" || len(shared) == 0 {
			err = p.unzip(ctx, f, dir, reserve)
		}
		for i := 0; i < len(shared) && err == nil; i++ {
			err = p.images.Link(ctx, shared[i], dir)
		}
		return err
	}
	dir, err := p.images.Make(ctx, image.Recipe{App: f.App, Key: fmt.Sprint("code ", f.Digest, " ", p.cfg.MaxCode), From: shared, Fill: fill})
	switch {
	case errors.Is(err, errdefs.ErrTooLarge):
		return nil, fmt.Errorf("%w: %w; leave files out with .coveyignore, or raise the nodes' --max-code", ErrCode, err)
	case errors.Is(err, archive.ErrNotZip), errors.Is(err, archive.ErrRefused):
		return nil, fmt.Errorf("%w: %w", ErrCode, err)
	}
	return dir, err
}

// unzip writes a function's own files to dir. It checks them together with the dependencies, because
// links that are harmless in each archive may lead out of the two.
func (p *Pool) unzip(ctx context.Context, f Function, dir string, reserve func(image.Space) error) error {
	var parts []*io.SectionReader
	for _, digest := range append([]string{f.Digest}, f.Parts...) {
		code, err := p.cfg.Code(ctx, digest)
		if err != nil {
			return fmt.Errorf("open code: %w", err)
		}
		defer code.Close() // read only
		info, err := code.Stat()
		if err != nil {
			return fmt.Errorf("open code: %w", err)
		}
		parts = append(parts, io.NewSectionReader(code, 0, info.Size()))
	}
	own := parts[0]
	limits := archive.DefaultLimits()
	limits.Bytes = cmp.Or(p.cfg.MaxCode, archive.MaxBytes)
	bytes, inodes, err := archive.Measure(own, limits, parts[1:]...)
	if err != nil {
		return err
	}
	if err := errors.Join(reserve(image.Space{Bytes: bytes, Inodes: inodes}), os.Remove(dir)); err != nil {
		return fmt.Errorf("unpack code: %w", err)
	}
	return archive.Unpack(ctx, own, own.Size(), dir, limits)
}
