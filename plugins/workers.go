package plugins

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/covey-dev/covey/plugins/frame"
)

const (
	// WorkerGrace is how long a worker has to finish a cancelled call, or to exit.
	WorkerGrace = time.Second
	// workerIdleTTL is how long an instance keeps idle workers besides its last.
	workerIdleTTL = 15 * time.Second
	// workerStartTimeout bounds the start of a worker, which loads the function.
	workerStartTimeout = 5 * time.Minute
	// maxStartingWorkers lets calls reuse the first new workers before more are started.
	maxStartingWorkers = 4
)

// workerPool runs the calls of an instance in its worker processes, one at a time in each. Every
// worker has a Conn of its own, so killing one cannot damage the frames of another. See "Workers"
// in frame/DESIGN.md.
type workerPool struct {
	main  *Conn
	setup Setup
	limit int          // of ready and starting workers together
	most  atomic.Int32 // most workers that were ready at once
	wg    sync.WaitGroup
	// passing keeps the sockets in the order of their numbers. It is acquired before mu.
	passing sync.Mutex

	mu       sync.Mutex
	all      map[uint64]*Worker // guarded by mu; by number
	last     uint64             // guarded by mu; the latest number
	idle     []*Worker          // guarded by mu; most recently used last
	waiting  []chan workerGrant // guarded by mu; oldest first
	starting int                // guarded by mu
	ready    int                // guarded by mu
	trimming *time.Timer        // guarded by mu; nil unless it is running
	closed   bool               // guarded by mu; no more workers start
}

// Worker is a process of an instance that runs one call at a time.
type Worker struct {
	conn      *Conn
	idleSince time.Time     // guarded by workerPool.mu
	exited    chan struct{} // closed by EXIT, after exit is set
	exit      frame.WorkerExit
}

type workerGrant struct {
	worker *Worker
	err    error
}

func newWorkerPool(main *Conn, setup *Setup, limit int) *workerPool {
	p := &workerPool{main: main, setup: *setup, limit: limit, all: map[uint64]*Worker{}}
	p.setup.Concurrency = 1
	p.setup.Env = nil // a worker inherits its environment
	return p
}

// awaitFirst waits until the instance has had a worker.
func (p *workerPool) awaitFirst(ctx context.Context) error {
	if p.most.Load() > 0 {
		return nil
	}
	w, err := p.get(ctx, time.Time{})
	if failed, ok := errors.AsType[*NoWorkerError](err); ok {
		return failed.Cause
	} else if err == nil {
		p.put(w)
	}
	return err
}

// NoWorkerError means that a call has not started, because its instance could not start a worker.
// It matches ErrNotStarted.
type NoWorkerError struct {
	// Running is the number of workers that the instance has.
	Running int
	// Cause is why another did not start.
	Cause error
}

// Error implements error.
func (e *NoWorkerError) Error() string { return "cannot start another worker: " + e.Cause.Error() }

// Unwrap returns ErrNotStarted. Cause does not describe the instance, which is still alive.
func (e *NoWorkerError) Unwrap() error { return ErrNotStarted }

// Claim waits for a worker, until deadline unless that is zero. The caller must then pass it to
// Invoke as Call.Worker. The wait is thus no part of the call's time. Claim requires Workers to be
// positive, and all its errors match ErrNotStarted.
func (c *Conn) Claim(ctx context.Context, deadline time.Time) (*Worker, error) {
	return c.workers.Load().get(ctx, deadline)
}

// invoke implements Conn.Invoke.
func (p *workerPool) invoke(ctx context.Context, call *Call) (*Result, error) {
	const attempts = 3 // an idle worker may have died unnoticed
	for attempt := 1; ; attempt++ {
		w := call.Worker
		call.Worker = nil
		if w == nil {
			var err error
			if w, err = p.get(ctx, call.Deadline); err != nil {
				return nil, err
			}
		}
		if !call.Deadline.IsZero() {
			call.Remaining = max(min(call.Remaining, time.Until(call.Deadline)), time.Microsecond)
		}
		result, err := w.conn.Invoke(ctx, call)
		if err == nil && result.Stream != nil {
			result.Stream = newWorkerStream(p, w, result.Stream.(*replyStream), call)
			return result, nil
		}
		if canceled, ok := errors.AsType[*CanceledError](err); ok {
			return nil, frame.Canceled(canceled.Cause, p.settle(w, canceled.Settled(), call.Deadline, call.RunToEnd))
		}
		if _, died := errors.AsType[*ExitError](err); !died {
			p.put(w)
			return result, err
		}
		if !errors.Is(err, ErrNotStarted) || attempt == attempts {
			return nil, p.explainExit(w, err)
		}
	}
}

// explainExit returns the error for a call whose worker has disconnected.
func (p *workerPool) explainExit(w *Worker, err error) error {
	w.kill() // in case it has only closed its socket
	if !p.awaitExit(w) {
		return err // the whole instance is gone
	}
	exit := &WorkerExitError{Code: int(w.exit.Code), Signal: syscall.Signal(w.exit.Signal)}
	if errors.Is(err, ErrNotStarted) {
		return fmt.Errorf("%w: %w", exit, ErrNotStarted)
	}
	return exit
}

// awaitExit reports whether a killed worker has exited while its instance lives. It disconnects
// an instance that fails to report that, so that its owner kills it.
func (p *workerPool) awaitExit(w *Worker) bool {
	select {
	case <-w.exited:
		return true
	case <-p.main.Done():
	case <-time.After(10 * WorkerGrace):
		_ = p.main.session.Close()
	}
	return false
}

// graceOf returns how long the worker of a call that is abandoned now may keep running it.
func graceOf(deadline time.Time, runToEnd bool) time.Duration {
	switch {
	case deadline.IsZero():
		return WorkerGrace
	case runToEnd:
		return time.Until(deadline)
	}
	return min(WorkerGrace, time.Until(deadline))
}

// settle disposes of the worker of an abandoned call, and returns a channel that is closed once the
// call has stopped. The worker is kept if settled is closed within the grace. Without a grace, settle
// waits until the worker is dead. A call that has timed out gets WorkerGrace to clean up first.
func (p *workerPool) settle(w *Worker, settled <-chan struct{}, deadline time.Time, runToEnd bool) <-chan struct{} {
	grace := graceOf(deadline, runToEnd)
	stopped := make(chan struct{})
	wait := func() {
		defer close(stopped)
		select {
		case <-settled:
			if grace > 0 && !isClosed(w.conn.Done()) {
				p.put(w)
				return
			}
		case <-time.After(grace):
		}
		if timedOut := !deadline.IsZero() && !time.Now().Before(deadline); timedOut {
			select {
			case <-settled:
			case <-time.After(WorkerGrace):
			}
		}
		w.kill()
		p.awaitExit(w)
	}
	p.mu.Lock()
	background := grace > 0 && !p.closed
	if background {
		p.wg.Go(wait)
	}
	p.mu.Unlock()
	if !background {
		wait()
	}
	return stopped
}

// kill makes the instance kill the worker. It does not wait.
func (w *Worker) kill() { _ = w.conn.session.Close() }

// dismiss asks an idle worker to exit, and waits until it has disconnected. It kills the worker after WorkerGrace.
func (w *Worker) dismiss() {
	defer time.AfterFunc(WorkerGrace, w.kill).Stop()
	_ = w.conn.Drain() // fails if the worker is gone already
	<-w.conn.Done()
}

// get returns the first worker that is idle, whether an old or a new one.
func (p *workerPool) get(ctx context.Context, deadline time.Time) (*Worker, error) {
	p.mu.Lock()
	if n := len(p.idle); n > 0 {
		w := p.idle[n-1]
		p.idle = p.idle[:n-1]
		p.mu.Unlock()
		return w, nil
	}
	granted := make(chan workerGrant, 1)
	p.waiting = append(p.waiting, granted)
	p.growLocked()
	p.mu.Unlock()
	if !deadline.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline)
		defer cancel()
	}
	var err error
	select {
	case g := <-granted:
		return g.worker, g.err
	case <-p.main.Done():
		err = &ExitError{Cause: ErrNotStarted}
	case <-ctx.Done():
		err = fmt.Errorf("wait for a worker: %w: %w", context.Cause(ctx), ErrNotStarted)
	}
	p.mu.Lock()
	p.waiting = slices.DeleteFunc(p.waiting, func(c chan workerGrant) bool { return c == granted })
	p.mu.Unlock()
	if len(granted) > 0 {
		if g := <-granted; g.worker != nil {
			p.put(g.worker)
		}
	}
	return nil, err
}

// behind reports whether more calls wait for a worker than the starting ones will take.
func (p *workerPool) behind() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.waiting) > p.starting
}

// put gives a worker to the oldest waiting call, or keeps it for the next. A worker that has asked to be replaced is stopped instead.
func (p *workerPool) put(w *Worker) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case isClosed(w.conn.Done()):
	case w.conn.retiring.Load():
		if !p.closed { // or else it is being stopped already
			p.wg.Go(w.dismiss)
		}
	case len(p.waiting) > 0:
		p.waiting[0] <- workerGrant{worker: w}
		p.waiting = p.waiting[1:]
	default:
		w.idleSince = time.Now()
		p.idle = append(p.idle, w)
		if p.ready > 1 && p.trimming == nil {
			p.trimming = time.AfterFunc(workerIdleTTL, p.trim)
		}
	}
	p.growLocked()
}

// trim stops the workers that have been idle for too long, which returns their memory.
func (p *workerPool) trim() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.trimming = nil
	for left := p.ready; left > 1 && len(p.idle) > 0 && !p.closed; left-- {
		w := p.idle[0]
		if wait := workerIdleTTL - time.Since(w.idleSince); wait > 0 {
			p.trimming = time.AfterFunc(wait, p.trim)
			return
		}
		p.idle = p.idle[1:]
		p.wg.Go(w.dismiss)
	}
}

// growLocked starts workers for the waiting calls.
func (p *workerPool) growLocked() {
	if p.closed && p.ready+p.starting == 0 {
		p.refuseLocked(&RefusedError{Code: frame.RefusedDraining, Message: "not accepting new calls"})
	}
	for !p.closed && p.starting < min(len(p.waiting), maxStartingWorkers, p.limit-p.ready) {
		p.starting++
		p.wg.Go(p.run)
	}
}

func (p *workerPool) refuseLocked(err error) {
	for _, granted := range p.waiting {
		granted <- workerGrant{err: err}
	}
	p.waiting = nil
}

// run owns one worker from its start to its exit.
func (p *workerPool) run() {
	w, number, err := p.start()
	p.mu.Lock()
	p.starting--
	if err == nil {
		p.ready++
		p.most.Store(max(p.most.Load(), int32(p.ready)))
	} else {
		p.refuseLocked(&NoWorkerError{Running: p.ready, Cause: err})
	}
	p.mu.Unlock()
	if w == nil {
		return
	}
	if err == nil {
		p.put(w)
		select {
		case <-w.conn.Done():
		case <-p.main.Done():
		}
		p.mu.Lock()
		p.ready--
		p.idle = slices.DeleteFunc(p.idle, func(other *Worker) bool { return other == w })
		if !isClosed(p.main.Done()) {
			p.growLocked()
		}
		p.mu.Unlock()
	}
	w.kill()
	p.awaitExit(w)
	w.conn.wg.Wait()
	p.mu.Lock()
	delete(p.all, number)
	p.mu.Unlock()
}

// start asks the instance for a worker and waits until it is ready. The worker is not nil if the
// instance got the request.
func (p *workerPool) start() (w *Worker, number uint64, _ error) {
	if admit := p.main.cfg.AdmitWorker; admit != nil && p.most.Load() > 0 {
		if err := admit(); err != nil {
			return nil, 0, err
		}
	}
	ours, theirs, err := Pair()
	if err != nil {
		return nil, 0, fmt.Errorf("start worker: %w: %w", err, ErrNotStarted)
	}
	w = &Worker{conn: NewConn(ours, p.main.cfg), exited: make(chan struct{})}
	_ = w.conn.Setup(&p.setup) // Ready reports a broken connection
	p.passing.Lock()
	p.mu.Lock()
	p.last++
	number = p.last
	p.all[p.last] = w
	p.mu.Unlock()
	err = p.main.session.SendBulkConn(theirs)
	p.passing.Unlock()
	if err != nil {
		return w, number, &ExitError{Cause: fmt.Errorf("%w: %w", ErrNotStarted, withoutClosed(err))}
	}
	ctx, cancel := context.WithTimeout(context.Background(), workerStartTimeout)
	defer cancel()
	switch _, err = w.conn.Ready(ctx); {
	case ctx.Err() != nil:
		err = fmt.Errorf("start worker: %w: %w", err, ErrNotStarted)
	case errors.As(err, new(*ExitError)):
		err = p.explainExit(w, err)
	}
	return w, number, err
}

// exited records an EXIT frame.
func (p *workerPool) exited(exit frame.WorkerExit) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if w := p.all[exit.Worker]; w != nil && !isClosed(w.exited) {
		w.exit = exit
		close(w.exited)
	}
}

// stop prevents new workers and returns the existing ones.
func (p *workerPool) stop() []*Worker {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	if p.trimming != nil {
		p.trimming.Stop()
	}
	return slices.Collect(maps.Values(p.all))
}

// drain asks each worker to exit after its call.
func (p *workerPool) drain() {
	for _, w := range p.stop() {
		_ = w.conn.Drain() // fails if the worker is gone already
	}
}

// close disconnects the workers and waits for the pool's goroutines. The main connection must be closed.
func (p *workerPool) close() {
	for _, w := range p.stop() {
		w.kill()
	}
	p.wg.Wait()
}

// workerStream holds a worker until its streamed response ends.
type workerStream struct {
	inner    *replyStream
	pool     *workerPool
	worker   *Worker // nil once it is released
	deadline time.Time
	runToEnd bool
	timer    *time.Timer // kills the worker at the deadline; may be nil
	stopped  <-chan struct{}
}

func newWorkerStream(p *workerPool, w *Worker, inner *replyStream, call *Call) *workerStream {
	s := &workerStream{inner: inner, pool: p, worker: w, deadline: call.Deadline, runToEnd: call.RunToEnd}
	if !s.deadline.IsZero() {
		s.timer = time.AfterFunc(time.Until(s.deadline), w.kill)
	}
	return s
}

// release returns the worker, or nil if it was released before.
func (s *workerStream) release() (w *Worker) {
	w, s.worker = s.worker, nil
	if s.timer != nil {
		s.timer.Stop()
	}
	return w
}

// Read implements [io.Reader].
func (s *workerStream) Read(b []byte) (int, error) {
	n, err := s.inner.Read(b)
	switch {
	case err == nil, s.worker == nil:
	case errors.Is(err, io.EOF), errors.As(err, new(*FunctionError)):
		s.pool.put(s.release())
	case errors.As(err, new(*ExitError)):
		w := s.release()
		s.stopped = w.exited
		err = s.pool.explainExit(w, err)
	}
	return n, err
}

// Close abandons the rest of the stream.
func (s *workerStream) Close() error {
	err := s.inner.Close()
	if w := s.release(); w != nil {
		if settled := s.inner.Settled(); settled == nil { // the worker had sent everything
			s.pool.put(w)
		} else {
			s.stopped = s.pool.settle(w, settled, s.deadline, s.runToEnd)
		}
	}
	return err
}

// Settled returns a channel that is closed once an abandoned stream's call has stopped.
func (s *workerStream) Settled() <-chan struct{} {
	if s.stopped == nil {
		return s.inner.Settled()
	}
	return s.stopped
}
