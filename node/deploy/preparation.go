package deploy

import (
	"context"
	"fmt"
	"slices"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/node/client/wire"
)

// progressReply is what a node says about the versions of one function.
type progressReply struct {
	Preparing []executor.Preparation
	// Running lists the versions that have an instance.
	Running []uint64
}

// Preparations lists the nodes that are preparing a version of a function, which need not exist yet.
func (s *Instances) Preparations(ctx context.Context, function state.FunctionKey) []wire.Preparation {
	out := []wire.Preparation{}
	for _, r := range s.progress.Live(ctx, function) {
		for _, p := range r.Reply.Preparing {
			out = append(out, wire.Preparation{Node: string(r.Member.ID), Name: r.Member.Name, Version: p.Key.Version, Progress: p.Progress})
		}
	}
	return out
}

// Awaited describes a preparation that the calls of a version wait for, or returns "". Small code is soon ready, so
// it asks the nodes only about large code.
func (s *Instances) Awaited(ctx context.Context, ver *state.Version) (awaited string) {
	if !state.IsLarge(ver.Config) {
		return ""
	}
	number := uint64(ver.Key.Number)
	for _, r := range s.progress.Live(ctx, ver.Key.FunctionKey()) {
		if slices.Contains(r.Reply.Running, number) {
			return ""
		}
		if r.Reply.prepares(number) && awaited == "" {
			awaited = fmt.Sprintf("node %s to prepare the code", r.Member.Name)
		}
	}
	return awaited
}

// anyPrepares reports whether a node of a plan is preparing a version.
func (s *Instances) anyPrepares(ctx context.Context, ver *state.Version, plan map[state.NodeID]int) bool {
	for _, r := range s.progress.Live(ctx, ver.Key.FunctionKey()) {
		if plan[r.Member.ID] > 0 && r.Reply.prepares(uint64(ver.Key.Number)) {
			return true
		}
	}
	return false
}

func (r progressReply) prepares(version uint64) bool {
	return slices.ContainsFunc(r.Preparing, func(p executor.Preparation) bool { return p.Key.Version == version })
}

func (s *Instances) progressHere(_ context.Context, function state.FunctionKey) (reply progressReply, _ error) {
	asked := func(key executor.Key) bool {
		return key.App == string(function.App) && key.Function == string(function.Name)
	}
	for _, p := range s.Executor.Preparations() {
		if asked(p.Key) {
			reply.Preparing = append(reply.Preparing, p)
		}
	}
	for _, in := range s.Executor.Instances() {
		if asked(in.Key) && in.State != executor.StateStarting && !slices.Contains(reply.Running, in.Key.Version) {
			reply.Running = append(reply.Running, in.Key.Version)
		}
	}
	return reply, nil
}
