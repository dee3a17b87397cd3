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

	"github.com/covey-dev/covey/executor/image"
	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/language"
	"github.com/covey-dev/covey/internal/runtimeinfo"
)

const (
	// maxUnzipping bounds the packages that are unpacked or checked at once. The list of one's files can take tens of MiB.
	maxUnzipping = 8
	// smallArchive is the size up to which that list is negligible, so that a small function never waits for large ones.
	smallArchive = 256 << 10
	// fewFiles is the same for the files of parts that are already unpacked.
	fewFiles = 2000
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

// SpareDisk returns the bytes that new code may take.
func (p *Pool) SpareDisk() uint64 { return p.images.Spare() }

// files are the directories of a function that is not an image. shared and cache may be nil.
type files struct{ code, shared, cache *image.Dir }

// filesOf returns what an instance needs. It leaves out what is not compiled yet, and is beyond the effort.
func (p *Pool) filesOf(ctx context.Context, rt *Runtime, f Function, effort effort) (out files, err error) {
	compile := effort != compileNothing
	if out.code, err = p.code(ctx, rt, f, compile); err != nil {
		return out, err
	}
	if f.SharedLayer != "" && !rt.Compiles {
		if out.shared, err = p.code(ctx, rt, f.sharedLayer(), compile); err != nil {
			out.release()
			return out, fmt.Errorf("provide the cluster's shared packages: %w", err)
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
	for _, dir := range []*image.Dir{f.cache, f.shared, f.code} {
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
	if f.shared != nil {
		mounts = append(mounts, sandbox.Mount{Source: f.shared.Path, Target: sandbox.RuntimeDir})
	}
	if f.cache != nil {
		mounts = append(mounts, sandbox.Mount{Source: f.cache.Path, Target: sandbox.CacheDir})
	}
	return mounts
}

// sharedLayer describes the shared layer as the dependencies of a package without files.
func (f Function) sharedLayer() Function {
	return Function{Handler: f.Handler, Parts: []string{f.SharedLayer}}
}

// code returns a directory with a function's own files and hard links to its parts. Those come with their
// bytecode for rt, which may be nil. Unless compile is set, it leaves out bytecode that does not exist yet.
func (p *Pool) code(ctx context.Context, rt *Runtime, f Function, compile bool) (*image.Dir, error) {
	var parts, compiled []*image.Dir
	for _, digest := range f.Parts {
		files, err := p.code(ctx, nil, Function{App: f.App, Digest: digest}, false)
		if err != nil {
			return nil, err
		}
		defer files.Release()
		parts = append(parts, files)
		if rt == nil || !runtimeinfo.Of(rt.Name).MayUse(language.Python) || rt.mustPrepare(f.Handler) {
			continue
		}
		if bytecode := p.bytecode(ctx, rt.tools, f.App, files, compile); bytecode != nil {
			defer bytecode.Release()
			if !bytecode.Empty {
				compiled = append(compiled, bytecode)
			}
		}
	}
	shared := slices.Concat(parts, compiled)
	if f.Digest == "" && len(shared) == 1 {
		return p.code(ctx, nil, Function{Digest: f.Parts[0]}, false)
	}
	fill := func(ctx context.Context, dir string, reserve func(image.Space) error) error {
		if f.Digest != "" || len(shared) == 0 {
			if err := p.unzip(ctx, f.Digest, dir, reserve); err != nil || len(shared) == 0 {
				return err
			}
		}
		return p.link(ctx, dir, parts, compiled)
	}
	dir, err := p.images.Make(ctx, image.Recipe{App: f.App, Key: "code " + f.Digest, From: shared, Fill: fill})
	if errors.Is(err, errdefs.ErrTooLarge) || errors.Is(err, archive.ErrNotZip) || errors.Is(err, archive.ErrRefused) {
		return nil, fmt.Errorf("%w: %w", ErrCode, err)
	}
	return dir, err
}

// link adds the parts of a package and their bytecode to dir, and checks the whole. It reads no archive.
func (p *Pool) link(ctx context.Context, dir string, parts, compiled []*image.Dir) error {
	var size image.Space
	for _, part := range parts {
		size = size.Plus(part.Size)
	}
	release, err := p.awaitTurn(ctx, size.Inodes > fewFiles)
	if err != nil {
		return err
	}
	defer release()
	for _, part := range parts {
		if err := p.images.Join(ctx, part, dir); errors.Is(err, fs.ErrExist) {
			return fmt.Errorf("two parts of the package have the same path: %w: %w", err, archive.ErrRefused)
		} else if err != nil {
			return err
		}
	}
	for _, bytecode := range compiled {
		if err := p.images.Link(ctx, bytecode, dir); err != nil {
			return err
		}
	}
	return archive.CheckLinks(os.DirFS(dir), archive.MaxFiles)
}

// awaitTurn blocks until the list of a package's files may be in memory. Only a large package needs a turn.
func (p *Pool) awaitTurn(ctx context.Context, large bool) (release func(), _ error) {
	if !large {
		return func() {}, nil
	}
	select {
	case p.unzipping <- struct{}{}:
		return func() { <-p.unzipping }, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("wait to unpack code: %w", context.Cause(ctx))
	}
}

// unzip writes the files of one archive to dir. It reserves the sizes that the archive declares, and no file can exceed its own.
func (p *Pool) unzip(ctx context.Context, digest, dir string, reserve func(image.Space) error) error {
	code, err := p.cfg.Code(ctx, digest)
	if err != nil {
		return fmt.Errorf("open code: %w", err)
	}
	defer code.Close() // read only
	info, err := code.Stat()
	if err != nil {
		return fmt.Errorf("open code: %w", err)
	}
	release, err := p.awaitTurn(ctx, info.Size() > smallArchive)
	if err != nil {
		return err
	}
	defer release()
	content := io.NewSectionReader(code, 0, info.Size())
	bytes, inodes, err := archive.Measure(content, archive.DefaultLimits())
	if err != nil {
		return err
	}
	if err := errors.Join(reserve(image.Space{Bytes: bytes, Inodes: inodes}), os.Remove(dir)); err != nil {
		return fmt.Errorf("unpack code: %w", err)
	}
	return archive.Unpack(ctx, content, content.Size(), dir, archive.Limits{Bytes: bytes, Files: archive.MaxFiles})
}
