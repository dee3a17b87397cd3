package audit

import (
	"context"
	"net/http"
	"sync/atomic"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/sender"
	"github.com/covey-dev/covey/node/auth"
)

// Action is something that a caller does or attempts. Its fields must not hold secrets.
type Action struct{ Verb, App, Object, Detail string }

// Trail attributes the effects of one request to its caller. A nil Trail records nothing.
type Trail struct {
	recorder *Recorder
	request  *http.Request
	id       string
	caller   auth.Principal
	proposed atomic.Bool
}

type trailKey struct{}

// Begin returns a copy of r whose context has a trail; see [From].
func (c *Recorder) Begin(r *http.Request) *http.Request {
	if c == nil {
		return r
	}
	t := &Trail{recorder: c, request: r}
	return r.WithContext(cluster.WithActor(context.WithValue(r.Context(), trailKey{}, t), func() *clusterpb.Actor {
		t.proposed.Store(true)
		return t.actor()
	}))
}

// From returns the trail of a request's context, or nil.
func From(ctx context.Context) *Trail {
	t, _ := ctx.Value(trailKey{}).(*Trail)
	return t
}

// Identify names the request and its caller, who may be unauthenticated. Call it before the
// request does any work. It returns t.
func (t *Trail) Identify(requestID string, caller auth.Principal) *Trail {
	if t != nil {
		t.id = requestID
		t.caller = caller
	}
	return t
}

// Proposed reports whether the request has proposed a command, which records itself.
func (t *Trail) Proposed() bool { return t != nil && t.proposed.Load() }

func (t *Trail) actor() *clusterpb.Actor {
	a := &clusterpb.Actor{
		Id: string(t.caller.ID), App: string(t.caller.App), Admin: t.caller.Allows(auth.Admin, auth.Cluster) == nil,
		Address: sender.Of(t.request).Address(), RequestId: t.id,
	}
	if t.caller.ID == auth.LocalID {
		a.Description = "on " + t.recorder.Node
	}
	return a
}

func (t *Trail) record(a Action, outcome, reason string) *clusterpb.AuditRecord {
	return &clusterpb.AuditRecord{
		Actor: t.actor(), Action: a.Verb, App: a.App, Object: a.Object, Detail: a.Detail, Outcome: outcome, Reason: reason,
		Node: string(cluster.Origin(t.request.Context())),
	}
}

// Note records an action in the background, within the caller's rate limit.
func (t *Trail) Note(a Action, outcome, reason string) {
	if t != nil {
		t.recorder.Add(t.record(a, outcome, reason))
	}
}

// Changed records a change that no control command describes, and waits for the commit. The
// change has already happened, so after a failure the record joins the background queue.
func (t *Trail) Changed(ctx context.Context, a Action) {
	if t == nil {
		return
	}
	r := state.CleanAuditRecord(t.record(a, state.AuditOK, ""))
	if err := t.recorder.commit(context.WithoutCancel(ctx), command(r)); err != nil {
		t.recorder.Logger.Warn().Err(err).Str("invocation", t.id).Msg("audit record postponed")
		t.recorder.Add(r)
	}
}
