package durable

import (
	"slices"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/durable/durablepb"
)

// This file ends invocations without cutting a step. See events/durable/DESIGN.md.

// yieldAfter is the age at which an invocation should end. It leaves time for its running steps.
const yieldAfter = state.DurableExtension / 4

// hold returns the operation after which Covey's runtimes let the SDK begin no new step. It is in no
// history, and the SDKs themselves ignore it. The other half is in plugins/sdk: hold.cjs and _hold.py.
func (s snapshot) hold() *durablepb.Operation {
	at := s.head.Invocation.StartMs
	return &durablepb.Operation{Id: "covey-hold", Type: TypeStep, SubType: "CoveyHold", Status: Succeeded, StartMs: at, EndMs: at, Entry: 1}
}

// yield asks an invocation to end once no step is running.
func (c *change) yield(requestID string) {
	if inv := c.head.Invocation; inv != nil && inv.RequestId == requestID {
		inv.Yield = true
	}
}

// betweenSteps reports whether the function runs no step until it has the response to a batch. The SDKs
// wait for the checkpoint that ends a step, but not for the one that starts it.
func (s snapshot) betweenSteps(batch []Update) bool {
	if len(batch) == 0 {
		return false
	}
	last := &batch[len(batch)-1]
	if last.Type != TypeStep || last.Action == actionStart {
		return false
	}
	return s.idleBesides(s.operations[s.find(last.ID)].ParentId)
}

// beforeCall reports whether a batch would begin a chained call while no step runs. The hold stops only steps.
func (s snapshot) beforeCall(batch []Update) bool {
	has := func(kind string) bool {
		return slices.ContainsFunc(batch, func(u Update) bool { return u.Type == kind })
	}
	if !has(TypeInvoke) || has(TypeStep) || has(TypeExecution) {
		return false
	}
	if first := batch[0]; first.Action == actionStart {
		return s.idleBesides(first.ParentID)
	}
	return s.idleBesides(batch[0].ID)
}

// idleBesides reports whether the function is at work only in one context and those around it.
func (s snapshot) idleBesides(parent string) bool {
	open := s.unfinished()
	for _, op := range slices.Backward(s.operations[1:]) {
		if op.Id == parent && !forks(op) {
			parent = op.ParentId
		} else if open[op.Id] && op.Status == Started && !external(op) {
			return false // another branch is at work
		}
	}
	return true
}

// forks reports whether a context has branches. One can be at work before it has recorded anything.
func forks(op *durablepb.Operation) bool { return op.SubType == "Map" || op.SubType == "Parallel" }
