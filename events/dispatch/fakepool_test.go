package dispatch

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/internal/prefetch"
	"github.com/covey-dev/covey/plugins"
)

// fakePool has a fixed number of places, which it grants in order.
type fakePool struct {
	mu          sync.Mutex
	size, taken int
	line        []*fakePlace
	turnover    prefetch.Turnover
	// remote means that the calls are forwarded to the pool, so that they get no place beforehand.
	remote bool
}

type fakePlace struct {
	pool     *fakePool
	ready    chan struct{}
	began    time.Time
	released bool
}

func (b *fixture) Offer(*plugins.Call) (prefetch.Offer, bool) {
	p := &b.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.turnover.Offer(time.Now(), max(p.size-p.taken, 0), len(p.line)), !p.remote
}

func (b *fixture) Reserve(req *plugins.Call) Place {
	if _, needsPlace := b.Offer(req); !needsPlace {
		return nil
	}
	return b.pool.reserve()
}

func (p *fakePool) reserve() *fakePlace {
	place := &fakePlace{pool: p, ready: make(chan struct{})}
	p.change(func() { p.line = append(p.line, place) })
	return place
}

func (p *fakePool) resize(size int) { p.change(func() { p.size = size }) }

func (p *fakePool) change(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
	for len(p.line) > 0 && p.taken < p.size {
		p.line[0].began = time.Now()
		close(p.line[0].ready)
		p.line = p.line[1:]
		p.taken++
	}
}

func (f *fakePlace) Ready() <-chan struct{} { return f.ready }

func (f *fakePlace) Release() {
	p := f.pool
	p.change(func() {
		if !f.released && isReady(f) {
			p.taken--
			p.turnover.End(time.Now(), time.Since(f.began))
		}
		f.released = true
		p.line = slices.DeleteFunc(p.line, func(other *fakePlace) bool { return other == f })
	})
}

// limited gives f so many places, and calls that take took. It returns the running calls.
func (b *fixture) limited(places int, took time.Duration) *atomic.Int32 {
	return b.limitedBy(places, func() time.Duration { return took })
}

func (b *fixture) limitedBy(places int, took func() time.Duration) *atomic.Int32 {
	b.pool.resize(places)
	running := new(atomic.Int32)
	b.invoke = func(ctx context.Context, _ *plugins.Call) (*plugins.Result, error) {
		running.Add(1)
		defer running.Add(-1)
		select {
		case <-time.After(took()):
		case <-ctx.Done():
		}
		return &plugins.Result{}, nil
	}
	return running
}
