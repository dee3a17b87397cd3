package durable

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/durable/durablepb"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/errdefs"
)

// This file moves executions to other versions, and reopens failed ones. See events/durable/DESIGN.md.

// trialWait is how long Repair waits for the end of a trial.
const trialWait = 45 * time.Second

// Repair resumes an open or failed execution on the version that a qualifier names, and returns it. Without
// a qualifier, an open execution keeps its version, and a failed one gets that which its call would get now.
//
// Repair blocks until the version has replayed the history. If it cannot, the execution returns to its
// version and status, and the error is a conflict. Repeating the call is safe.
func (e *Engine) Repair(ctx context.Context, ref Ref, qualifier, reason string) (*durablepb.Execution, error) {
	if err := checkReason(reason); err != nil {
		return nil, err
	}
	view, err := e.cfg.Control.Consistent(ctx)
	if err != nil {
		return nil, err
	}
	blamed, err := e.culpritsOf(ctx, ref)
	if err != nil {
		return nil, err
	}
	x, err := headOf(e.update(ctx, ref, func(c *change) error {
		if qualifier == "" && !hasFailed(c.head.Status) {
			return c.resume(reason)
		}
		v, err := successor(view, c.head, qualifier)
		if err != nil {
			return err
		}
		return c.repair(v, blamed, reason)
	}))
	if x.GetTrial() == nil && x.GetEndMs() == 0 { // a limit may end it again at once
		return x, err
	}
	return e.awaitTrial(ctx, x)
}

// RepairRisk says why [Engine.Repair] might move an execution to code that does not fit, without noticing. It returns ""
// if there is no such doubt. The SDKs compare only the types and the names of operations.
func (e *Engine) RepairRisk(ctx context.Context, ref Ref, qualifier string) (risk string, _ error) {
	view, err := e.cfg.Control.Consistent(ctx)
	if err != nil {
		return "", err
	}
	x, operations, err := e.Get(ctx, ref)
	if err != nil || qualifier == "" && !hasFailed(x.Status) {
		return "", err
	}
	// A weighted alias may give the repair any of its versions.
	stays := true
	for _, draw := range []float64{0, math.Nextafter(1, 0)} {
		v, err := view.Resolve(state.AppName(x.App), state.FunctionName(x.Function), cmp.Or(qualifier, x.Qualifier, string(state.Live)), draw)
		stays = stays && (err != nil || uint64(v.Key.Number) == x.Version) // the repair reports an error
	}
	if stays {
		return "", nil
	}
	if hasUnnamedResults(operations) {
		return "give another version the results of unnamed steps by their position alone, which is wrong if it has added, removed or moved one of them", nil
	}
	return "", nil
}

// hasUnnamedResults reports whether a replay would match a recorded result to its step by position alone.
func hasUnnamedResults(operations []*durablepb.Operation) bool {
	sdkOwned := map[string]bool{} // JavaScript gives the step in a waitForCallback no name
	for _, op := range operations {
		sdkOwned[op.Id] = op.SubType == "WaitForCallback"
		hasResult := op.EndMs != 0 && (op.Type == TypeStep || op.Type == TypeInvoke)
		failed := op.Status == Failed // the repair repeats it
		if hasResult && !failed && op.Name == "" && !sdkOwned[op.ParentId] {
			return true
		}
	}
	return false
}

// successor returns the version for a repair.
func successor(view *state.View, h *durablepb.Execution, qualifier string) (*state.Version, error) {
	qualifier = cmp.Or(qualifier, h.Qualifier, string(state.Live))
	v, err := view.Resolve(state.AppName(h.App), state.FunctionName(h.Function), qualifier, rand.Float64())
	if err != nil {
		return nil, conflict("execution %s cannot go on with %s:%.64s: %v", h.Name, h.Function, qualifier, err)
	}
	if !v.Config.GetDurable() {
		return nil, conflict("execution %s cannot go on with %s, which is not durable", h.Name, v.Key)
	}
	return v, nil
}

func (e *Engine) awaitTrial(ctx context.Context, x *durablepb.Execution) (_ *durablepb.Execution, err error) {
	waiting, cancel := context.WithTimeout(ctx, trialWait)
	defer cancel()
	defer context.AfterFunc(e.stopping, cancel)()
	for polls := backoff.New(20*time.Millisecond, 500*time.Millisecond); x.Trial != nil; {
		if !polls.Wait(waiting) {
			return nil, errdefs.New(errdefs.ErrOutcomeUnknown, fmt.Sprintf(
				"execution %s still waits for its running step or for an instance of version %d; see `covey execution show %s %[1]s`", x.Name, x.Version, x.Function))
		}
		if x, _, err = e.head(ctx, RefOf(x)); err != nil {
			return nil, err
		}
	}
	if x.Refusal != "" {
		return nil, conflict("execution %s stays on version %d, because %s", x.Name, x.Version, x.Refusal)
	}
	return x, nil
}

func hasFailed(status string) bool { return status == Failed || status == TimedOut }

// repair puts a version on trial.
func (c *change) repair(v *state.Version, blamed culprits, reason string) error {
	h := c.head
	number := uint64(v.Key.Number)
	trial := cmp.Or(h.Trial, &durablepb.Trial{Version: h.Version, Status: h.Status, Pause: h.Pause, Error: c.operations[0].Error})
	switch {
	case hasFailed(h.Status):
		c.reopen(blamed)
	case c.ended(), number == h.Version:
		return c.resume(reason)
	case h.GetInvocation().GetTrial():
		return conflict("execution %s is being resumed on version %d; try again", h.Name, h.Version)
	}
	c.unpause()
	c.recordResumption(strings.TrimSuffix(fmt.Sprintf("on version %d: %s", number, reason), ": "))
	h.FirstVersion = cmp.Or(h.FirstVersion, h.Version)
	h.Version = number
	h.Trial = trial
	h.Refusal = ""
	if more := int64(v.Config.GetDurableTimeoutMs()) - h.TimeoutMs; more > 0 {
		h.TimeoutMs = h.TimeoutMs + more
		h.DeadlineMs = h.DeadlineMs + more
	}
	h.Runnable = true
	h.Failures = 0
	if h.Invocation != nil {
		h.Invocation.Yield = true
	} else { // its message, if any, may be waiting out a backoff
		h.Generation++
		h.Queued = false
	}
	return nil
}

// reopen undoes an execution's end, and the failures that led to it. Those are the ones after which their
// context began nothing more. The code has handled any other, so a replay must see it again. A blamed map counts
// as failed. Its other items keep their results, and go on where the map has left them.
func (c *change) reopen(blamed culprits) {
	newest := map[string]uint32{} // by context, the first entry of its last operation
	for _, op := range c.operations {
		newest[op.ParentId] = op.FirstEntry
	}
	c.head.EndMs = 0
	c.head.DeadlineMs = c.now + c.head.TimeoutMs
	reopened := map[string]bool{"": true}
	inMap := map[string]bool{} // the blamed maps that are reopened, and the contexts within them
	for i, op := range c.operations {
		fatal := hasFailed(op.Status) && op.Entry >= newest[op.ParentId]
		fatal = reopened[op.ParentId] && (fatal || blamed[op.Id] && (op.Status == Succeeded || inMap[op.ParentId]))
		inMap[op.Id] = inMap[op.ParentId] || fatal && blamed[op.Id]
		if op.Type == TypeContext && op.Status == Started && inMap[op.ParentId] {
			reopened[op.Id] = reopened[op.ParentId] // the map has ended before this item could record its failure
		}
		// The call has never begun, still runs, or has failed without the code seeing it.
		unanswered := op.Type == TypeInvoke && op.EndMs == 0 && (op.Held == "" && op.Status == Started || hasFailed(op.Held))
		if op.Type == TypeCallback || !fatal && !unanswered {
			continue
		}
		op = c.edit(i)
		op.Held = ""
		op.ReplayChildren = false
		op.Status = Ready
		op.EndMs = 0
		op.Attempt = 0
		op.Result = nil
		op.Error = nil
		if op.Type == TypeExecution || op.Type == TypeContext {
			op.Status = Started
			reopened[op.Id] = true
		}
		c.record(&durablepb.Entry{Operation: op})
	}
}

// misfit returns why the response of a trial shows that its code does not fit the history, or nil.
func (s snapshot) misfit(out output) *Failure {
	waiting := !hasFailed(s.head.Trial.Status) && slices.ContainsFunc(s.operations, Waits)
	switch {
	case out.Status == Succeeded && (waiting || s.endsInBarrier("")):
		return &Failure{Message: "it returns before the end of the history"}
	case out.Status == Succeeded, out.Status == Pending:
		return nil
	}
	return cmp.Or(out.Error, &Failure{Message: "its response does not come from the durable execution SDK"})
}

// judge refuses an update by which a version on trial skips a part of the history. Any other update ends
// the trial in the version's favour, unless other branches may still find that they do not fit.
func (c *change) judge(u *Update) error {
	if c.head.Trial == nil || !c.head.Invocation.Trial {
		return nil
	}
	scope := u.ID
	if u.Type == TypeExecution {
		scope = ""
	}
	if u.Action != actionStart && c.endsInBarrier(scope) {
		return invalid("it ends before the end of its history: %.300s", cmp.Or(u.Error.String(), "it returns"))
	}
	irreversible := u.Type == TypeStep || u.Type == TypeExecution // a runtime without the hold has run the step
	open := c.unfinished()
	branching := slices.ContainsFunc(c.operations, func(op *durablepb.Operation) bool { return forks(op) && open[op.Id] && op.Id != u.ID })
	if irreversible || !branching {
		c.head.Trial = nil
	}
	return nil
}

// endsInBarrier reports whether a trial sees the last operation of a context as waiting, so that
// fitting code cannot leave the context. "" is the top level.
func (s snapshot) endsInBarrier(scope string) bool {
	for _, op := range slices.Backward(s.forTrial()[:len(s.operations)]) {
		if op.ParentId == scope {
			return op.Status == Pending && op.Entry <= s.head.Invocation.Replays
		}
	}
	return false
}

// refuse ends a trial that has failed, and restores the execution's version, status and error.
func (c *change) refuse(why *Failure) {
	h := c.head
	trial := c.head.Trial
	h.Refusal = clip(fmt.Sprintf("version %d cannot replay its history: %s", h.Version, why), maxReason)
	h.Version = trial.Version
	h.Trial = nil
	if hasFailed(trial.Status) {
		var first Failure
		if json.Unmarshal(trial.Error.GetData(), &first) == nil { // of an error in a blob, the dead letter gets the refusal
			why = &first
		}
		c.end(trial.Status, c.now, nil, why)
		c.operations[0].Error = trial.Error
		return
	}
	if trial.Pause != nil {
		trial.Pause.RequestMs = c.now
		h.Pause = trial.Pause
		h.Status = Pausing
	}
	c.release()
}

// forTrial returns the operations as a version on trial sees them. The unfinished ones and the last of
// each open context seem to wait, so that the replay ends there. The JavaScript SDK reports code that
// does not fit, but lets it run on, so the hold stops the steps that it has in other places.
func (s snapshot) forTrial() []*durablepb.Operation {
	last := map[string]int{}
	open := s.unfinished()
	for i, op := range s.operations {
		last[op.ParentId] = i
	}
	shown := slices.Clone(s.operations)
	for i, op := range shown {
		barrier := op.EndMs == 0 || last[op.ParentId] == i && op.Type != TypeContext
		if i > 0 && barrier && open[op.ParentId] {
			shown[i] = &durablepb.Operation{
				Id: op.Id, ParentId: op.ParentId, Name: op.Name, Type: op.Type, SubType: op.SubType, CallbackId: op.CallbackId, Entry: op.Entry,
				Status: Pending, StartMs: op.StartMs, DueMs: s.head.Invocation.StartMs + (24 * time.Hour).Milliseconds(),
			}
		}
	}
	hold := s.hold()
	hold.Name = "trial"
	return append(shown, hold)
}
