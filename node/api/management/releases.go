package management

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/deploy"
)

const (
	// maxAppSpec bounds the description of an app, in bytes. Its release must fit in one Raft command.
	maxAppSpec = 3 << 20
	// These bound the text that a release keeps about its changes.
	maxChanges, maxChangeBytes = 200, 300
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

// AppSpec is what an app should consist of. A release removes the functions and triggers
// that it leaves out, unless Only is set. It never removes a source.
type AppSpec struct {
	// Only limits the release to one function, its triggers and the sources that they use.
	Only string `json:"only,omitempty"`
	// Prune removes that function's other triggers.
	Prune     bool                   `json:"prune,omitempty"`
	Functions map[string]AppFunction `json:"functions,omitempty"`
	// Triggers may use sources that are not listed. Those keep their settings, or get the defaults.
	Triggers map[string]wire.TriggerSpec `json:"triggers,omitempty"`
	// Sources are keyed by KIND/NAME.
	Sources map[string]AppSource `json:"sources,omitempty"`
	// Connections defines those to Kafka, NATS and PostgreSQL. One without a URL only has to exist.
	Connections map[string]ConnectionSpec `json:"connections,omitempty"`
	// Secrets names those that must exist, besides the ones that functions and connections name.
	Secrets []string `json:"secrets,omitempty"`
	// Force plans a new version of every function.
	Force bool `json:"force,omitempty"`
	// FailOn is a threshold as in [AdvisoryPolicy], for the functions that get no new version.
	FailOn string `json:"fail_on,omitempty"`
}

// AppFunction is a function of an [AppSpec].
type AppFunction struct {
	wire.FunctionSpec
	// Version is the staged version that the plan has asked for. It is 0 in the request for that plan.
	Version uint64 `json:"version,omitempty"`
}

// AppSource is a source of an [AppSpec].
type AppSource struct {
	wire.SourceSpec
	// Given names the settings to apply with [AppSpec.Only], as in covey.yaml. The others keep their values.
	Given []string `json:"given,omitempty"`
}

// ReleaseRequest commits a plan.
type ReleaseRequest struct {
	AppSpec
	// Base is that of the [Plan]. The request fails with 409 if the app has changed since.
	Base string `json:"base"`
	// Confirmed lists, as KIND/NAME, the steps that may delete data.
	Confirmed []string `json:"confirmed,omitempty"`
	// Commit is the Git commit, for display.
	Commit string `json:"commit,omitempty"`
	// NoCheck moves the traffic at once, without starting instances for it first.
	NoCheck bool `json:"no_check,omitempty"`
}

// AppRollback returns an app to an earlier release.
type AppRollback struct {
	// To is the release. The default is the one before the current one.
	To uint64 `json:"to,omitempty"`
	// DryRun only returns the plan.
	DryRun bool `json:"dry_run,omitempty"`
	// Base, if set, is that of the plan.
	Base string `json:"base,omitempty"`
	// NoCheck skips the start of the release's versions.
	NoCheck bool `json:"no_check,omitempty"`
}

// Plan lists what a release changes.
type Plan struct {
	App   string     `json:"app"`
	Steps []PlanStep `json:"steps"`
	// Base identifies the state to which the steps apply.
	Base     string   `json:"base"`
	Warnings []string `json:"warnings,omitempty"`
	// Versions holds the live version of each function afterwards, if it exists yet.
	Versions map[string]uint64 `json:"versions,omitempty"`
	// Restores is the release that a rollback returns to.
	Restores uint64 `json:"restores,omitempty"`
	// Release is the app's current release once the plan is committed, and 0 before.
	Release uint64 `json:"release,omitempty"`
}

// PlanStep changes one part of an app.
type PlanStep struct {
	Action string `json:"action" enum:"new,changed,removed,paused"`
	// Kind is function, trigger, connection, domain or a kind of source.
	Kind    string        `json:"kind"`
	Name    string        `json:"name"`
	Changes []wire.Change `json:"changes,omitempty"`
	// Deletes describes the data that the step deletes, which needs a confirmation.
	Deletes string `json:"deletes,omitempty"`
	// Text describes the step in one line.
	Text string `json:"text"`
}

// Release is what was live in an app after a deploy or a rollback.
type Release struct {
	App     string    `json:"app"`
	Number  uint64    `json:"release"`
	Created time.Time `json:"created"`
	// By describes the token that made it.
	By     string `json:"by,omitempty"`
	Commit string `json:"commit,omitempty"`
	// Restores is the release that it returned to, if it is a rollback.
	Restores uint64            `json:"restores,omitempty"`
	Changes  []string          `json:"changes"`
	Versions map[string]uint64 `json:"versions,omitempty"`
	Triggers []string          `json:"triggers,omitempty"`
}

// Routes lists the endpoints that s serves.
func (s *Releases) Routes() []rest.Route {
	const app = "/v1/apps/{app}"
	return []rest.Route{
		// PlanRelease compares an app with a description, and changes nothing. Its error lists every missing secret, domain and
		// permission. Create a staged version of each function that has a step, and then call CreateRelease.
		{Method: "POST", Path: app + "/plan", Action: auth.Deploy, Unaudited: true, Handle: s.plan, In: AppSpec{}, Out: Plan{}},
		// CreateRelease makes all changes of a plan at once, and waits until the app's sources capture events. It
		// creates no release if nothing changes, so repeating it is safe.
		{Method: "POST", Path: app + "/releases", Action: auth.Deploy, Handle: s.create, In: ReleaseRequest{}, Out: Plan{}},
		// Releases lists an app's last ten releases, newest first.
		{Method: "GET", Path: app + "/releases", Action: auth.Read, Handle: s.list, Out: wire.List[Release]{}, Params: "consistent"},
		// Release describes a release.
		{Method: "GET", Path: app + "/releases/{release}", Action: auth.Read, Handle: s.get, Out: Release{}, Params: "consistent"},
		// RollbackApp returns an app to the versions and triggers of an earlier release. It keeps the sources, and pauses
		// newer triggers. Repeating it is safe if the request names the release.
		{Method: "POST", Path: app + "/rollback", Action: auth.Deploy, Handle: s.rollback, In: AppRollback{}, Out: Plan{}},
	}
}

func releaseView(r *clusterpb.Release) Release {
	out := Release{
		App: r.GetApp(), Number: state.ReleaseNumber(r), Created: time.UnixMilli(r.GetCreatedUnixMs()).UTC(),
		By: r.GetActor().GetDescription(), Commit: r.GetCommit(), Restores: r.GetRestores(), Changes: r.GetChanges(), Versions: map[string]uint64{},
	}
	if out.By == "" {
		out.By = r.GetActor().GetId()
	}
	for _, v := range r.GetVersions() {
		out.Versions[v.GetFunction()] = v.GetVersion()
	}
	for _, t := range r.GetTriggers() {
		out.Triggers = append(out.Triggers, t.GetName())
	}
	return out
}

func (s *Releases) list(c *rest.Request) error {
	view, err := c.View()
	if err != nil {
		return err
	}
	out := wire.List[Release]{Items: []Release{}}
	for _, r := range view.Releases(rest.AppOf(c.R)) {
		out.Items = append(out.Items, releaseView(r))
	}
	return c.Reply(http.StatusOK, out)
}

func (s *Releases) get(c *rest.Request) error {
	return getResource(c, func(_ *state.View, r *clusterpb.Release) Release { return releaseView(r) })
}

func (s *Releases) plan(c *rest.Request) error {
	var in AppSpec
	if err := c.DecodeUpTo(&in, maxAppSpec); err != nil {
		return err
	}
	p, err := s.newPlanner(c, in.Only)
	if err != nil {
		return err
	} else if err := p.deploy(&in); err != nil {
		return err
	}
	return c.Reply(http.StatusOK, p.out)
}

func (s *Releases) create(c *rest.Request) error {
	var in ReleaseRequest
	if err := c.DecodeUpTo(&in, maxAppSpec); err != nil {
		return err
	}
	p, err := s.newPlanner(c, in.Only)
	if err != nil {
		return err
	}
	err = p.deploy(&in.AppSpec)
	switch {
	case in.Base != p.out.Base && (err != nil || len(p.out.Steps) > 0):
		return state.Raced(p.app)
	case err != nil:
		return err
	case len(p.staged) > 0:
		return rest.Error(http.StatusConflict, wire.CodeConflict, "function "+p.staged[0].GetName()+" needs a staged version; deploy again")
	}
	for _, step := range p.out.Steps {
		if step.Deletes != "" && !slices.Contains(in.Confirmed, step.Kind+"/"+step.Name) {
			return rest.Error(http.StatusConflict, wire.CodeConflict, "nothing was changed, because this would now delete "+step.Deletes+"; deploy again, and confirm it")
		}
	}
	p.op.Release.Commit = fmt.Sprintf("%.80s", in.Commit)
	if !in.NoCheck {
		s.warm(p)
	}
	return s.commit(p)
}

func (s *Releases) rollback(c *rest.Request) error {
	var in AppRollback
	if err := c.Decode(&in); err != nil {
		return err
	}
	p, err := s.newPlanner(c, "")
	if err != nil {
		return err
	} else if err := p.rollback(in.To); err != nil {
		return err
	} else if in.DryRun {
		return c.Reply(http.StatusOK, p.out)
	} else if in.Base != "" && in.Base != p.out.Base && len(p.out.Steps) > 0 {
		return state.Raced(p.app)
	}
	checks, ctx := errgroup.WithContext(c.R.Context())
	checks.SetLimit(parallelChecks)
	for _, v := range p.op.GetVersions() {
		if version := p.version(v.GetFunction(), v.GetVersion()); version != nil {
			checks.Go(func() error { return s.Deployer.Recheck(ctx, p.view, version, !in.NoCheck) })
		}
	}
	if err := checks.Wait(); err != nil {
		return err
	}
	if !in.NoCheck {
		s.warm(p)
	}
	return s.commit(p)
}

// warm starts the instances that the traffic of a plan's versions needs.
func (s *Releases) warm(p *planner) {
	var warming sync.WaitGroup
	for _, v := range p.op.GetVersions() {
		if version := p.version(v.GetFunction(), v.GetVersion()); version != nil {
			warming.Go(func() { s.Deployer.Instances.Warm(p.c.R.Context(), p.view, deploy.ToLive(p.view, version)) })
		}
	}
	warming.Wait()
}

// commit proposes a plan's release, if it changes anything, and waits for all that follows from it.
func (s *Releases) commit(p *planner) error {
	c, engines := p.c, s.Triggers.Connector
	p.out.Release = state.ReleaseNumber(p.view.CurrentRelease(p.app))
	for i, step := range p.out.Steps {
		if i == maxChanges {
			p.op.Release.Changes = append(p.op.Release.Changes, "and "+strconv.Itoa(len(p.out.Steps)-i)+" more")
			break
		}
		p.op.Release.Changes = append(p.op.Release.Changes, fmt.Sprintf("%.*s", maxChangeBytes, step.Text))
	}
	var index uint64
	propose := func() error {
		if len(p.out.Steps) == 0 && !p.record {
			return nil
		}
		result, err := c.Propose(&clusterpb.Command{Op: &clusterpb.Command_CommitRelease{CommitRelease: p.op}})
		if err == nil {
			p.out.Release, index = result.GetRevision(), result.GetIndex()
			s.follow(p, index)
		}
		return err
	}
	// The leader releases what servers keep, but it cannot once the connection has gone too.
	unlinks := slices.ContainsFunc(p.op.GetDeletes(), func(del *clusterpb.Delete) bool { return del.GetResource().GetConnection() != nil })
	for _, del := range p.op.GetDeletes() {
		if t, inner := del.GetResource().GetTrigger(), propose; t != nil && unlinks {
			propose = func() error {
				return deleteAndRelease(c, engines, p.view, events.Name(events.KindTrigger, t.GetApp(), t.GetName()), inner)
			}
		}
	}
	if err := propose(); err != nil {
		return err
	}
	if slices.ContainsFunc(p.op.GetVersions(), func(v *clusterpb.LiveVersion) bool { return v.GetVersion() == 0 }) {
		s.Executions.reconcile(c, p.view, "")
	}
	for _, key := range p.captures {
		revision := p.view.Source(key).GetRevision()
		if p.after.Source(key).GetRevision() != revision {
			revision = index
		}
		if err := warnIfPaused(c, engines.AwaitSource(c.R.Context(), key, revision)); err != nil {
			return rest.Error(http.StatusConflict, wire.CodeConflict,
				fmt.Sprintf("release %d is live, but %s/%s does not capture changes yet: %v; deploy again to wait for it", p.out.Release, key.Kind, key.Name, err))
		}
	}
	return c.Reply(http.StatusOK, p.out)
}

// follow applies a committed release to the event system. It subscribes before it drops anything.
// After a failure the leader catches up, from the time of the commit.
func (s *Releases) follow(p *planner, index uint64) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(p.c.R.Context()), time.Minute)
	defer cancel()
	var txns []*eventspb.Txn
	for _, put := range p.op.GetPuts() {
		if t := put.GetResource().GetTrigger(); t != nil {
			txns = append(txns, trigger.ChangeTxn(p.view.Trigger(p.app, t.GetName()), t))
			for _, warning := range s.Triggers.begin(ctx, t, index) {
				p.out.Warnings = append(p.out.Warnings, "trigger "+t.GetName()+": "+warning)
			}
		}
	}
	for _, del := range p.op.GetDeletes() {
		if t := del.GetResource().GetTrigger(); t != nil {
			txns = append(txns, trigger.DeleteTxn(p.view.Trigger(p.app, t.GetName())))
		}
	}
	for _, txn := range txns {
		if txn != nil && s.Triggers.Events != nil {
			if _, err := s.Triggers.Events.Commit(ctx, txn); err != nil {
				p.out.Warnings = append(p.out.Warnings, "the subscriptions will follow once the event system answers: "+err.Error())
				break
			}
		}
	}
}
