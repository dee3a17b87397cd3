package peer

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/plugins/frame"
)

// peer is the outbound link to one node. Each slot holds one connection, maintained by
// its own goroutine.
type peer struct {
	link *Link
	id   state.NodeID
	ctx  context.Context // canceled when the peer or the link closes
	stop context.CancelFunc

	slots      []atomic.Pointer[conn]
	inFlight   atomic.Int64
	proxied    proxiedCalls
	lastCall   atomic.Int64 // Unix nanoseconds
	lastUpload atomic.Uint64
	uploads    sync.Map // id → *plugins.Upload that the peer may fetch
	// heard is when the latest bytes arrived on any connection, on the link's clock.
	heard atomic.Int64
	// turns holds a value for each large body that is being sent.
	turns         chan struct{}
	optionalLanes atomic.Int64
	talkative     talkative
	// changed signals that a session started or stopped draining.
	changed chan struct{}
	// wake cuts a reconnect backoff short.
	wake chan struct{}

	mu sync.Mutex
	// wanted is set if a call has arrived since the idle connections were closed.
	wanted bool
	// broken is the last connection error. It is nil while connected and before the
	// first attempt.
	broken error
	// lanesCtx ends with the present pool of lanes.
	lanes    *frame.BulkPool
	lanesCtx context.Context
	endLanes context.CancelFunc
	// signal is closed, and replaced, when anything above or a slot changes.
	signal chan struct{}

	// reporting serializes reports and guards reported. Calls never take it.
	reporting sync.Mutex
	reported  linkState
}

// linkState is the state last reported through Config.OnState.
type linkState uint8

const (
	stateUnknown linkState = iota
	stateUp
	stateDown
)

func newPeer(l *Link, id state.NodeID) *peer {
	p := &peer{
		link: l, id: id, slots: make([]atomic.Pointer[conn], l.cfg.Conns), proxied: proxiedCalls{apps: map[string]int{}},
		changed: make(chan struct{}, 1), wake: make(chan struct{}, 1), signal: make(chan struct{}),
		turns: make(chan struct{}, sendTurns),
	}
	p.ctx, p.stop = context.WithCancel(l.ctx)
	p.lanes = p.newLanes()
	p.lanesCtx, p.endLanes = context.WithCancel(p.ctx)
	return p
}

// close stops the slots' goroutines and closes the dedicated connections.
func (p *peer) close() {
	p.stop()
	p.mu.Lock()
	lanes := p.lanes
	p.mu.Unlock()
	lanes.Close()
}

// pick returns the connection with the fewest calls in flight, or nil. It avoids one whose ping is late.
func (p *peer) pick() *conn {
	var best *conn
	least := 0
	for i := range p.slots {
		c := p.slots[i].Load()
		if c == nil || c.draining.Load() || c.closing.Load() || c.closed() {
			continue
		}
		n := c.InFlight()
		if c.late.Load() {
			n += p.link.cfg.InFlightMax
		}
		if best == nil || n < least {
			best = c
			least = n
		}
	}
	return best
}

// session returns a connection. It waits for the initial dial, but not for a reconnect.
func (p *peer) session(ctx context.Context, deadline time.Time) (*conn, error) {
	p.lastCall.Store(time.Now().UnixNano())
	if c := p.pick(); c != nil {
		return c, nil
	}
	ctx, cancel := within(ctx, deadline)
	defer cancel()
	for {
		p.mu.Lock()
		if !p.wanted {
			p.wanted = true
			p.signalLocked()
		}
		signal := p.signal
		broken := p.broken
		p.mu.Unlock()
		// signal was read first, so any change after this check closes it.
		if c := p.pick(); c != nil {
			return c, nil
		}
		if broken != nil {
			return nil, fmt.Errorf("%w: %w", ErrUnreachable, broken)
		}
		if p.anyDraining() {
			return nil, ErrDraining
		}
		select {
		case <-signal:
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: %w", ErrUnreachable, ctx.Err())
		case <-p.ctx.Done():
			return nil, ErrClosed
		}
	}
}

// anyDraining reports whether the peer is connected but draining.
func (p *peer) anyDraining() bool {
	for i := range p.slots {
		if c := p.slots[i].Load(); c != nil && c.draining.Load() {
			return true
		}
	}
	return false
}

// signalLocked wakes all waiters. They read the channel before checking their
// condition, so they miss no change.
func (p *peer) signalLocked() {
	close(p.signal)
	p.signal = make(chan struct{})
}

// maintain keeps one slot connected until the peer is closed.
func (p *peer) maintain(slot int) {
	attempt := 0
	for p.await(slot) {
		c, err := p.connect()
		if err != nil {
			p.failed(slot, err)
			if !backoff.SleepOrWake(p.ctx, p.backoff(attempt), p.wake) {
				return
			}
			attempt++
			continue
		}
		began := time.Now()
		p.attach(slot, c)
		p.detach(slot, p.watch(c))
		// Reset the backoff only if the connection lasted.
		attempt++
		if time.Since(began) > p.link.cfg.BackoffMax {
			attempt = 0
		}
		if attempt > 1 && !backoff.SleepOrWake(p.ctx, p.backoff(attempt), p.wake) {
			return
		}
	}
}

// backoff doubles from 50 ms up to Config.BackoffMax, with jitter.
func (p *peer) backoff(attempt int) time.Duration {
	return backoff.Delay(50*time.Millisecond, p.link.cfg.BackoffMax, attempt)
}

// await blocks until the slot should connect: the first slot when a call arrives, and
// the others once the first is connected. It reports false if the peer closes.
func (p *peer) await(slot int) bool {
	for p.ctx.Err() == nil {
		p.mu.Lock()
		ready := p.wanted && (slot == 0 || p.slots[0].Load() != nil)
		signal := p.signal
		p.mu.Unlock()
		if ready {
			return true
		}
		select {
		case <-signal:
		case <-p.ctx.Done():
		}
	}
	return false
}

// attach makes a connection available to calls.
func (p *peer) attach(slot int, c *conn) {
	select {
	case <-p.wake: // discard a stale wake-up, which would shorten a later backoff
	default:
	}
	p.mu.Lock()
	p.slots[slot].Store(c)
	p.broken = nil
	p.signalLocked()
	p.mu.Unlock()
	p.report()
}

// detach removes a closed connection. errIdle means that this node closed it.
func (p *peer) detach(slot int, err error) {
	if err == nil {
		err = frame.ErrClosed
	}
	p.mu.Lock()
	p.slots[slot].Store(nil)
	last := !p.attachedLocked()
	switch {
	case errors.Is(err, errIdle):
		p.wanted = false
	case last:
		p.broken = err
	}
	p.signalLocked()
	lanes := p.lanes
	p.mu.Unlock()
	switch {
	case errors.Is(err, errIdle):
		lanes.Trim() // only the idle ones, since a call may have just arrived
	case last && p.ctx.Err() == nil:
		// Calls on the dedicated connections would wait for a dead node.
		p.resetLanes()
		p.link.metrics.broken.Inc()
		p.report()
	}
}

// failed records a failed dial.
func (p *peer) failed(slot int, err error) {
	if p.ctx.Err() != nil {
		return
	}
	p.mu.Lock()
	if !p.attachedLocked() {
		p.broken = err
		p.signalLocked()
	}
	p.mu.Unlock()
	if slot == 0 {
		p.report()
	}
}

// attachedLocked reports whether any slot has a connection, draining or not.
func (p *peer) attachedLocked() bool {
	for i := range p.slots {
		if p.slots[i].Load() != nil {
			return true
		}
	}
	return false
}

// report calls Config.OnState if the link went up or down. It runs on the slots'
// goroutines.
func (p *peer) report() {
	p.reporting.Lock()
	defer p.reporting.Unlock()
	now := stateDown
	if p.pick() != nil {
		now = stateUp
	}
	if now == p.reported || p.ctx.Err() != nil {
		return
	}
	p.reported = now
	p.mu.Lock()
	cause := p.broken
	p.mu.Unlock()
	if now == stateUp {
		p.link.log.Info().Str("peer", string(p.id)).Msg("link up")
	} else {
		p.link.log.Warn().Err(cause).Str("peer", string(p.id)).Msg("link down")
	}
	if p.link.cfg.OnState != nil {
		p.link.cfg.OnState(p.id, now == stateUp)
	}
}
