package management

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/deploy"
)

const (
	// maxAppSpec bounds the description of an app, in bytes. Its release must fit in one Raft command.
	maxAppSpec = 3 << 20
	// parallelChecks is how many versions a rollback starts at once.
	parallelChecks = 4
)

// Releases plans, commits and rolls back the changes of whole apps. It is safe for concurrent use.
type Releases struct {
	// Triggers provides the event system, the domains and the connections.
	Triggers   *Triggers
	Deployer   *deploy.Deployer
	Executions Executions
}

// Routes lists the endpoints that s serves.
func (s *Releases) Routes() []rest.Route {
	const app = "/v1/apps/{app}"
	return []rest.Route{
		// PlanRelease compares an app with a description, and changes nothing. Its error lists every missing secret, domain and
		// permission. Create a staged version of each function that has a step, and then call CreateRelease.
		{Method: "POST", Path: app + "/plan", Action: auth.Deploy, Unaudited: true, Handle: s.plan, In: wire.AppSpec{}, Out: wire.Plan{}},
		// CreateRelease makes all changes of a plan at once, and waits until the app's sources capture events. It
		// creates no release if nothing changes, so repeating it is safe.
		{Method: "POST", Path: app + "/releases", Action: auth.Deploy, Handle: s.create, In: wire.ReleaseRequest{}, Out: wire.Plan{}},
		// Releases lists an app's last ten releases, newest first.
		{Method: "GET", Path: app + "/releases", Action: auth.Read, Handle: s.list, Out: wire.List[wire.Release]{}, Params: "consistent brief"},
		// Release describes a release.
		{Method: "GET", Path: app + "/releases/{release}", Action: auth.Read, Handle: s.get, Out: wire.Release{}, Params: "consistent"},
		// RollbackApp returns an app to the versions and triggers of an earlier release. It keeps the sources, and pauses
		// newer triggers. Repeating it is safe if the request names the release.
		{Method: "POST", Path: app + "/rollback", Action: auth.Deploy, Handle: rest.WithBody(s.rollback), In: wire.AppRollback{}, Out: wire.Plan{}},
	}
}

// briefRelease leaves out what grows with the size of the app.
func briefRelease(r *clusterpb.Release) wire.Release {
	out := wire.Release{
		App: r.GetApp(), Number: state.ReleaseNumber(r), Created: time.UnixMilli(r.GetCreatedUnixMs()).UTC(),
		By: r.GetActor().GetDescription(), Commit: r.GetCommit(), Changes: r.GetChanges(),
	}
	if deploy.RestoresApp(r) {
		out.Restores = r.GetRestores()
	}
	if out.By == "" {
		out.By = r.GetActor().GetId()
	}
	return out
}

func releaseView(r *clusterpb.Release) wire.Release {
	out := briefRelease(r)
	out.Versions, out.Canaries = map[string]uint64{}, map[string]string{}
	for _, v := range r.GetVersions() {
		out.Versions[v.GetFunction()] = v.GetVersion()
		if v.GetOther() != 0 {
			out.Canaries[v.GetFunction()] = state.Traffic(v)
		}
	}
	for _, t := range r.GetTriggers() {
		out.Triggers = append(out.Triggers, t.GetName())
	}
	return out
}

func (s *Releases) list(c *rest.Request) error {
	q, describe := c.Query(), releaseView
	if q.Bool("brief") {
		describe = briefRelease
	}
	if q.Err != nil {
		return q.Err
	}
	out := wire.List[wire.Release]{Items: []wire.Release{}}
	for _, r := range c.View().Releases(rest.AppOf(c.R)) {
		out.Items = append(out.Items, describe(r))
	}
	return c.Reply(http.StatusOK, out)
}

func (s *Releases) get(c *rest.Request) error {
	return getResource(c, func(_ *state.View, r *clusterpb.Release) wire.Release { return releaseView(r) })
}

func (s *Releases) plan(c *rest.Request) error {
	var in wire.AppSpec
	if err := c.DecodeUpTo(&in, maxAppSpec); err != nil {
		return err
	}
	now, err := s.situation(c)
	if err != nil {
		return err
	}
	p, err := s.planRelease(c, now, &in)
	if err != nil {
		return err
	}
	p.Databases = s.Deployer.LostDatabases(c.R.Context(), p.Before, p.After, now.App)
	return c.Reply(http.StatusOK, p.Plan)
}

func (s *Releases) create(c *rest.Request) error {
	var in wire.ReleaseRequest
	if err := c.DecodeUpTo(&in, maxAppSpec); err != nil {
		return err
	}
	now, err := s.situation(c)
	if err != nil {
		return err
	}
	p, err := s.planRelease(c, now, &in.AppSpec)
	// A repeated request has an outdated base too, but finds nothing left to change, and succeeds.
	outdated := in.Base != now.Base(in.Only)
	nothingToDo := err == nil && len(p.Steps) == 0
	switch {
	case outdated && !nothingToDo:
		return state.Raced(now.App)
	case err != nil:
		return err
	case len(p.Staged) > 0:
		return rest.Error(http.StatusConflict, wire.CodeConflict, "function "+p.Staged[0].GetName()+" needs a staged version; deploy again")
	}
	for _, step := range p.Steps {
		if step.Risk() != "" && !slices.Contains(in.Confirmed, step.Kind+"/"+step.Name) {
			return rest.Error(http.StatusConflict, wire.CodeConflict, "nothing was changed, because this would now "+step.Risk()+"; deploy again, and confirm it")
		}
	}
	p.Commit.Release.Commit = fmt.Sprintf("%.80s", in.Commit)
	if !in.NoCheck {
		s.warm(c, p)
	}
	return s.commit(c, p)
}

func (s *Releases) rollback(c *rest.Request, in wire.AppRollback) error {
	if in.DryRun {
		c.DryRun()
	}
	now, err := s.situation(c)
	if err != nil {
		return err
	}
	p, err := deploy.PlanRollback(now, in)
	if err != nil {
		return err
	}
	if err := s.askServers(c, p); err != nil {
		return err
	}
	if in.DryRun {
		if err := s.Deployer.KeepDatabases(c.R.Context(), p.Before, p.After, now.App); err != nil {
			return err
		}
		return c.Reply(http.StatusOK, p.Plan)
	}
	outdated := in.Base != "" && in.Base != p.Base
	if outdated && len(p.Steps) > 0 {
		return state.Raced(now.App)
	}
	for _, step := range p.Steps {
		if step.Risk() != "" && in.Base == "" {
			return rest.Error(http.StatusConflict, wire.CodeConflict, "nothing was changed, because this would "+step.Risk()+"; to confirm it, send the base of a dry run")
		}
	}
	checks, ctx := errgroup.WithContext(c.R.Context())
	checks.SetLimit(parallelChecks)
	warnings := make([][]string, len(p.Commit.GetVersions()))
	for i, v := range p.Commit.GetVersions() {
		if version := p.Version(v.GetFunction(), v.GetVersion()); version != nil {
			checks.Go(func() (err error) {
				warnings[i], err = s.Deployer.Recheck(ctx, p.Before, version, !in.NoCheck)
				return err
			})
		}
	}
	if err := checks.Wait(); err != nil {
		return err
	}
	for i, v := range p.Commit.GetVersions() {
		for _, warning := range warnings[i] {
			p.Warnings = append(p.Warnings, "function "+v.GetFunction()+": "+warning)
		}
	}
	if !in.NoCheck {
		s.warm(c, p)
	}
	return s.commit(c, p)
}

// warm starts the instances that the traffic of a plan's versions needs.
func (s *Releases) warm(c *rest.Request, p *deploy.Plan) {
	var warming sync.WaitGroup
	for _, v := range p.Commit.GetVersions() {
		if version := p.Version(v.GetFunction(), v.GetVersion()); version != nil {
			warming.Go(func() { s.Deployer.Instances.Warm(c.R.Context(), p.Before, deploy.ToLive(p.Before, version)) })
		}
	}
	warming.Wait()
}

// commit proposes a plan's release, if it changes anything. It then updates the event system, and waits until the sources capture changes.
func (s *Releases) commit(c *rest.Request, p *deploy.Plan) error {
	engines := s.Triggers.Connector
	p.Release = state.ReleaseNumber(p.Before.CurrentRelease(rest.AppOf(c.R)))
	c.Confirm(deploy.Risks(p.Before, p.After, rest.AppOf(c.R))) // the plan's steps name them
	var index uint64
	propose := func() error {
		if !p.Required {
			return nil
		}
		result, err := c.Propose(&clusterpb.Command{Op: &clusterpb.Command_CommitRelease{CommitRelease: p.Commit}})
		if err != nil {
			return err
		}
		p.Release = result.GetRevision()
		index = result.GetIndex()
		s.follow(c, p, index)
		return nil
	}
	// The leader normally frees a deleted trigger's resources on the external server. It needs the connection
	// for that, so if the release deletes a connection too, this request frees them.
	deletesConnection := slices.ContainsFunc(p.Commit.GetDeletes(), func(del *clusterpb.Delete) bool {
		return del.GetResource().GetConnection() != nil
	})
	for _, del := range p.Commit.GetDeletes() {
		old := p.Before.Trigger(rest.AppOf(c.R), del.GetResource().GetTrigger().GetName())
		ends := old != nil && p.After.BacklogTrigger(rest.AppOf(c.R), state.BacklogOf(old)) == nil
		if ends && deletesConnection {
			inner := propose
			propose = func() error {
				return deleteAndRelease(c, engines, p.Before, events.Name(events.KindTrigger, p.App, state.BacklogOf(old)), inner)
			}
		}
	}
	if err := propose(); err != nil {
		return err
	}
	removesFunction := slices.ContainsFunc(p.Commit.GetVersions(), func(v *clusterpb.LiveVersion) bool { return v.GetVersion() == 0 })
	if removesFunction {
		s.Executions.reconcile(c, p.Before, "")
	}
	if err := s.handOver(c, p, state.Index(index)); err != nil {
		return err
	}
	for _, key := range p.Captures {
		revision := p.Before.Source(key).GetRevision()
		if p.After.Source(key).GetRevision() != revision {
			revision = index
		}
		if err := warnIfPaused(c, engines.AwaitSource(c.R.Context(), key, revision)); err != nil {
			return rest.Error(http.StatusConflict, wire.CodeConflict,
				fmt.Sprintf("release %d is live, but %s/%s does not capture changes yet: %v; deploy again to wait for it", p.Release, key.Kind, key.Name, err))
		}
	}
	return c.Reply(http.StatusOK, p.Plan)
}

// handOver waits until the objects of a plan's Workers have moved. It includes those that stay as they are, so that a repeated request waits too.
func (s *Releases) handOver(c *rest.Request, p *deploy.Plan, index state.Index) error {
	var names []state.FunctionName
	for name := range p.Versions {
		names = append(names, state.FunctionName(name))
	}
	for _, v := range p.Commit.GetVersions() {
		names = append(names, state.FunctionName(v.GetFunction()))
	}
	slices.Sort(names)
	warnings, err := s.Deployer.HandOver(c.R.Context(), p.Before, max(index, p.Before.Index()), rest.AppOf(c.R), slices.Compact(names)...)
	p.Warnings = append(p.Warnings, warnings...)
	return err
}

// follow applies a committed release to the event system.
// If that fails, the leader applies it later, as of the time of the commit.
func (s *Releases) follow(c *rest.Request, p *deploy.Plan, index uint64) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.R.Context()), time.Minute)
	defer cancel()
	for _, put := range p.Commit.GetPuts() {
		if t := put.GetResource().GetTrigger(); t != nil {
			for _, warning := range s.Triggers.begin(ctx, t, index) {
				p.Warnings = append(p.Warnings, "trigger "+t.GetName()+": "+warning)
			}
		}
	}
	for _, step := range p.Steps {
		taken := p.After.Owner(rest.AppOf(c.R), state.FunctionName(step.Name)) != nil // by a task
		if step.Kind == "function" && step.Action == "removed" && !taken {
			if warning := orphanedCalls(ctx, s.Triggers.Events, state.FunctionKey{App: rest.AppOf(c.R), Name: state.FunctionName(step.Name)}); warning != "" {
				p.Warnings = append(p.Warnings, warning)
			}
		}
	}
	for _, txn := range trigger.Follow(p.Before, s.Triggers.Control.View(), rest.AppOf(c.R)) {
		if s.Triggers.Events != nil {
			if _, err := s.Triggers.Events.Commit(ctx, txn); err != nil {
				p.Warnings = append(p.Warnings, "the subscriptions will follow once the event system answers: "+err.Error())
				break
			}
		}
	}
}
