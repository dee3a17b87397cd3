package dispatch

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/covey-dev/covey/internal/prefetch"
	"github.com/covey-dev/covey/plugins"
)

// This file makes each call wait for its place on the node. See events/DESIGN.md.

// ErrSaturated means that a call did not start because no node had an instance for it. An Invoker returns it if a call
// without a place finds none free, and if no instance can start for a call that has one.
var ErrSaturated = errors.New("the function has enough calls waiting")

// Place is a call's place on this node, or its turn in the line for one.
type Place interface {
	plugins.Place
	// Ready returns a channel that is closed once the call has the place.
	Ready() <-chan struct{}
}

// How long a batch waits on its node for a place.
const (
	// noWait is for a batch that would fail for good if its node crashed.
	noWait time.Duration = 0
	// briefWait is for a batch that has only been leased.
	briefWait = prefetch.Patience
	// longWait is for a batch that has begun, or that an engine outside the cluster holds. It also
	// bounds the wait for a busy function, because renewing a lease is cheaper than delivering the message again.
	longWait = 30 * time.Second
	// untilWanted is for a batch whose payloads have been fetched, or were slow to arrive. It goes back only if another node has a place.
	untilWanted time.Duration = math.MaxInt64
)

const (
	// A refused call backs off within these bounds.
	minRefusalBackoff, maxRefusalBackoff = 20 * time.Millisecond, 5 * time.Second
	// maxPause bounds the time for which a node leases nothing after a refused call has gone back to its queue.
	maxPause = time.Second
	// requeueEvery is how often a waiting call gets in line anew, because a release may have moved it to another version.
	requeueEvery = time.Second
)

// claim describes a call that wants a place.
type claim struct {
	call     *plugins.Call // nil if the work calls no function
	patience time.Duration
	// waitsIfBusy means that the call also waits if a rate or an app's limit refuses it.
	waitsIfBusy bool
	// handover is set if the patience is untilWanted.
	handover *handover
}

// inPlace makes a call once it has its place, and repeats it if it is refused. It holds the messages back when its
// patience ends, ctx is done or the node drains. The call may leave its place to the next one before it returns.
func (d *Dispatcher) inPlace(ctx context.Context, h *holding, c claim, call func(place plugins.Place, leave func()) outcome) outcome {
	began := time.Now()
	var backoff time.Duration
	for {
		place, ok := d.awaitPlace(ctx, h, c, backoff)
		if !ok {
			return outcome{kind: heldBack}
		}
		o := h.run(place, call)
		if !o.saturated && !o.busy() {
			return o
		}
		backoff = h.refused()
		patience := min(c.patience, longWait)
		if o.busy() {
			patience = noWait
			if c.waitsIfBusy && !o.elsewhere {
				patience = longWait
			}
		}
		if time.Since(began) >= patience {
			h.update(func() { h.pausedUntil = time.Now().Add(min(max(backoff, o.after), maxPause)) })
			return o
		}
		if place != nil || o.busy() { // another place would not help
			if !d.backOff(ctx, h, nil, backoff) {
				return o
			}
			backoff = 0
		}
	}
}

// awaitPlace returns the call's place. A call that other nodes may run waits for one only during its backoff,
// and then goes on without one. ok is false if the call should go back to its queue.
func (d *Dispatcher) awaitPlace(ctx context.Context, h *holding, c claim, backoff time.Duration) (_ Place, ok bool) {
	var place Place
	if c.call != nil {
		place = d.cfg.Invoker.Reserve(c.call)
	}
	if isReady(place) {
		return place, true
	}
	if place != nil && c.call.Event.Leased {
		return d.waitInLine(ctx, h, c, place)
	}
	ok = backoff == 0 || d.backOff(ctx, h, place, backoff)
	if ok && isReady(place) {
		return place, true
	}
	release(place)
	return nil, ok
}

// waitInLine waits for the place of a leased call.
func (d *Dispatcher) waitInLine(ctx context.Context, h *holding, c claim, place Place) (_ Place, ok bool) {
	wanted, done := h.beginWaiting(c.handover)
	defer done()
	for left := c.patience; left > 0; left -= requeueEvery {
		timer := time.NewTimer(min(left, requeueEvery))
		select {
		case <-place.Ready():
			timer.Stop()
			return place, true
		case <-wanted:
			left = 0
		case <-ctx.Done():
			left = 0
		case <-d.draining.Done():
			left = 0
		case <-timer.C:
		}
		timer.Stop()
		if left > requeueEvery {
			place.Release()
			if place = d.cfg.Invoker.Reserve(c.call); place == nil {
				return nil, true
			}
		}
	}
	place.Release()
	return nil, false
}

// backOff waits for the delay, for the end of another call, or for a place, which may be nil. It
// returns false if ctx is done or the node drains first.
func (d *Dispatcher) backOff(ctx context.Context, h *holding, place Place, delay time.Duration) bool {
	h.update(func() { h.backingOff++ })
	defer h.update(func() { h.backingOff-- })
	var ready <-chan struct{}
	if place != nil {
		ready = place.Ready()
	}
	timer := time.NewTimer(delay)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-d.draining.Done():
		return false
	case <-ready:
	case <-h.ended:
	case <-timer.C:
	}
	return true
}

// beginWaiting counts a batch as waiting until done is called. If it may be handed over, wanted is closed for that.
func (h *holding) beginWaiting(o *handover) (wanted <-chan struct{}, done func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.Waiting++
	if o == nil {
		return nil, func() { h.update(func() { h.Waiting-- }) }
	}
	o.wanted = make(chan struct{})
	e := h.fetched.PushBack(o)
	return o.wanted, func() {
		h.update(func() {
			h.Waiting--
			h.fetched.Remove(e) // does nothing if handOver has removed it
		})
	}
}

// run counts a call as running until it leaves its place, which may be nil, or returns.
func (h *holding) run(place Place, call func(place plugins.Place, leave func()) outcome) (o outcome) {
	h.update(func() { h.Running++ })
	left := false
	leave := func() {
		if left {
			return
		}
		left = true
		h.endCall(place, !o.wentBack())
	}
	defer leave()
	return call(place, leave)
}

func (h *holding) endCall(place Place, ran bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	release(place) // under the lock, or a lease request could count the place as both free and running
	h.Running--
	if !ran {
		return
	}
	h.Ran = true
	h.refusals = 0
	select {
	case h.ended <- struct{}{}:
	default:
	}
}

// refused counts a refusal, and returns the backoff.
func (h *holding) refused() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.refusals++
	r := Retry{MinBackoff: minRefusalBackoff, MaxBackoff: maxRefusalBackoff}
	return r.delay(h.refusals)
}

func isReady(place Place) bool {
	if place == nil {
		return false
	}
	select {
	case <-place.Ready():
		return true
	default:
		return false
	}
}

func release(place Place) {
	if place != nil {
		place.Release()
	}
}
