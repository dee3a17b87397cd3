package dispatch

import (
	"container/list"
	"context"
	"errors"
	"sync"
	"time"
)

// ErrSaturated means that the nodes already have enough of a function's calls waiting, so the
// call did not start. An Invoker returns it to slow a backlog down.
var ErrSaturated = errors.New("the function has enough calls waiting")

// growEvery is how often a window that holds calls back is widened.
const growEvery = 20 * time.Millisecond

// pacers holds a window for each queue that has calls in progress. A backlog thus waits
// here, and not in the executors' queues, where it would crowd out synchronous calls.
type pacers struct {
	mu      sync.Mutex
	windows map[string]*window // guarded by mu, as are their fields
}

// window limits one queue's concurrent calls. It starts without a limit, shrinks to the
// running calls at ErrSaturated, and then grows in doubling steps. It grows on a timer rather
// than when calls finish, because a call may take minutes.
type window struct {
	// users counts the calls that are running, waiting or in between.
	users, running int
	limited        bool
	limit, step    int
	waiting        list.List   // of chan struct{}; closing one gives it a turn
	timer          *time.Timer // set while growth is scheduled
}

// paced makes a call when its queue's window has room, and repeats it after ErrSaturated. It
// holds the messages back after busyTimeout, or once ctx is done or the node drains.
func (d *Dispatcher) paced(ctx context.Context, queue string, call func() outcome) outcome {
	p := &d.pacers
	w := p.join(queue)
	defer p.leave(queue, w)
	giveUp := time.Now().Add(busyTimeout)
	for again := false; ; again = true {
		if turn := p.enter(w, again); turn != nil && !d.await(ctx, w, turn, giveUp) {
			return outcome{kind: heldBack}
		}
		o := call()
		p.exit(w, o.saturated)
		if !o.saturated || !time.Now().Before(giveUp) {
			return o
		}
	}
}

// await waits for a turn, and reports whether it came.
func (d *Dispatcher) await(ctx context.Context, w *window, turn *list.Element, giveUp time.Time) bool {
	granted := turn.Value.(chan struct{})
	timeout := time.NewTimer(time.Until(giveUp))
	defer timeout.Stop()
	select {
	case <-granted:
		return true
	case <-timeout.C:
	case <-ctx.Done():
	case <-d.draining.Done():
	}
	d.pacers.mu.Lock()
	defer d.pacers.mu.Unlock()
	select {
	case <-granted:
		w.running--
		d.pacers.serveLocked(w)
	default:
		w.waiting.Remove(turn)
	}
	return false
}

func (p *pacers) join(queue string) *window {
	p.mu.Lock()
	defer p.mu.Unlock()
	w := p.windows[queue]
	if w == nil {
		w = new(window)
		p.windows[queue] = w
	}
	w.users++
	return w
}

func (p *pacers) leave(queue string, w *window) {
	p.mu.Lock()
	defer p.mu.Unlock()
	w.users--
	if w.users > 0 {
		return
	}
	delete(p.windows, queue)
	if w.timer != nil {
		w.timer.Stop()
	}
}

// enter takes a turn and returns nil, or else returns a place in line. A call that was
// refused goes to the front.
func (p *pacers) enter(w *window, front bool) (turn *list.Element) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case !w.limited || w.running < w.limit:
		w.running++
		return nil
	case front:
		turn = w.waiting.PushFront(make(chan struct{}))
	default:
		turn = w.waiting.PushBack(make(chan struct{}))
	}
	p.serveLocked(w)
	return turn
}

// exit ends a turn.
func (p *pacers) exit(w *window, saturated bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	w.running--
	if saturated {
		w.limited = true
		w.limit = w.running
		w.step = 1
	}
	p.serveLocked(w)
}

// serveLocked gives out the turns that the window allows, and schedules its growth if calls
// are still waiting.
func (p *pacers) serveLocked(w *window) {
	for w.running < w.limit && w.waiting.Len() > 0 {
		turn := w.waiting.Remove(w.waiting.Front()).(chan struct{})
		close(turn)
		w.running++
	}
	if w.waiting.Len() == 0 || w.timer != nil {
		return
	}
	w.timer = time.AfterFunc(growEvery, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		step := max(min(w.step, w.waiting.Len()), 1)
		w.timer = nil
		w.limit += step
		w.step = 2 * step
		p.serveLocked(w)
	})
}
