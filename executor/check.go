package executor

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/plugins"
)

// errKeyTaken means that another deploy has the key of a provisional version.
var errKeyTaken = errors.New("another deploy has the version's number")

// Check ensures that a version which is about to go live has an instance, which goes on to serve it.
// It returns a *StartError if the instance fails to start. If the node's memory is in use,
// Check waits its turn for about memoryWait.
func (e *Executor) Check(ctx context.Context, spec Spec, memoryWait time.Duration) error {
	_, err := e.check(ctx, spec, memoryWait)
	return err
}

// maxDescription bounds the result of Inspect, which passes between nodes.
const maxDescription = 1 << 20

// Inspect starts an instance of a provisional version as Check does, and returns its runtime's description of
// the code. The instance then stops.
func (e *Executor) Inspect(ctx context.Context, spec Spec, memoryWait time.Duration) ([]byte, error) {
	if !spec.Provisional {
		return nil, errors.New("the version has been deployed")
	}
	p, err := e.check(ctx, spec, memoryWait)
	if err != nil {
		return nil, err
	}
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.discardLocked()
	}()
	call := plugins.NewCall("", spec.App, spec.Function, "", nil)
	call.Assert(asserted.Inspect, "true")
	g, err := p.acquire(ctx, &call, 0)
	if err != nil {
		return nil, err
	}
	result, err := g.slot.run(ctx, g, &call)
	if result != nil {
		defer result.Release()
	}
	if err != nil {
		return nil, err
	} else if len(result.Body) > maxDescription {
		return nil, fmt.Errorf("the description of the code has more than %d bytes; split the app", maxDescription)
	}
	return bytes.Clone(result.Body), nil
}

// check is Check, and also returns the version's pool.
func (e *Executor) check(ctx context.Context, spec Spec, memoryWait time.Duration) (*pool, error) {
	release, err := e.hold(ctx, &spec, func() {})
	if err == nil {
		defer release()
	} else if ctx.Err() != nil {
		return nil, fmt.Errorf("it is still preparing the code, so deploy again in a few minutes: %w", ctx.Err())
	}
	// The start reports any other error.
	spec.trial = true
	spec.Queue = max(spec.Queue, 1)
	for {
		p, err := e.pool(new(spec))
		if errors.Is(err, errKeyTaken) {
			spec = spec.successor()
			continue
		} else if err != nil {
			return nil, err
		}
		if err := p.check(ctx, memoryWait); !errors.Is(err, errPoolGone) {
			return p, err
		}
		e.dropPools([]*pool{p})
	}
}

// successor returns the spec under the next number, which the later of two deploys will get.
func (s Spec) successor() Spec {
	s.Version++
	if s.Source != nil {
		s.Source = new(*s.Source)
		s.Source.Key.Number++
	}
	return s
}

// check waits for an instance as a call would. A provisional pool does not survive a failure.
func (p *pool) check(ctx context.Context, memoryWait time.Duration) error {
	p.requestWarm(0)
	if p.load().Instances > 0 {
		return nil
	}
	spec := p.spec.Load()
	call := &plugins.Call{Wait: memoryWait > 0}
	if call.Wait {
		call.Deadline = time.Now().Add(memoryWait + LongestStart(p.startTimeout(spec)))
	}
	p.mu.Lock()
	p.checks++
	p.mu.Unlock()
	g, err := p.acquire(ctx, call, 0)
	p.mu.Lock()
	p.checks--
	if err == nil {
		p.core.Discount(g.slot.Slot)
		p.warmRequest.until = time.Now().Add(warmTTL) // or it could be stopped as sidelined before the request below
	}
	p.warmth.traffic = traffic{}
	if p.spec.Load().Provisional && (err != nil || spec.Disposable) {
		p.discardLocked()
	}
	p.mu.Unlock()
	if call.Wait && errors.Is(err, context.DeadlineExceeded) {
		return p.e.noMemory(spec.Memory)
	} else if err != nil {
		return err
	}
	p.requestWarm(0) // the start may have outlasted the first request
	p.release(g.slot, time.Now(), 0)
	return nil
}

// provisionalPool is [Executor.pool] where spec, or the pool that has its key, is provisional.
func (e *Executor) provisionalPool(p *pool, spec *Spec) (*pool, error) {
	p.mu.Lock()
	old := p.spec.Load()
	same := old.Nonce == spec.Nonce
	committed := old.Provisional && !spec.Provisional
	if committed && !same {
		p.discardLocked()
	}
	gone := errors.Is(p.closed, errPoolGone)
	if committed && !gone {
		p.commitLocked(spec)
	}
	p.mu.Unlock()
	switch {
	case gone:
		e.dropPools([]*pool{p})
		return e.pool(spec)
	case committed:
		e.mu.Lock()
		p.created = e.cfg.Created(p.key)
		e.mu.Unlock()
		e.notify()
	case spec.Provisional && !same:
		return nil, errKeyTaken
	}
	return p, nil
}

// commitLocked opens a provisional pool to calls.
func (p *pool) commitLocked(spec *Spec) {
	for in := range p.instances {
		in.log.Commit()
	}
	if spec.Live {
		p.warmRequest = warmRequest{}
	}
	p.spec.Store(spec)
	p.core.Configure(p.limitsLocked(time.Now()))
}

// discardIfAbandonedLocked ends a provisional pool whose deploy was not committed in time.
func (p *pool) discardIfAbandonedLocked(now time.Time) {
	counts := p.core.Counts()
	checking := counts.Queued+counts.Running > 0
	expired := !p.warmRequest.until.IsZero() && !p.warmRequest.active(now)
	if p.spec.Load().Provisional && expired && !checking {
		p.discardLocked()
	}
}

// discardLocked closes a provisional pool and stops its instances.
func (p *pool) discardLocked() {
	if p.closed != nil {
		return
	}
	p.closeLocked(errPoolGone)
	for in := range p.instances {
		in.stopLocked(stop{when: afterCalls, reason: "its version was not deployed here"})
	}
}
