package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/covey-dev/covey/executor/scale"
	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/plugins"
)

// This file is about versions with Spec.SingleVersion. Their instances run code for their siblings, so taking one out of
// service is not enough to end its code. See docs/internals/platforms.md.

// minHandover is the least time that a handover gets. The engine always takes five seconds.
const minHandover = 10 * time.Second

// errorEngineExited is the type of a runtime's error for a call that its engine has dropped.
const errorEngineExited = "EngineExited"

// errSidelined refuses a call that was placed just before a deploy.
var errSidelined = fmt.Errorf("the version is no longer live: %w", plugins.ErrNotStarted)

// handover is how far an instance is in giving up its data.
type handover struct {
	due   context.Context // done once the instance must stop
	begin context.CancelFunc
	done  bool // guarded by pool.mu
	// planned means that no call can have caused the stop. It is set before due is done.
	planned bool
}

func newHandover() *handover {
	h := new(handover)
	h.due, h.begin = context.WithCancel(context.Background())
	return h
}

// beginLocked makes the handover due. Only the first reason counts.
func (h *handover) beginLocked(reason string) {
	if h.due.Err() == nil {
		h.planned = slices.Contains([]string{reasonSidelined, reasonRestart, reasonSecrets, reasonPatched, reasonUnwanted, reasonNodeStops}, reason)
		h.begin()
	}
}

// HandOver stops the instances of a function that own data, unless their version is live. It returns the versions that
// may still run code for their siblings. It does not block, so repeat it until there are none.
func (e *Executor) HandOver(app, function string) (owners []Key) {
	for key, p := range *e.pools.Load() {
		if key.App != app || key.Function != function || !p.sidelined() {
			continue
		}
		p.mu.Lock()
		if p.checks == 0 { // otherwise another rollback is about to make it live
			p.warmRequest = warmRequest{}
			p.retireSidelinedLocked(time.Now())
			if p.ownsDataLocked() {
				owners = append(owners, key)
			}
		}
		p.mu.Unlock()
	}
	slices.SortFunc(owners, byKey)
	return owners
}

// sidelined reports whether the version may run only for a coming release. It asks the node, because a late call may
// have brought an older spec.
func (p *pool) sidelined() bool {
	spec := p.spec.Load()
	return spec.SingleVersion && !spec.Provisional && !p.e.cfg.IsLive(p.key)
}

// barredLocked reports whether the version is sidelined, and no deploy has asked for it lately.
func (p *pool) barredLocked(now time.Time) bool {
	return p.sidelined() && p.checks == 0 && !p.warmRequest.active(now)
}

// retireSidelinedLocked sends the waiting calls of a barred version back, and stops its instances. One that is starting
// gets ready first, because a kill would leave its data locked.
func (p *pool) retireSidelinedLocked(now time.Time) {
	if !p.barredLocked(now) {
		return
	}
	p.core.RefuseAll(errSidelined)
	for in := range p.instances {
		if in.State() == scale.StateReady {
			in.retireLocked(reasonSidelined)
		}
	}
	p.scaleLocked(now)
}

func (p *pool) ownsDataLocked() bool {
	for in := range p.instances {
		if in.ownsDataLocked() {
			return true
		}
	}
	return false
}

// ownsDataLocked reports whether siblings may still pass calls to the instance.
func (in *instance) ownsDataLocked() bool {
	_, exists := in.p.instances[in]
	return exists && in.handover != nil && !in.handover.done
}

// awaitHandovers blocks until none of the instances that have left service owns data.
func (p *pool) awaitHandovers(ctx context.Context, instances []*instance) error {
	return poll(ctx, func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return !slices.ContainsFunc(instances, func(in *instance) bool { return in.State() != scale.StateReady && in.ownsDataLocked() })
	})
}

// handOver waits until the instance must stop, and then has it pass its data on while its calls finish. ctx is done
// when it has no calls left, and the ordinary stop then completes the handover.
func (in *instance) handOver(ctx context.Context) {
	h := in.handover
	select {
	case <-ctx.Done():
		return
	case <-h.due.Done():
	}
	if ctx.Err() != nil {
		return
	}
	limit := max(cmp.Or(in.spec.StopTimeout, drainGrace), minHandover)
	call := plugins.NewCall("", in.spec.App, in.spec.Function, "", nil)
	call.Assert(asserted.HandOver, "true")
	call.Remaining = limit
	call.Deadline = time.Now().Add(limit)
	result, err := in.plane.Invoke(ctx, &call)
	if err == nil {
		result.Release()
		in.p.mu.Lock()
		defer in.p.mu.Unlock()
		h.done = true
	} else if ctx.Err() == nil {
		in.stop(stop{when: killNow, reason: fmt.Sprintf("it had not handed its objects over after %v; raise stopTimeout if one was still working", limit)})
	}
}

// handsOver reports whether the instance owns data, and has been asked to stop.
func (in *instance) handsOver() bool { return in.handover != nil && in.handover.due.Err() != nil }

// cutOffByHandover reports whether a call has failed because the stopping engine would wait no longer for it.
// After an unplanned stop it has not, or an event that blocks each instance would never run out of attempts.
func (in *instance) cutOffByHandover(err error) bool {
	failure, failed := errors.AsType[*plugins.FunctionError](err)
	dropped := failed && failure.Type == errorEngineExited || errors.As(err, new(*plugins.ExitError))
	return dropped && in.handsOver() && in.handover.planned
}
