package executor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/covey-dev/covey/plugins"
)

// Check starts one instance of a version that is about to be deployed, and stops it again.
// It returns a *StartError if the instance fails to start. If the node's memory is in use,
// Check waits its turn for about memoryWait.
func (e *Executor) Check(ctx context.Context, spec Spec, memoryWait time.Duration) error {
	var packages []string
	// Keep unpacking out of the start timeout. The start reports any error.
	if spec.Image {
		_ = e.Prepare(ctx, &spec)
		if ctx.Err() != nil {
			return fmt.Errorf("it is still unpacking the image, so deploy again in a few minutes: %w", ctx.Err())
		}
	} else if spec.Runtime != runtimeGo && e.hosts != nil {
		if dir, release, err := e.hosts.Unpack(ctx, spec.Digest, spec.Layers...); err == nil {
			defer release()
			for _, pattern := range []string{"*.dist-info", "vendor/*.dist-info"} {
				found, _ := filepath.Glob(filepath.Join(dir, pattern)) // the pattern is valid
				packages = append(packages, found...)
			}
		}
	}
	err := e.checkOnce(ctx, spec, memoryWait)
	// Large Python packages may start in time only from bytecode, which takes too long to
	// compile before every check.
	if errors.Is(err, errStillBusy) && len(packages) > 0 && e.Prepare(ctx, &spec) == nil {
		return e.checkOnce(ctx, spec, memoryWait)
	}
	return err
}

func (e *Executor) checkOnce(ctx context.Context, spec Spec, memoryWait time.Duration) error {
	spec.check, spec.Min, spec.Max, spec.Queue = e.serial.Add(1), 0, 1, 1
	spec.StopTimeout = min(spec.StopTimeout, drainGrace) // it has accepted no work, and the deploy waits
	for {
		p, err := e.pool(&spec)
		if err != nil {
			return err
		}
		call := &plugins.Call{Wait: memoryWait > 0}
		if call.Wait {
			call.Deadline = time.Now().Add(memoryWait + LongestStart(p.startTimeout(&spec)))
		}
		g, err := p.acquire(ctx, call)
		if err == nil {
			p.release(g.slot, time.Now(), 0)
		}
		p.endCheck()
		e.dropPools([]*pool{p})
		if call.Wait && errors.Is(err, context.DeadlineExceeded) {
			return e.noMemory(spec.Memory)
		} else if !errors.Is(err, errPoolGone) {
			return err
		}
	}
}

// endCheck closes the pool of a check and waits until its instance is gone.
func (p *pool) endCheck() {
	p.mu.Lock()
	p.closed = errPoolGone
	all := slices.Collect(maps.Keys(p.all))
	for _, in := range all {
		p.stopLocked(in, stopGraceful, "the start check is over")
	}
	p.mu.Unlock()
	for _, in := range all {
		<-in.dead
	}
}
