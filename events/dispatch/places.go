package dispatch

import (
	"context"
	"sync"
)

// slots counts how many more messages this node can lease. It is safe for concurrent
// use.
type slots struct {
	mu    sync.Mutex
	free  int           // guarded by mu; negative if a batch was larger than requested
	freed chan struct{} // capacity 1; signals that a slot was released
}

func newSlots(n int) *slots { return &slots{free: n, freed: make(chan struct{}, 1)} }

// wait blocks until slots are free and returns their number. It returns 0 if ctx is
// done first.
func (p *slots) wait(ctx context.Context) int {
	for {
		p.mu.Lock()
		free := p.free
		p.mu.Unlock()
		if free > 0 {
			return free
		}
		select {
		case <-ctx.Done():
			return 0
		case <-p.freed:
		}
	}
}

func (p *slots) acquire(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.free -= n
}

func (p *slots) release(n int) {
	p.acquire(-n)
	select {
	case p.freed <- struct{}{}:
	default:
	}
}
