package raftgroup

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/wake"
)

// leadership turns Raft's leader notifications into contexts. Raft blocks until a
// notification is received, so a dedicated goroutine drains them.
type leadership struct {
	notify chan bool // written by Raft's main loop
	done   chan struct{}
	wg     sync.WaitGroup

	mu     sync.Mutex
	works  []func(context.Context)
	epoch  uint64 // number of times this node became leader
	leads  bool
	lost   chan struct{} // closed when the current leadership ends
	signal chan struct{} // capacity 1: something changed
}

// newLeadership starts draining immediately, because Raft may notify before Run.
func newLeadership() *leadership {
	l := &leadership{
		notify: make(chan bool, 16), // buffered so that a burst does not block Raft
		done:   make(chan struct{}),
		signal: make(chan struct{}, 1),
	}
	l.wg.Go(l.drain)
	return l
}

// close stops draining. Shut Raft down first, or it could block.
func (l *leadership) close() {
	close(l.done)
	l.wg.Wait()
}

// drain receives notifications until close is called.
func (l *leadership) drain() {
	for {
		select {
		case leads := <-l.notify:
			l.set(leads)
		case <-l.done:
			return
		}
	}
}

// set records a notification. It blocks only briefly.
func (l *leadership) set(leads bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.leads {
		// Two "leader" notifications in a row mean that leadership was lost in between.
		close(l.lost)
	}
	l.leads = leads
	if leads {
		l.epoch++
		l.lost = make(chan struct{})
	}
	wake.Up(l.signal)
}

// current returns the current epoch, a channel that is closed when it ends, and whether
// this node is the leader.
func (l *leadership) current() (epoch uint64, lost <-chan struct{}, leads bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.epoch, l.lost, l.leads
}

// add registers work for future terms as leader.
func (l *leadership) add(work func(context.Context)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.works = append(l.works, work)
}

// all returns a copy, so that work may be registered while other work runs.
func (l *leadership) all() []func(context.Context) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.works)
}

// run starts the registered work each time this node becomes leader, after the previous
// run has returned. It calls ready first and skips the work if that fails.
func (l *leadership) run(ctx context.Context, ready func(context.Context) error) error {
	var seen uint64
	for {
		epoch, lost, leads := l.current()
		if leads && epoch != seen {
			seen = epoch
			l.lead(ctx, lost, ready)
			continue
		}
		select {
		case <-l.signal:
		case <-ctx.Done():
			return nil
		}
	}
}

// lead runs the registered work until leadership is lost, and waits for it to return.
func (l *leadership) lead(ctx context.Context, lost <-chan struct{}, ready func(context.Context) error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var works sync.WaitGroup
	works.Go(func() {
		select {
		case <-lost:
			cancel()
		case <-ctx.Done():
		}
	})
	if ready(ctx) == nil {
		for _, work := range l.all() {
			works.Go(func() { work(ctx) })
		}
	}
	works.Wait()
}

// LeaderWork registers work to run each time this node becomes leader, once its state
// has caught up. The context is canceled when leadership is lost, and the next run
// waits for this one to return. Work that returns early is not restarted in the same
// term. Call LeaderWork before Run.
func (g *Group) LeaderWork(work func(context.Context)) { g.leading.add(work) }

// Term returns the latest Raft term that this node has seen. Each term has at most one
// leader.
func (g *Group) Term() uint64 { return g.raft.CurrentTerm() }

// catchUp waits until a new leader's state is current.
func (g *Group) catchUp(ctx context.Context) error {
	g.metrics.leaderships.Inc()
	for {
		_, err := g.ReadIndex(ctx)
		if err == nil || ctx.Err() != nil {
			return errors.Join(err, ctx.Err())
		}
		// Retry transient failures. If leadership was lost, ctx is canceled.
		if !backoff.Sleep(ctx, g.cfg.Timings.Heartbeat/10) {
			return ctx.Err()
		}
	}
}
