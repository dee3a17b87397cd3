package deploy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/appconfig"
	"github.com/covey-dev/covey/node/client/wire"
)

// function plans a function. If in names a version, that version goes live. Otherwise it reuses a live
// version that matches in, and stages a new one if none matches or force is set.
func (p *planner) function(name string, in wire.AppFunction, force bool) {
	if in.Version != 0 {
		p.useVersion(&clusterpb.LiveVersion{Function: name, Version: in.Version})
		return
	}
	if err := state.CheckEnv(in.Env); err != nil {
		p.bad("function %s: %v", name, err)
		return
	}
	cfg, err := appconfig.ConfigOf(&in.FunctionSpec)
	if err != nil {
		p.bad("function %s: %v", name, err)
		return
	}
	if p.timeout > 0 {
		cfg.TimeoutMs = uint64(p.timeout.Milliseconds())
	}
	cfg = CompleteConfig(p.Before, p.app, cfg)
	live := p.live(name)
	step := wire.PlanStep{Action: actionOf(live != nil), Kind: "function", Name: name}
	for _, number := range []uint64{live.GetOther(), live.GetVersion()} {
		v := p.Version(name, number)
		if v == nil {
			continue
		}
		step.Changes = p.versionChanges(v, cfg, in.Env)
		// cfg may name any blob as a layer, so looking for its code would reveal what other apps store.
		if sameCode := codeOf(v.Config) == codeOf(cfg); sameCode && !p.facts.HasCode(v.Config) {
			// A client uploads only the code that the plan lists as changed.
			step.Changes = slices.Insert(step.Changes, 0, wire.Change{Setting: "code", From: "missing", To: codeOf(cfg)})
		}
		if len(step.Changes) == 0 && len(updated(v.Config)) > 0 {
			step.Changes = adopted()
		}
		if len(step.Changes) == 0 && in.Flags != nil {
			step.Changes = flagChanges(v.Config, *in.Flags)
		}
		if len(step.Changes) == 0 && !force {
			p.useVersion(&clusterpb.LiveVersion{Function: name, Version: number})
			return
		}
	}
	for _, ref := range state.SecretRefs(cfg) {
		p.needSecrets(ref.Name)
	}
	p.Staged = append(p.Staged, &clusterpb.Deploy{App: string(p.app), Name: name, Config: cfg, Staged: true})
	step.Overwrites = p.manualChanges(live, step.Changes)
	p.Warnings = append(p.Warnings, ExecutionWarnings(p.Version(name, live.GetVersion()), step.Changes)...)
	p.step(step, "")
}

// adopted is the change that marks manual settings as owned by covey.yaml, so that later deploys change them without asking.
func adopted() []wire.Change { return []wire.Change{{Setting: "set by", From: "hand", To: "deploy"}} }

// useVersion plans to route a function's calls to existing versions.
func (p *planner) useVersion(to *clusterpb.LiveVersion) {
	name := to.GetFunction()
	v := p.Version(name, to.GetVersion())
	live := p.live(name)
	if v == nil {
		p.fail(errdefs.New(errdefs.ErrNotFound, fmt.Sprintf("version %d of %s/%s has been deleted; deploy the files of that release instead", to.GetVersion(), p.app, name)))
		return
	}
	p.Versions[name] = to.GetVersion()
	if state.SameTraffic(live, to) {
		return
	}
	step := wire.PlanStep{Action: actionOf(live != nil), Kind: "function", Name: name}
	if live != nil {
		changes := p.versionChanges(p.Version(name, live.GetVersion()), v.Config, p.facts.Env(v))
		step.Changes = append([]wire.Change{{Setting: "version", From: state.Traffic(live), To: state.Traffic(to)}}, changes...)
		step.Overwrites = p.manualChanges(live, changes)
		p.Warnings = append(p.Warnings, ExecutionWarnings(p.Version(name, live.GetVersion()), changes)...)
	}
	for _, ref := range state.SecretRefs(v.Config) {
		p.needSecrets(ref.Name)
	}
	p.Commit.Versions = append(p.Commit.Versions, to)
	p.step(step, "version "+state.Traffic(to))
}

// manualChanges describes the manual change that a deploy would overwrite, or returns "". That is a canary,
// an older version that a user has made live again, or settings from `covey function update`.
func (p *planner) manualChanges(live *clusterpb.LiveVersion, changes []wire.Change) string {
	if live == nil || p.rollsBack() {
		return ""
	}
	if live.GetOther() != 0 {
		return fmt.Sprintf("the canary of function %s, version %s", live.GetFunction(), state.Traffic(live))
	}
	history := p.Before.Function(p.app, state.FunctionName(live.GetFunction())).Alias(state.Live).History
	// A rollback removes the newer versions from the history, so it does not count as such a choice.
	if slices.ContainsFunc(history, func(n uint64) bool { return n > live.GetVersion() }) {
		return fmt.Sprintf("the choice of version %d for function %s", live.GetVersion(), live.GetFunction())
	}
	var settings []string
	for _, c := range changes {
		if slices.Contains(updated(p.Version(live.GetFunction(), live.GetVersion()).Config), c.Setting) {
			settings = append(settings, c.Setting)
		}
	}
	if len(settings) == 0 {
		return ""
	}
	return fmt.Sprintf("what was set by hand in function %s (%s)", live.GetFunction(), strings.Join(settings, ", "))
}

func (p *planner) live(function string) *clusterpb.LiveVersion {
	return state.LiveOf(p.Before.Function(p.app, state.FunctionName(function)))
}

// Version returns a version of the plan's app, or nil.
func (p *Plan) Version(function string, number uint64) *state.Version {
	return p.Before.Version(state.VersionKey{App: state.AppName(p.App), Function: state.FunctionName(function), Number: state.VersionNumber(number)})
}

func (p *planner) versionChanges(before *state.Version, cfg *clusterpb.VersionConfig, env map[string]string) []wire.Change {
	all := ConfigChanges(before.Config, p.facts.Env(before), cfg, env)
	if from, to := codeOf(before.Config), codeOf(cfg); from != to {
		all = append([]wire.Change{{Setting: "code", From: from, To: to}}, all...)
	}
	return all
}

func (p *planner) removeFunction(f *state.Function, deletes string) {
	p.Commit.Versions = append(p.Commit.Versions, &clusterpb.LiveVersion{Function: string(f.Name)})
	p.step(wire.PlanStep{Action: "removed", Kind: "function", Name: string(f.Name), Deletes: deletes}, "")
}

// unfinished describes the calls and executions that are lost with a function, or returns "" if there are none.
func (p *planner) unfinished(f *state.Function) string {
	open, callers, err := p.facts.Executions(f.Key())
	p.unavailable = cmp.Or(p.unavailable, err)
	if callers != "" {
		callers = fmt.Sprintf("function %s, which the open executions of %s may call", f.Name, callers)
	}
	parts := []string{open, callers}
	arriving := p.arriving()
	for _, entry := range f.LiveEntries() {
		if !p.Provisional && arriving[string(entry.Name())] == "" {
			parts = append(parts, p.stranded(entry))
		}
	}
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), ", and ")
}
