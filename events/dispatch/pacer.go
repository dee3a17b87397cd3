package dispatch

import (
	"container/list"
	"context"
	"errors"
	"math"
	"sync"
	"time"
)

// ErrSaturated means that the nodes already have enough of a function's calls, so the
// call did not start. An Invoker returns it to slow a backlog down.
var ErrSaturated = errors.New("the function has enough calls waiting")

const (
	// growEvery is how often a window that holds calls back is widened.
	growEvery = 20 * time.Millisecond
	// firstHold is how many batches of a queue a node leases before it knows how many it can run.
	firstHold = 2
	// lookAhead is the time for which a node leases ahead. It hides the round trip to the broker.
	lookAhead = 100 * time.Millisecond
	// surplusWait is how long a batch beyond those waits, before the node returns it to its queue.
	surplusWait = time.Second
	// saturatedFor is how long after ErrSaturated a node leases only what it can start soon.
	saturatedFor = time.Second
)

// pacers holds a window for each queue that has calls in progress. A backlog thus waits in its own
// queue, and not in the executors', where it would crowd out synchronous calls.
type pacers struct {
	mu      sync.Mutex
	windows map[string]*window // guarded by mu, as are their fields
}

// window limits one queue's concurrent calls. It starts without a limit, shrinks to the
// running calls at ErrSaturated, and then grows in doubling steps. It grows on a timer rather
// than when calls finish, because a call may take minutes.
type window struct {
	// users counts the calls that are running, waiting or in between, and the leased batches.
	users, running int
	// leased counts the batches that the node holds. busy counts those whose function has refused them for a while.
	leased, busy int
	saturatedAt  time.Time // zero while the window has no limit
	limit, step  int
	waiting      list.List   // of *turn
	timer        *time.Timer // set while growth is scheduled
	// begun counts the calls that have begun. It decays within lookAhead, and begunAt is its latest update.
	begun   float64
	begunAt time.Time
}

// turn is a place in line. Its channel has a capacity of 1, and receives false if the batch should go back to its queue.
type turn struct {
	granted chan bool
	since   time.Time
}

// paced makes a call when its queue's window has room, and repeats it after ErrSaturated. It
// holds the messages back after patience, or once ctx is done or the node drains.
func (d *Dispatcher) paced(ctx context.Context, queue string, patience time.Duration, call func() outcome) outcome {
	p := &d.pacers
	w := p.join(queue)
	defer p.leave(queue, w)
	giveUp := time.Now().Add(patience)
	for again := false; ; again = true {
		if place := p.enter(w, again); place != nil && !d.await(ctx, w, place, giveUp) {
			return outcome{kind: heldBack}
		}
		o := call()
		p.exit(w, &o)
		if !o.saturated || !time.Now().Before(giveUp) {
			return o
		}
	}
}

// await waits for a turn, and reports whether it came.
func (d *Dispatcher) await(ctx context.Context, w *window, place *list.Element, giveUp time.Time) bool {
	granted := place.Value.(*turn).granted
	timeout := time.NewTimer(time.Until(giveUp))
	defer timeout.Stop()
	select {
	case ok := <-granted:
		return ok
	case <-timeout.C:
	case <-ctx.Done():
	case <-d.draining.Done():
	}
	d.pacers.mu.Lock()
	defer d.pacers.mu.Unlock()
	select {
	case ok := <-granted:
		if ok {
			w.running--
			d.pacers.serveLocked(w)
		}
	default:
		w.waiting.Remove(place)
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

// countLeased counts a leased batch until done is called.
func (p *pacers) countLeased(queue string) (done func()) {
	return p.count(queue, func(w *window) *int { return &w.leased })
}

// countBusy counts a batch that waits for a busy function until done is called.
func (p *pacers) countBusy(queue string) (done func()) {
	return p.count(queue, func(w *window) *int { return &w.busy })
}

func (p *pacers) count(queue string, field func(*window) *int) (done func()) {
	w := p.join(queue)
	add := func(n int) {
		p.mu.Lock()
		defer p.mu.Unlock()
		*field(w) += n
	}
	add(1)
	return func() {
		add(-1)
		p.leave(queue, w)
	}
}

// holds returns how many batches of each queue the node should hold: those that run, and those that it can
// start soon. waiting reports that some wait, so that the numbers may rise without a new lease.
func (p *pacers) holds() (holds map[string]int32, waiting bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	holds = make(map[string]int32, len(p.windows))
	now := time.Now()
	for queue, w := range p.windows {
		if w.leased == 0 {
			continue
		}
		hold := 2*w.leased + firstHold
		if w.waiting.Len()+w.busy > 0 || now.Sub(w.saturatedAt) < saturatedFor {
			// A batch that has just been leased, or is being returned, must not raise the number.
			hold = w.running + w.ahead(now)
			waiting = true
		}
		holds[queue] = int32(hold)
	}
	return holds, waiting
}

// ahead returns how many batches may wait: one, and twice those that have begun lately, so that their number can grow.
func (w *window) ahead(now time.Time) int { return 1 + int(2*w.addBegun(now, 0)) }

func (w *window) addBegun(now time.Time, n float64) float64 {
	w.begun = max(w.begun*math.Exp(-float64(now.Sub(w.begunAt))/float64(lookAhead))+n, 0)
	w.begunAt = now
	return w.begun
}

// enter takes a turn and returns nil, or else returns a place in line. A call that was
// refused goes to the front.
func (p *pacers) enter(w *window, front bool) (place *list.Element) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if w.saturatedAt.IsZero() || w.running < w.limit {
		w.running++
		w.addBegun(now, 1)
		return nil
	}
	t := &turn{granted: make(chan bool, 1), since: now}
	if front {
		place = w.waiting.PushFront(t)
	} else {
		place = w.waiting.PushBack(t)
	}
	p.serveLocked(w)
	return place
}

// exit ends a turn.
func (p *pacers) exit(w *window, o *outcome) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	w.running--
	if o.saturated || o.kind == notStarted {
		w.addBegun(now, -1)
	}
	if o.saturated {
		w.saturatedAt = now
		w.limit = w.running
		w.step = 1
	}
	p.serveLocked(w)
}

// serveLocked gives out the turns that the window allows, and schedules its growth if calls
// are still waiting.
func (p *pacers) serveLocked(w *window) {
	for w.running < w.limit && w.waiting.Len() > 0 {
		w.waiting.Remove(w.waiting.Front()).(*turn).granted <- true
		w.running++
		w.addBegun(time.Now(), 1)
	}
	if w.waiting.Len() == 0 || w.timer != nil {
		return
	}
	w.timer = time.AfterFunc(growEvery, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		w.returnSurplusLocked(time.Now())
		step := max(min(w.step, w.waiting.Len()), 1)
		w.timer = nil
		w.limit += step
		w.step = 2 * step
		p.serveLocked(w)
	})
}

// returnSurplusLocked ends the wait of the leased batches that the node cannot start soon. A crash would
// cost each of them an attempt. An engine outside the cluster bounds its own batches.
func (w *window) returnSurplusLocked(now time.Time) {
	for w.leased > 0 && w.waiting.Len() > w.ahead(now) {
		last := w.waiting.Back()
		if now.Sub(last.Value.(*turn).since) < surplusWait {
			return
		}
		w.waiting.Remove(last).(*turn).granted <- false
	}
}
