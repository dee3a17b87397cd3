package runtimes

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/executor/sandbox"
)

// Config configures a Pool.
type Config struct {
	// DataDir is the node's data directory; code is unpacked in DataDir/trees.
	// Required, absolute.
	DataDir string
	// Sandbox starts the processes. Required.
	Sandbox *sandbox.Sandbox
	// Code verifies and opens the archive with the given digest. Required.
	Code func(ctx context.Context, digest string) (*os.File, error)
	// Runtimes lists the available runtimes. See Detect.
	Runtimes []Runtime
	Logger   zerolog.Logger
}

// Validate returns all configuration errors, joined.
func (c *Config) Validate() error {
	var errs []error
	if !filepath.IsAbs(c.DataDir) {
		errs = append(errs, fmt.Errorf("DataDir %q is not an absolute path", c.DataDir))
	}
	if c.Sandbox == nil || c.Code == nil {
		errs = append(errs, errors.New("the fields Sandbox and Code must be set"))
	}
	for _, rt := range c.Runtimes {
		if rt.Name == "" || (rt.Program == nil) == (rt.Path == "") {
			errs = append(errs, fmt.Errorf("runtime %q needs a name and one of Program and Path", rt.Name))
		}
	}
	return errors.Join(errs...)
}

// Pool provides prewarmed processes and unpacked code. It is safe for concurrent use.
type Pool struct {
	cfg       Config
	log       zerolog.Logger
	codeCache *codeCache
	warmPools map[string]*warmPool // by runtime; immutable after New
	serial    atomic.Uint64
	work      sync.WaitGroup // processes being discarded

	ctx    context.Context // parent of preparations; cancelled when Run stops
	cancel context.CancelFunc
}

// New validates cfg and clears the code cache. Call Run to start prewarming.
func New(cfg Config) (*Pool, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("runtimes configuration: %w", err)
	}
	p := &Pool{
		cfg: cfg, log: cfg.Logger.With().Str("component", "hosts").Logger(), warmPools: map[string]*warmPool{},
	}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	for i := range cfg.Runtimes {
		rt := &cfg.Runtimes[i]
		p.warmPools[rt.Name] = &warmPool{pool: p, rt: rt, wake: make(chan struct{}, 1)}
	}
	var err error
	p.codeCache, err = newCodeCache(filepath.Join(cfg.Sandbox.CodeDir(cfg.DataDir), "trees"), cfg.Code, p.log)
	return p, err
}

// Run prewarms the wanted runtimes until ctx is done, then kills the unused processes.
// Hosts returned by Take belong to the caller.
func (p *Pool) Run(ctx context.Context) {
	var keepers sync.WaitGroup
	if p.cfg.Sandbox.CanMount() { // otherwise the code must be known when a process starts
		for _, s := range p.warmPools {
			keepers.Go(func() { s.maintain(ctx) })
		}
	}
	<-ctx.Done()
	keepers.Wait()
	p.cancel()
	p.work.Wait()
	p.codeCache.work.Wait()
}

// Want sets which runtimes to prewarm.
func (p *Pool) Want(runtimes map[string]bool) {
	for name, s := range p.warmPools {
		s.want(runtimes[name])
	}
}

// Has reports whether the runtime is available.
func (p *Pool) Has(runtime string) bool { return p.warmPools[runtime] != nil }

// Host is a runtime process that has a function's code mounted and is waiting for
// SETUP.
type Host struct {
	Process *sandbox.Process
	// Conn is the daemon's end of the data plane, and Stdout and Stderr are the read
	// ends of the output pipes. The caller must close all three.
	Conn           *net.UnixConn
	Stdout, Stderr *os.File
	// Code and Cache are paths as the process sees them; Cache may be empty.
	Code, Cache string
	// Fetched and Spawned are the times taken to get the code and the process.
	Fetched, Spawned time.Duration

	release func()
}

// Release drops the reference to the code. Call it after the process has exited.
func (h *Host) Release() { h.release() }

// maxDead limits Take's attempts when prewarmed processes turn out to be dead.
const maxDead = 3

// Take returns a prewarmed or new runtime process, with the code mounted and its memory
// limited to the given bytes. It blocks while the code is fetched, unpacked and, if the
// runtime requires it, compiled. On error it releases everything.
func (p *Pool) Take(ctx context.Context, runtime, digest, handler string, memory int64) (*Host, error) {
	s := p.warmPools[runtime]
	if s == nil {
		return nil, fmt.Errorf("%w: %q", ErrRuntime, runtime)
	}
	begun := time.Now()
	t, err := p.codeCache.acquire(ctx, digest)
	if err != nil {
		return nil, err
	}
	if s.rt.Compiles {
		if err := p.ensurePrepared(ctx, s.rt, t, handler); err != nil {
			p.codeCache.release(t)
			return nil, err
		}
	}
	fetched := time.Since(begun)
	var b *prewarmed
	for range maxDead {
		if b, err = p.processFor(ctx, s, t); err != nil {
			break
		}
		if err = p.setup(b, t, runtime, memory); err == nil {
			break
		}
		b.discard()
		if !errors.Is(err, os.ErrProcessDone) {
			break
		}
	}
	if err != nil {
		p.codeCache.release(t)
		return nil, err
	}
	h := &Host{
		Process: b.process, Conn: b.conn, Stdout: b.stdout, Stderr: b.stderr, Code: t.path,
		Fetched: fetched, Spawned: time.Since(begun) - fetched, release: func() { p.codeCache.release(t) },
	}
	if p.cfg.Sandbox.CanMount() {
		h.Code = sandbox.TaskDir
		if p.codeCache.cache(t, runtime) != "" {
			h.Cache = sandbox.CacheDir
		}
	}
	return h, nil
}

// processFor returns a prewarmed process if possible. If the sandbox cannot mount into
// a running process, it starts one with access to t.
func (p *Pool) processFor(ctx context.Context, s *warmPool, t *codeDir) (*prewarmed, error) {
	if !p.cfg.Sandbox.CanMount() {
		return p.start(ctx, s.rt, t.path)
	}
	if b := s.take(); b != nil {
		return b, nil
	}
	return p.start(ctx, s.rt)
}

// setup applies the function's memory limit and mounts.
func (p *Pool) setup(b *prewarmed, t *codeDir, runtime string, memory int64) error {
	if err := b.process.Limit(memory); err != nil {
		return err
	}
	if !p.cfg.Sandbox.CanMount() {
		return nil
	}
	mounts := []sandbox.Mount{{Source: t.path, Target: sandbox.TaskDir}}
	// AWS Lambda mounts layers at /opt.
	if opt := filepath.Join(t.path, "opt"); isDir(opt) {
		mounts = append(mounts, sandbox.Mount{Source: opt, Target: sandbox.OptDir})
	}
	if cache := p.codeCache.cache(t, runtime); cache != "" {
		mounts = append(mounts, sandbox.Mount{Source: cache, Target: sandbox.CacheDir})
	}
	return b.process.Mount(mounts...)
}

// isDir reports whether path is a directory, without following symlinks.
func isDir(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.IsDir()
}
