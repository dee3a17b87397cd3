package dispatch

import (
	"context"
	"sync"
)

// slots counts how much more work this node takes. Safe for concurrent use.
type slots struct {
	mu    sync.Mutex
	free  int           // guarded by mu; negative when a batch was larger than asked for
	freed chan struct{} // capacity 1: a place came free since somebody looked
}

func newPlaces(n int) *slots { return &slots{free: n, freed: make(chan struct{}, 1)} }

// wait returns how many places are free, at least one, or 0 when ctx has ended.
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

func (p *slots) take(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.free -= n
}

func (p *slots) give(n int) {
	p.take(-n)
	select {
	case p.freed <- struct{}{}:
	default:
	}
}
