package runtimes

import (
	"context"
	"errors"
	"path/filepath"

	"github.com/covey-dev/covey/plugins/runtime/python"
)

// PrepareSDK unpacks an archive of AWS's SDKs, and blocks until its Python modules are compiled.
func (p *Pool) PrepareSDK(ctx context.Context, digest string) error {
	t, err := p.codeCache.acquire(ctx, digest)
	if err != nil {
		return err
	}
	defer p.codeCache.release(t)
	select {
	case <-p.compileSDK(t):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// compileSDK compiles the Python modules in place, once and in the background. Instances
// can use them meanwhile, or if it fails; they only start more slowly.
func (p *Pool) compileSDK(t *codeDir) (done <-chan struct{}) {
	const purpose = "sdk"
	mine, done := p.codeCache.beginPrepare(t, purpose)
	if !mine {
		return done
	}
	p.codeCache.work.Go(func() {
		defer p.codeCache.finishPrepare(t, purpose, "", false)
		if s, dir := p.warmPools["python"], filepath.Join(t.path, "python"); s != nil && isDir(dir) {
			_, err := run(p.ctx, p.cfg.Sandbox, s.rt.tools, python.Compile(s.rt.Path, dir), dir)
			if err = errors.Join(err, seal(dir)); err != nil && p.ctx.Err() == nil {
				p.log.Warn().Err(err).Msg("cannot precompile AWS's SDK for Python")
			}
		}
	})
	return done
}
