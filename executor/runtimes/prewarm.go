package runtimes

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/internal/initproc"
	"github.com/covey-dev/covey/internal/wake"
	"github.com/covey-dev/covey/plugins"
)

const (
	// warmPoolSize is the number of prewarmed processes per runtime in use. An idle
	// Python process takes about 8 MiB. Larger bursts start processes on demand.
	warmPoolSize = 2
	// maxSizes is for how many memory limits a runtime with a HeapFlag is prewarmed. usualMemory,
	// the heap of a function without a limit, is one of them until others have displaced it.
	maxSizes, usualMemory = 4, 2 << 30
	// refillAfter delays the refill after a process is taken, so that it does not
	// compete with the cold start.
	refillAfter = 25 * time.Millisecond
	// prewarmBackoff is the delay after a failed start.
	prewarmBackoff = 5 * time.Second
)

// prewarmed is a runtime process that has no function yet.
type prewarmed struct {
	process        *sandbox.Process
	memory         int64 // the limit that it was started for, or 0
	conn           *net.UnixConn
	stdout, stderr *os.File // read ends
}

// start starts a runtime process with the image, mounts and limits of spec, which may all be empty.
// heap is the memory that it plans with, or 0.
func (p *Pool) start(ctx context.Context, rt *Runtime, spec sandbox.Spec, heap int64) (*prewarmed, error) {
	spec.Instance = fmt.Sprintf("prewarmed-%s-%d", rt.Name, p.serial.Add(1))
	return startRuntime(ctx, p.cfg.Sandbox, rt, spec, heap)
}

func startRuntime(ctx context.Context, box *sandbox.Sandbox, rt *Runtime, spec sandbox.Spec, heap int64) (_ *prewarmed, err error) {
	b := &prewarmed{memory: heap}
	var theirs [7]*os.File
	defer func() {
		for _, f := range theirs {
			_ = f.Close() // it may be nil; the process has its own copies
		}
		if err != nil {
			b.discard()
		}
	}()
	if b.conn, theirs[0], err = plugins.Pair(); err != nil {
		return nil, fmt.Errorf("open data plane: %w", err)
	}
	if b.stdout, theirs[1], err = os.Pipe(); err != nil {
		return nil, fmt.Errorf("create stdout pipe: %w", err)
	}
	if b.stderr, theirs[2], err = os.Pipe(); err != nil {
		return nil, fmt.Errorf("create stderr pipe: %w", err)
	}
	spec.Code = rt.Program
	spec.Path = rt.Path
	spec.Args = rt.Args
	spec.Env = plugins.Environment()
	spec.DirEnv = plugins.SocketDirKey
	spec.Files = []*os.File{theirs[0]}
	spec.Stdout = theirs[1]
	spec.Stderr = theirs[2]
	spec.ReadProc = rt.Native
	spec.AwaitsImage = rt.inImage && spec.Image == nil
	if rt.HeapFlag != nil && heap > 0 {
		spec.Args = slices.Insert(slices.Clone(rt.Args), 1, rt.HeapFlag(heap))
	}
	if rt.inImage && rt.webServer {
		for i, end := range []**os.File{&spec.Init, &spec.Spawner} {
			ends, err := initproc.SocketPair()
			if err != nil {
				return nil, fmt.Errorf("connect the runtime to process 1: %w", err)
			}
			copy(theirs[3+2*i:], ends[:])
			spec.Files = append(spec.Files, ends[0])
			*end = ends[1]
		}
		spec.Env = append(spec.Env, initproc.Variable+"=1")
	}
	if !rt.inImage {
		for _, m := range spec.Mounts {
			if !box.CanMount() { // the process is then told the source's path
				spec.ReadPaths = append(spec.ReadPaths, m.Source)
			}
		}
		if rt.Files != "" {
			spec.ReadPaths = append(spec.ReadPaths, rt.Files)
		}
		rt.tools.apply(&spec)
	}
	b.process, err = box.Start(ctx, spec)
	if err != nil {
		return nil, fmt.Errorf("start runtime %s: %w", rt.Name, err)
	}
	return b, nil
}

// DefaultEnvironment returns the variables that a function has unless it sets them itself.
func DefaultEnvironment() map[string]string { return toolchain{}.environment() }

// discard kills the process and closes its descriptors.
func (p *prewarmed) discard() {
	if p.process != nil {
		p.process.Kill()
	}
	if p.conn != nil {
		_ = p.conn.Close()
	}
	_ = p.stdout.Close() // either may be nil
	_ = p.stderr.Close()
}

func (p *prewarmed) dead() bool {
	select {
	case <-p.process.Done():
		return true
	default:
		return false
	}
}

// warmPool holds the prewarmed processes of one runtime.
type warmPool struct {
	pool *Pool
	rt   *Runtime
	wake chan struct{} // capacity 1; signals a change to the fields below

	mu     sync.Mutex
	wanted bool
	ready  []*prewarmed
	sizes  []int64   // the memory limits to prewarm for, latest first; only 0 without a HeapFlag
	taken  time.Time // time of the last take
	failed bool      // the last start failed and was logged
}

// want enables or disables prewarming.
func (p *warmPool) want(wanted bool) {
	p.mu.Lock()
	changed := p.wanted != wanted
	p.wanted = wanted
	p.mu.Unlock()
	if changed {
		p.notify()
	}
}

func (p *warmPool) notify() { wake.Up(p.wake) }

// take returns a prewarmed process that suits a memory limit, or nil.
func (p *warmPool) take(memory int64) *prewarmed {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.taken = time.Now()
	defer p.notify()
	if p.rt.HeapFlag == nil {
		memory = 0
	}
	p.sizes = slices.Insert(slices.DeleteFunc(p.sizes, func(size int64) bool { return size == memory }), 0, memory)
	p.sizes = p.sizes[:min(len(p.sizes), maxSizes)]
	var found *prewarmed
	p.ready = slices.DeleteFunc(p.ready, func(b *prewarmed) bool {
		if b.dead() || !slices.Contains(p.sizes, b.memory) {
			p.pool.work.Go(b.discard)
			return true
		}
		if found == nil && b.memory == memory { // the oldest is the most likely to be ready
			found = b
		}
		return b == found
	})
	return found
}

// missingLocked returns the memory limit of the next process to start. The pool is full with one
// for each of its sizes, and warmPoolSize for the latest.
func (p *warmPool) missingLocked() (memory int64, missing bool) {
	have := map[int64]int{}
	for _, b := range p.ready {
		have[b.memory]++
	}
	for _, size := range p.sizes {
		if have[size] == 0 {
			return size, true
		}
	}
	return p.sizes[0], have[p.sizes[0]] < warmPoolSize
}

// maintain keeps the pool full while prewarming is enabled and empty otherwise, until
// ctx is done.
func (p *warmPool) maintain(ctx context.Context) {
	defer p.clear()
	for {
		wait, idle := p.next()
		if wait == 0 && !idle {
			wait = p.add(ctx)
		}
		var later <-chan time.Time
		if wait > 0 {
			later = time.After(wait)
		} else if !idle {
			continue
		}
		select {
		case <-ctx.Done():
			return
		case <-later:
		case <-p.wake:
		}
	}
}

// next returns the delay before starting another process, or idle if none is needed.
func (p *warmPool) next() (wait time.Duration, idle bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.wanted {
		for _, b := range p.ready {
			p.pool.work.Go(b.discard)
		}
		p.ready = nil
		return 0, true
	}
	if _, missing := p.missingLocked(); !missing {
		return 0, true
	}
	if len(p.ready) == 0 {
		return 0, false
	}
	return max(0, refillAfter-time.Since(p.taken)), false
}

// add starts a process and returns the delay before the next.
func (p *warmPool) add(ctx context.Context) time.Duration {
	p.mu.Lock()
	memory, _ := p.missingLocked()
	p.mu.Unlock()
	b, err := p.pool.start(ctx, p.rt, sandbox.Spec{Memory: memory}, memory)
	if err == nil {
		b.process.DivideWeight(backgroundDivisor)
		if p.pool.writable(p.rt.Name) {
			b.process.PrepareWritable()
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil {
		if !p.failed && !errors.Is(err, context.Canceled) {
			p.pool.log.Warn().Str("runtime", p.rt.Name).Err(err).Msg("cannot prewarm runtime")
		}
		p.failed = true
		return prewarmBackoff
	}
	p.failed = false
	p.ready = append(p.ready, b)
	return 0
}

// clear kills all prewarmed processes.
func (p *warmPool) clear() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, b := range p.ready {
		b.discard()
	}
	p.ready = nil
}
