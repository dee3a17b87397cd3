package deploy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/client/wire"
)

// PlanRollback plans the return to a release. With 0 it chooses the newest earlier one that no
// rollback has left. The error lists every problem, for the client.
func PlanRollback(s Situation, number uint64) (*Plan, error) {
	p := s.planner("")
	to := s.View.Release(s.App, number)
	if number == 0 {
		to = previous(p.history)
	}
	switch {
	case to == nil && number == 0:
		return nil, errdefs.New(errdefs.ErrConflict,
			fmt.Sprintf("app %s has no earlier release that has not been rolled back; see `covey app releases`, and choose one with --to", p.app))
	case to == nil:
		return nil, errdefs.New(errdefs.ErrNotFound, fmt.Sprintf("app %s has no release %d; it keeps the last %d, which `covey app releases` shows", p.app, number, state.KeepReleases))
	case to.GetIncomplete():
		return nil, errdefs.New(errdefs.ErrConflict, "the triggers of release "+to.GetName()+" were too large to keep; deploy its files again")
	}
	p.Restores = state.ReleaseNumber(to)
	p.Required = to != p.last && p.last.GetRestores() != p.Restores // or the next rollback would come here again
	p.Commit.Release = &clusterpb.Release{
		App: p.App, Restores: p.Restores, Commit: to.GetCommit(), Origins: to.GetOrigins(), Connections: p.last.GetConnections(),
		Declared: slices.Compact(slices.Sorted(slices.Values(slices.Concat(to.GetDeclared(), p.last.GetDeclared())))),
	}
	for _, v := range to.GetVersions() {
		if p.deletedSince(to, v.GetFunction()) {
			p.warn("function %s has been deleted since release %s, so it and its triggers stay as they are", v.GetFunction(), to.GetName())
			continue
		}
		p.useVersion(v)
	}
	p.keepData(to)
	needed := p.restoreTriggers(to)
	for _, f := range p.Before.Functions(p.app) {
		if needed[string(f.Name)] || state.LiveIn(to, string(f.Name)) != nil {
			continue
		} else if backlog := p.unfinished(f); backlog != "" || len(p.Before.Pinned(f.Key())) == 0 {
			p.warn("function %s stays, because removing it would lose %s", f.Name, cmp.Or(backlog, "its code"))
		} else {
			p.removeFunction(f, "")
		}
	}
	for _, step := range p.Steps {
		if step.Deletes != "" {
			p.bad("the rollback would delete %s; deploy the files of release %s instead", step.Deletes, to.GetName())
		}
	}
	return p.verify()
}

// deletedSince reports whether a function of a release has been deleted with all its versions. Its name may be in use again.
func (p *planner) deletedSince(r *clusterpb.Release, function string) bool {
	f, live := p.Before.StoredFunction(state.FunctionKey{App: p.app, Name: state.FunctionName(function)}), state.LiveIn(r, function)
	gone := live != nil && p.Version(function, live.GetVersion()) == nil
	return gone && (f == nil || f.Created.UnixMilli() > r.GetCreatedUnixMs())
}

// rollsBack reports whether the plan is a rollback. Undoing changes is its purpose, so it asks for no confirmation.
func (p *planner) rollsBack() bool { return p.Restores != 0 }

// previous returns the default target of a rollback, or nil. history is newest first.
func previous(history []*clusterpb.Release) *clusterpb.Release {
	for i := 1; i < len(history); i++ {
		r := history[i]
		left := func(later *clusterpb.Release) bool { return rolledBack(r, later) }
		// A canary that has ended or grown has the version from which the user wants to get away.
		oldCanary := func(v *clusterpb.LiveVersion) bool {
			return v.GetOther() != 0 && !state.SameTraffic(v, state.LiveIn(history[0], v.GetFunction()))
		}
		if !slices.ContainsFunc(history[:i], left) && !slices.ContainsFunc(r.GetVersions(), oldCanary) {
			return r
		}
	}
	return nil
}

// rolledBack reports whether a later release has undone r. One that restores r stands for it from then on.
func rolledBack(r, later *clusterpb.Release) bool {
	if later.GetRestores() != 0 {
		return later.GetRestores() <= state.ReleaseNumber(r)
	}
	return slices.ContainsFunc(later.GetWithdrawn(), func(bad *clusterpb.LiveVersion) bool {
		live := state.LiveIn(r, bad.GetFunction())
		return live.GetVersion() == bad.GetVersion() || live.GetOther() == bad.GetVersion()
	})
}

// restoreTriggers brings back a release's triggers, and pauses the newer ones. It returns the functions of those.
func (p *planner) restoreTriggers(to *clusterpb.Release) map[string]bool {
	var wanted []*clusterpb.Trigger
	stays := func(t *clusterpb.Trigger) bool { return p.deletedSince(to, t.GetFunction()) }
	for _, old := range slices.DeleteFunc(slices.Clone(to.GetTriggers()), stays) {
		for _, name := range trigger.SourcesOf(old) {
			if kind, short, _ := strings.Cut(name, "/"); p.Before.Source(state.SourceKey{Kind: state.SourceKind(kind), App: p.app, Name: short}) == nil {
				p.bad("release %s needs %s, which has been deleted; run `%s`", to.GetName(), name, state.SourceCommand("create", string(p.app), kind, short))
			}
		}
		t := state.DefinitionOf(old)
		t.ByHand, wanted = old.GetByHand(), append(wanted, t)
	}
	needsName := func(t *clusterpb.Trigger) bool {
		return slices.ContainsFunc(wanted, func(w *clusterpb.Trigger) bool { return w.GetName() == t.GetName() })
	}
	functions := map[string]bool{}
	for _, t := range p.triggers(p.Before.Triggers(p.app), wanted) {
		functions[t.GetFunction()] = true
		kept, step := proto.CloneOf(t), wire.PlanStep{Action: "paused", Kind: "trigger", Name: t.GetName()}
		if needsName(t) {
			kept.Name, kept.Backlog, kept.Revision = fmt.Sprintf("%.40s-release-%s", t.GetName(), p.last.GetName()), state.BacklogOf(t), 0
			step.Name, step.Changes = kept.GetName(), []wire.Change{{Setting: "name", From: t.GetName(), To: kept.GetName()}}
		} else if t.GetPaused() || stays(t) {
			continue
		}
		kept.Paused = true
		p.put(kept, kept.GetRevision())
		p.step(step, "")
	}
	return functions
}

// keepData brings back the connections that a release had, and warns about the settings that stay as they are.
func (p *planner) keepData(to *clusterpb.Release) {
	stays := func(name string, changes []wire.Change) {
		for _, c := range changes {
			p.warn("%s keeps its %s of %s; release %s had %s", name, c.Setting, cmp.Or(c.To, "none"), to.GetName(), cmp.Or(c.From, "none"))
		}
	}
	for _, c := range to.GetConnections() {
		if now := p.Before.Connection(p.app, c.GetName()); now != nil {
			stays("connection/"+c.GetName(), connectionChanges(c, now))
			continue
		}
		p.needSecrets(c.GetPasswordSecret(), c.GetKeySecret())
		p.Commit.Release.Connections = append(slices.Clip(p.Commit.Release.Connections), c)
		p.connection(c)
	}
	for _, s := range to.GetSources() {
		if now := p.Before.Source(state.SourceKeyOf(s)); now != nil {
			stays(s.GetKind()+"/"+s.GetName(), settingChanges(trigger.SourceValues(s), trigger.SourceValues(now)))
		}
	}
}
