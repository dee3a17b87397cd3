package invoke

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/scheduler/assign"
)

const (
	// settleTime is how long nodes may disagree about a share. When it has just moved, its new node
	// may not know yet, or may have restarted so recently that this one has no link to it.
	settleTime = 3 * time.Second
	// minShareBackoff and maxShareBackoff bound the pauses of a call that waits for a share.
	minShareBackoff, maxShareBackoff = 10 * time.Millisecond, 500 * time.Millisecond
)

// shareWait is the state of a call that waits for a share to move.
type shareWait struct {
	backoff.Backoff
	until time.Time
}

// awaitShare pauses a call that found no node, if the reason may be that its version's shares are
// moving. It reports whether to place the call again. last is the last refusal, if any.
func (r *run) awaitShare(ctx context.Context, last error) bool {
	tried := r.target.assignment
	if tried == nil || tried.Everywhere || !r.call.Synchronous() { // an event waits in its queue
		return false
	}
	if assign.Absent(r.path.cfg.View(), r.path.cfg.Fleet, r.target.version.Config) { // no node could take a share
		return false
	}
	if r.shareWait == nil {
		r.shareWait = &shareWait{backoff.New(minShareBackoff, maxShareBackoff), time.Now().Add(settleTime)}
	}
	if r.sharesMove() {
		r.shareWait.until = time.Now().Add(settleTime)
	} else if refusedByHolder(last) || time.Now().After(r.shareWait.until) {
		return false
	}
	if time.Since(r.start) > maxWait || !r.shareWait.Wait(ctx) || r.abandoned(ctx) {
		return false
	}
	return r.refreshTarget()
}

// refreshTarget finds the call's version in the latest view, and reports whether it still exists.
func (r *run) refreshTarget() bool {
	view := r.path.cfg.View()
	ver := view.Version(r.target.version.Key)
	if ver == nil {
		return false
	}
	r.target = r.path.tables.find(view, ver)
	return true
}

// sharesMove reports whether the version's shares have changed since the call was placed, or are
// all on their way from draining nodes to others.
func (r *run) sharesMove() bool {
	view := r.path.cfg.View()
	fleet := r.path.cfg.Fleet
	ver := r.target.version
	now := AssignmentOf(view, ver)
	if now == nil || !now.Equal(r.target.assignment) {
		return true
	}
	if slices.ContainsFunc(now.Shares, func(s state.NodeShare) bool { return !fleet.Draining(s.Node) }) {
		return false
	}
	return slices.ContainsFunc(view.Members(), func(m *state.Member) bool { return assign.HandingOver(view, fleet, ver, m.ID) })
}

// refusedByHolder reports whether a refusal came from a node that has a share, and cannot serve the call with it.
func refusedByHolder(err error) bool {
	busy := errors.Is(err, executor.ErrQueueFull) || errors.Is(err, executor.ErrMaxConcurrency) || errors.Is(err, executor.ErrNoCapacity)
	return busy || startFailed(err) || errors.Is(err, assign.ErrNoLease)
}
