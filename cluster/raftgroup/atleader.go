package raftgroup

import (
	"cmp"
	"context"
	"errors"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/rpcerr"
)

// maxRedirects is how many leader hints are followed without a backoff. After an election, two
// nodes may point at each other.
const maxRedirects = 3

// Request is work that only the leader can do.
type Request struct {
	// Find returns the node to try if no other has named the leader. It must not block.
	Find func() NodeID
	// Attempt sends the request to a node, which is "" if Find knows none. ctx is that of
	// [Group.WhileLeads]. An *rpcerr.NotLeaderError directs the next attempt.
	Attempt func(ctx context.Context, node NodeID) (retry bool, err error)
	// LongPoll says that the leader may take long to answer.
	LongPoll bool
	Backoff  backoff.Backoff
}

// AtLeader repeats a request until an attempt succeeds, fails for good, or ctx is done, which
// sets gaveUp. It returns the error of the last attempt.
func (g *Group) AtLeader(ctx context.Context, r Request) (gaveUp bool, _ error) {
	node := r.Find()
	redirects := 0
	for {
		attempt, cancel := g.WhileLeads(ctx, node, r.LongPoll)
		retry, err := r.Attempt(attempt, node)
		cancel()
		if err == nil || !retry {
			return false, err
		}
		hint := cmp.Or(leaderHint(err), leaderHint(context.Cause(attempt)))
		redirected := hint != "" && hint != node
		if redirected && redirects < maxRedirects && ctx.Err() == nil {
			node = hint
			redirects++
			continue
		}
		if !r.Backoff.Wait(ctx) {
			return true, err
		}
		node = r.Find()
		redirects = 0
	}
}

// leaderHint returns the leader that an error names, or "".
func leaderHint(err error) NodeID {
	if e, ok := errors.AsType[*rpcerr.NotLeaderError](err); ok {
		return NodeID(e.Leader)
	}
	if e, ok := errors.AsType[*NotLeaderError](err); ok {
		return e.ID
	}
	return ""
}
