package dispatch

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// ErrSaturated means that the nodes already have enough of a function's calls, so the
// call did not start. An Invoker returns it to slow a backlog down.
var ErrSaturated = errors.New("the function has enough calls waiting")

// SaturatedError is an ErrSaturated that lets a node find room without holding a message to try.
type SaturatedError struct {
	// Room returns how many further calls of the function this node would begin now. It must be fast,
	// and safe for concurrent use.
	Room func() int
}

// Error returns the text of ErrSaturated.
func (e *SaturatedError) Error() string { return ErrSaturated.Error() }

// Unwrap returns ErrSaturated.
func (e *SaturatedError) Unwrap() error { return ErrSaturated }

const (
	// growEvery is how often a window that holds calls back is widened.
	growEvery = 20 * time.Millisecond
	// firstHold is how many batches of a queue a node leases before it knows how many it can run.
	firstHold = 2
	// lookAhead is the time for which a node leases ahead, to hide a commit and a round trip to the broker.
	// Those take about 5 ms, so longer calls lose under 3 % without it.
	lookAhead = 200 * time.Millisecond
	// askEvery is how often a node that has had to refuse a call tells the broker how many it wants.
	askEvery = 50 * time.Millisecond
	// saturatedFor is how long a refusal limits a node that has no calls, or cannot ask for room.
	saturatedFor = time.Second
)

// pacers holds a window for each queue that has calls in progress, or has just had one refused. A backlog thus
// waits in its own queue. On a node it would be bound there before its cost is known.
type pacers struct {
	mu      sync.Mutex
	windows map[string]*window // guarded by mu, as are their fields
}

// window limits one queue's concurrent calls. It starts without a limit, and shrinks to the running calls at a
// refusal. It then grows with the node's room, and in doubling steps while calls wait in line. It does
// not wait for calls to finish, because one may take minutes.
type window struct {
	// users counts the calls that are running, waiting or in between, and the leased batches.
	users, running int
	// leased counts the batches that the node holds. busy counts those whose function has refused them for a while.
	leased, busy int
	saturatedAt  time.Time  // zero while the window has no limit
	room         func() int // from the latest refusal or fetch; may be nil
	limit, step  int
	waiting      list.List   // of *turn
	timer        *time.Timer // set while growth is scheduled
	// finished counts the calls before the latest that has finished, at finishedAt. It decays within lookAhead.
	finished   float64
	finishedAt time.Time
	group      *group // nil unless finished calls wait for others
	overlap
}

// stay says how long a batch may stay on a node that cannot begin it.
type stay int

const (
	// stayUntilTurn is for a batch that has begun, or that an engine outside the cluster holds.
	stayUntilTurn stay = iota
	// stayIfSoon holds it only while it should begin within lookAhead.
	stayIfSoon
	// stayUntilWanted is for a batch whose payloads have been fetched, or were slow to arrive. It goes back only if another node has room.
	stayUntilWanted
	// stayNever is for a batch that would fail for good if its node crashed.
	stayNever
)

// turn is a place in line. Its channel has a capacity of 1, and receives false if the batch should go back to its queue.
type turn struct {
	granted chan bool
	claim
}

// claim describes a batch that wants a turn.
type claim struct {
	stay stay
	// With stayUntilWanted, the node offers lease to others from offerAt on.
	lease   *eventspb.Lease
	offerAt time.Time
}

// paced makes a call when its queue's window has room, and repeats it after ErrSaturated. It holds the messages back if
// they may not stay, after busyTimeout, or once ctx is done or the node drains. The call may leave its turn before it returns.
func (d *Dispatcher) paced(ctx context.Context, queue string, c claim, call func(leaveTurn func()) outcome) outcome {
	p := &d.pacers
	w := p.join(queue)
	defer p.leave(queue, w)
	patience := busyTimeout
	if c.stay == stayUntilWanted {
		patience = math.MaxInt64
	}
	giveUp := time.Now().Add(patience)
	for again := false; ; again = true {
		if place := p.enter(w, c, again); place != nil && !d.await(ctx, w, place, giveUp) {
			return outcome{kind: heldBack}
		}
		var o outcome
		left := false
		leave := func() {
			if !left {
				left = true
				p.exit(w, c.stay, &o)
			}
		}
		o = call(leave)
		leave()
		if o.saturated == nil || c.stay == stayNever || !time.Now().Before(giveUp) {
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
	p.forgetLocked(queue, w)
}

// forgetLocked drops an unused window, unless its refusal still applies. The node would lease the same messages again at once.
func (p *pacers) forgetLocked(queue string, w *window) {
	if w.users > 0 || time.Since(w.saturatedAt) < saturatedFor {
		return
	}
	delete(p.windows, queue)
	if w.timer != nil {
		w.timer.Stop()
	}
}

// countLeased counts a leased batch until done is called.
func (p *pacers) countLeased(work *events.Work) (done func()) {
	return p.count(work.Queue, func(w *window, n int) {
		w.leased += n
		if n > 0 {
			w.expect(work)
		}
	})
}

// countBusy counts a batch that waits for a busy function until done is called.
func (p *pacers) countBusy(queue string) (done func()) {
	return p.count(queue, func(w *window, n int) { w.busy += n })
}

func (p *pacers) count(queue string, change func(w *window, n int)) (done func()) {
	w := p.join(queue)
	add := func(n int) {
		p.mu.Lock()
		defer p.mu.Unlock()
		change(w, n)
	}
	add(1)
	return func() {
		add(-1)
		p.leave(queue, w)
	}
}

// describe tells a request how many batches of each queue the node should hold: those that run, and those that it can
// start soon. It reports whether some queue has a limit, which may rise without a new lease.
func (p *pacers) describe(req *eventspb.LeaseRequest) (limited bool) {
	rooms := p.askForRoom()
	p.mu.Lock()
	defer p.mu.Unlock()
	req.Hold = make(map[string]int32, len(p.windows))
	req.Ahead = map[string]int32{}
	now := time.Now()
	for queue, w := range p.windows {
		if w.room == nil && w.waiting.Len() == 0 && now.Sub(w.saturatedAt) >= saturatedFor {
			w.saturatedAt = time.Time{}
		}
		if !w.saturatedAt.IsZero() && w.busy == 0 {
			w.limit = max(w.limit, w.running+rooms[w])
			p.serveLocked(w)
		}
		hold, ahead := w.hold(now, rooms[w])
		req.Hold[queue] = int32(cmp.Or(hold, -1)) // 0 would mean the default
		if ahead > 0 {
			req.Ahead[queue] = int32(ahead)
		}
		if offer := w.offer(now); offer != nil {
			req.Offers = append(req.Offers, offer.Value.(*turn).lease)
		}
		limited = limited || w.limited()
	}
	return limited
}

// limited reports whether the node wants fewer batches than it could get.
func (w *window) limited() bool {
	return w.busy > 0 || !w.saturatedAt.IsZero() || w.payload > 0 || w.storingFull()
}

// hold returns how many batches the node should hold, and for how many of those it has no room yet.
func (w *window) hold(now time.Time, room int) (hold, ahead int) {
	switch {
	case !w.limited():
		return 2*w.leased + firstHold, 0
	case w.busy > 0, w.storingFull():
		return w.running, 0
	case w.payload == 0:
		return w.limit + w.ahead(now), w.ahead(now)
	case w.room == nil: // no batch has asked to fetch, and perhaps none calls a function
		return w.leased + 1, 0
	}
	placed := w.running + room
	hold = min(placed+w.fetchAhead(now), w.running+w.waiting.Len()+w.fetchLimit())
	return hold, max(hold-placed, 0)
}

// askForRoom returns the node's room for each window that can ask for it. It drops the windows that have expired.
func (p *pacers) askForRoom() map[*window]int {
	askers := map[*window]func() int{}
	p.mu.Lock()
	for queue, w := range p.windows {
		if w.room != nil && w.limited() {
			askers[w] = w.room
		}
		p.forgetLocked(queue, w)
	}
	p.mu.Unlock()
	rooms := make(map[*window]int, len(askers))
	for w, room := range askers {
		rooms[w] = room()
	}
	return rooms
}

// ahead returns how many batches may wait: as many as have finished within lookAhead. That is a guess
// about the next inputs, so it ends as soon as none has finished for that long.
func (w *window) ahead(now time.Time) int {
	if now.Sub(w.finishedAt) > lookAhead {
		return 0
	}
	return int(w.finished)
}

// enter takes a turn and returns nil, or else returns a place in line. A call that was
// refused goes to the front.
func (p *pacers) enter(w *window, c claim, front bool) (place *list.Element) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if w.saturatedAt.IsZero() || w.running < w.limit {
		w.running++
		return nil
	}
	t := &turn{granted: make(chan bool, 1), claim: c}
	if front {
		place = w.waiting.PushFront(t)
	} else {
		place = w.waiting.PushBack(t)
	}
	w.returnSurplusLocked(time.Now())
	p.serveLocked(w)
	return place
}

// exit ends a turn.
func (p *pacers) exit(w *window, stay stay, o *outcome) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	w.running--
	w.once = stay == stayNever
	switch {
	case o.saturated != nil:
		w.shrinkLocked(now, o.saturated.Room)
	case o.busy() && stay == stayNever:
		w.shrinkLocked(now, nil)
	case o.kind != notStarted && stay != stayNever:
		w.finished = (w.finished + 1) * math.Exp(-float64(now.Sub(w.finishedAt))/float64(lookAhead))
		w.finishedAt = now
	}
	p.serveLocked(w)
}

func (w *window) shrinkLocked(now time.Time, room func() int) {
	w.saturatedAt = now
	w.room = room
	w.limit = w.running
	w.step = 1
}

// serveLocked gives out the turns that the window allows, and schedules its growth if calls
// are still waiting. A call that may be forwarded thus reaches the other nodes too.
func (p *pacers) serveLocked(w *window) {
	for w.running < w.limit && w.waiting.Len() > 0 {
		w.waiting.Remove(w.waiting.Front()).(*turn).granted <- true
		w.running++
	}
	if w.waiting.Len() == 0 || w.timer != nil {
		return
	}
	w.timer = time.AfterFunc(growEvery, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		w.returnSurplusLocked(time.Now())
		step := min(w.step, w.waiting.Len())
		w.timer = nil
		w.limit += step
		w.step = max(2*step, 1)
		p.serveLocked(w)
	})
}

// returnSurplusLocked ends the wait of the newest batches that the node cannot begin soon.
func (w *window) returnSurplusLocked(now time.Time) {
	ahead := w.ahead(now)
	for place := w.waiting.Back(); place != nil; {
		t := place.Value.(*turn)
		previous := place.Prev()
		switch {
		case t.stay == stayNever, t.stay == stayIfSoon && w.waiting.Len() > ahead:
			w.waiting.Remove(place)
			t.granted <- false
		case w.waiting.Len() <= ahead:
			return
		}
		place = previous
	}
}

// saturation returns the SaturatedError that err is or stands for, or nil.
func saturation(err error) *SaturatedError {
	if saturated, ok := errors.AsType[*SaturatedError](err); ok || !errors.Is(err, ErrSaturated) {
		return saturated
	}
	return new(SaturatedError)
}
