package invoke

import (
	"errors"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/scheduler"
)

// Limits on the attempts of one invocation.
const (
	// maxSends limits the number of nodes tried. After this many refusals, the cluster
	// is overloaded.
	maxSends = 12
	// maxUnknown limits the retries of an idempotent function after an unknown outcome.
	// Otherwise a payload that crashes its instance would crash one after another.
	maxUnknown = 2
)

// search is what a call's failed attempts say about its next one. The zero value is that of a new call.
// Its methods are pure: each returns the next search.
type search struct {
	// exclude has the nodes that must not get the call again in this round. crowded has those that have
	// declined it only because another may be quicker.
	exclude, crowded []state.NodeID
	// hops counts the round's failed attempts on other nodes.
	hops int
	// last is the failure that tells the caller most, if no node takes the call.
	last error
	// preparing is the refusal of a node that is preparing the code, if the latest round has met one.
	preparing error
	// saturated means that a node has refused an event because enough calls are waiting there.
	saturated bool
	// unknown counts the attempts that may have run.
	unknown uint32
}

// failedAttempt is one that brought no result.
type failedAttempt struct {
	to      scheduler.Decision
	verdict verdict
	err     error
}

// step is what follows a failure.
type step int

const (
	placeAgain  step = iota
	failNow          // with the attempt's error
	failUnknown      // the call may have run, and must not run again
	failBusy         // only the node that has refused it may run it
)

// after decides what follows a failed attempt of a call. idempotent is its function's setting.
func (s search) after(call *plugins.Call, idempotent bool, f failedAttempt) (search, step) {
	if f.verdict == final {
		return s, failNow
	}
	if f.verdict == unknown {
		if !mayRepeat(call, idempotent, f.err) || s.unknown == maxUnknown {
			return s, failUnknown
		}
		s.unknown++
	}
	isEvent := !call.Synchronous()
	if errors.Is(f.err, executor.ErrPreparing) { // it costs no hop, or a few new nodes would hide the ready ones
		s.preparing = f.err
		s.saturated = s.saturated || isEvent
		s.exclude = append(s.exclude, f.to.Node)
		return s, placeAgain
	}
	if !startFailed(s.last) { // its output tells the caller more than a later refusal
		s.last = f.err
	}
	if errors.Is(f.err, executor.ErrQueueFull) {
		if call.Session != 0 || f.to.Reason == scheduler.ReasonSession {
			return s, failBusy // another instance would lose the session
		}
		s.saturated = s.saturated || isEvent
	}
	if errors.Is(f.err, scheduler.ErrOverloaded) {
		s.crowded = append(s.crowded, f.to.Node)
		return s, placeAgain
	}
	if !f.to.Local {
		s.hops++
	}
	s.exclude = append(s.exclude, f.to.Node)
	return s, placeAgain
}

// mayRepeat reports whether a call may run again after an attempt whose outcome is unknown.
func mayRepeat(call *plugins.Call, idempotent bool, err error) bool {
	_, exited := errors.AsType[*plugins.ExitError](err)
	switch {
	case call.Replay: // a replay needs the steps that this attempt has recorded
		return false
	case call.Delivery().Exclusive && !exited: // the node may only be frozen, so the next call needs a new fencing token
		return false
	case call.Proxied && !call.Replayable():
		return false
	}
	return idempotent
}

// exhausted reports whether the round has tried as many nodes as it may.
func (s search) exhausted() bool { return len(s.exclude)+len(s.crowded) >= maxSends }

// forAnotherVersion lets every node have the call again, because it has moved to another version.
func (s search) forAnotherVersion() search {
	s.exclude = nil
	s.crowded = nil
	return s
}

// forAnotherRound begins again, after the call has waited for a node.
func (s search) forAnotherRound() search {
	return search{preparing: s.preparing, saturated: s.saturated, unknown: s.unknown}
}
