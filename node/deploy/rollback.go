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

// PlanRollback plans the return of an app, or only of one function and its triggers, to a release.
// The error lists every problem, for the client.
func PlanRollback(s Situation, in wire.AppRollback) (*Plan, error) {
	only := in.Only
	number := in.To
	p := s.planner(only)
	to := s.View.Release(s.App, number)
	if number == 0 {
		to = p.scope(only).previous(p.history)
	}
	switch {
	case only != "" && p.live(only) == nil:
		return nil, errdefs.New(errdefs.ErrNotFound, fmt.Sprintf("app %s has no function %s; name the function to roll back", p.app, only))
	case only != "" && state.LiveIn(to, only) == nil:
		return nil, errdefs.New(errdefs.ErrConflict, fmt.Sprintf("function %s has no matching earlier release among its app's last %d releases; "+
			"see `covey release list`, or roll back only its version with `covey rollback %s/%[1]s`", only, state.KeepReleases, p.app))
	case to == nil && number == 0:
		return nil, errdefs.New(errdefs.ErrConflict,
			fmt.Sprintf("app %s has no earlier release that has not been rolled back; see `covey release list`, and choose one with --to", p.app))
	case to == nil:
		return nil, errdefs.New(errdefs.ErrNotFound, fmt.Sprintf("app %s has no release %d; it keeps the last %d, which `covey release list` shows", p.app, number, state.KeepReleases))
	case to.GetIncomplete():
		return nil, errdefs.New(errdefs.ErrConflict, "the triggers of release "+to.GetName()+" were too large to store, so you cannot roll back to it; deploy its files again")
	}
	p.Restores = state.ReleaseNumber(to)
	p.Required = to != p.last && p.last.GetRestores() != p.Restores // or the next rollback would come here again
	p.Commit.Release = p.restoring(to)
	to = p.scope(only).of(to)
	for _, v := range to.GetVersions() {
		if p.deletedSince(to, v.GetFunction()) {
			p.warn("function %s has been deleted since release %s, so it and its triggers stay as they are", v.GetFunction(), to.GetName())
			continue
		}
		p.useVersion(v)
	}
	p.keepData(to)
	needed := p.restoreTriggers(to)
	arriving := p.arriving()
	for _, f := range p.Before.Functions(p.app) {
		if only != "" || state.LiveIn(to, string(f.Name)) != nil {
			continue
		} else if slices.ContainsFunc(f.LiveEntries(), func(entry *state.Version) bool { return arriving[string(entry.Name())] != "" }) {
			p.removeFunction(f, p.unfinished(f)) // the release needs one of its names
		} else if needed[string(f.Name)] {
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
	p.tasks()
	if only == "" {
		p.askAboutOwnDeploys(to)
	}
	if only == "" && number == 0 {
		p.askAboutSkipped()
	}
	p.askAboutProject(only, clip(in.Project))
	return p.verify()
}

// restoring returns the record of the release that returns to another.
func (p *planner) restoring(to *clusterpb.Release) *clusterpb.Release {
	if only := p.Commit.GetFunction(); only != "" { // the state adds what belongs to the rest of the app
		r := &clusterpb.Release{App: p.App, Restores: p.Restores, Withdrawn: []*clusterpb.LiveVersion{{Function: only}}}
		if origin := originIn(to, only); origin != nil && !proto.Equal(origin, originIn(p.last, only)) {
			r.Origins = map[string]*clusterpb.Origin{only: origin}
		}
		return r
	}
	return &clusterpb.Release{
		App: p.App, Restores: p.Restores, Commit: to.GetCommit(), Origins: to.GetOrigins(), Connections: p.last.GetConnections(),
		Declared: slices.Compact(slices.Sorted(slices.Values(slices.Concat(to.GetDeclared(), p.last.GetDeclared())))),
	}
}

// askAboutOwnDeploys marks the steps that change a function which the app's file has not deployed, or its triggers.
// It may be a colleague's.
func (p *planner) askAboutOwnDeploys(to *clusterpb.Release) {
	for i, step := range p.Steps {
		for _, function := range p.functionsOf(step, to) {
			ofFile := slices.Contains(p.last.GetDeclared(), function) && p.last.GetOrigins()[function] == nil
			if !ofFile && p.live(function) != nil {
				p.Steps[i].Overwrites = fmt.Sprintf("function %s/%s, which was deployed on its own", p.app, function)
			}
		}
	}
}

// askAboutProject asks if the folder that has chosen the rollback's target is not the one that deployed it.
func (p *planner) askAboutProject(only, project string) {
	last := originIn(p.last, only).GetProject()
	if len(p.Steps) > 0 && completeProject(project, last) != completeProject(last, project) {
		p.step(wire.PlanStep{Action: "changed", Kind: "app", Name: p.App, Overwrites: "what another project has deployed to app " + p.App}, "undoes a deploy of "+last)
	}
}

// functionsOf returns the functions that a step of the return to a release affects. It may include "".
func (p *planner) functionsOf(step wire.PlanStep, to *clusterpb.Release) (functions []string) {
	switch step.Kind {
	case "function":
		return []string{step.Name}
	case "trigger":
		for _, t := range slices.Concat(to.GetTriggers(), p.Before.Triggers(p.app)) {
			if t.GetName() == step.Name {
				functions = append(functions, p.ownerOf(t.GetFunction()))
			}
		}
	}
	return functions
}

// askAboutSkipped asks if the rollback undoes several changes, because one function's rollback has ruled out the releases between.
func (p *planner) askAboutSkipped() {
	var undone []string
	skips := false
	for i, r := range p.history {
		left := func(later *clusterpb.Release) bool { return RestoresApp(later) && p.scope("").rolledBack(r, later) }
		switch {
		case state.ReleaseNumber(r) <= p.Restores:
		case len(r.GetWithdrawn()) > 0:
			skips = true
		case !slices.ContainsFunc(p.history[:i], left):
			undone = append(undone, r.GetName())
		}
	}
	if skips && len(undone) > 1 && len(p.Steps) > 0 {
		releases := "releases " + strings.Join(undone, ", ")
		p.step(wire.PlanStep{Action: "changed", Kind: "app", Name: p.App, Overwrites: "the changes of " + releases}, "undoes "+releases)
	}
}

// deletedSince reports whether a function of a release has been deleted with all its versions. Its name may be in use again.
func (p *planner) deletedSince(r *clusterpb.Release, function string) bool {
	f := p.Before.StoredFunction(state.FunctionKey{App: p.app, Name: state.FunctionName(function)})
	live := state.LiveIn(r, function)
	gone := live != nil && p.Version(function, live.GetVersion()) == nil
	return gone && (f == nil || f.Created.UnixMilli() > r.GetCreatedUnixMs())
}

// rollsBack reports whether the plan is a rollback. Undoing changes is its purpose, so it does not ask about those made by hand.
func (p *planner) rollsBack() bool { return p.Restores != 0 }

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
		wanted = append(wanted, t)
		t.ByHand = old.GetByHand()
	}
	needsName := func(t *clusterpb.Trigger) bool {
		return slices.ContainsFunc(wanted, func(w *clusterpb.Trigger) bool { return w.GetName() == t.GetName() })
	}
	functions := map[string]bool{}
	var present []*clusterpb.Trigger
	for _, t := range p.Before.Triggers(p.app) {
		if p.scope(p.Commit.GetFunction()).covers(t.GetFunction()) {
			present = append(present, t)
		} else if needsName(t) {
			p.bad("trigger %s now belongs to %s; deploy the earlier files with another name for it", t.GetName(), trigger.Target(t))
		}
	}
	for _, t := range p.triggers(present, wanted) {
		functions[p.ownerOf(t.GetFunction())] = true
		kept := proto.CloneOf(t)
		step := wire.PlanStep{Action: "paused", Kind: "trigger", Name: t.GetName()}
		if needsName(t) {
			kept.Name = fmt.Sprintf("%.40s-release-%s", t.GetName(), p.last.GetName())
			kept.Backlog = state.BacklogOf(t)
			kept.Revision = 0
			step.Name = kept.GetName()
			step.Changes = []wire.Change{{Setting: "name", From: t.GetName(), To: kept.GetName()}}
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
			if c.To == "" {
				p.warn("%s stays without its %s; release %s had %s", name, c.Setting, to.GetName(), c.From)
			} else {
				p.warn("%s keeps its %s of %s; release %s had %s", name, c.Setting, c.To, to.GetName(), cmp.Or(c.From, "none"))
			}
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
			stays(s.GetKind()+"/"+s.GetName(), sourceChanges(s, now))
		}
	}
}
