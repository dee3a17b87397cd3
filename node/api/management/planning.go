package management

import (
	"fmt"
	"maps"
	"slices"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/async"
	"github.com/covey-dev/covey/events/durable"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/deploy"
)

// situation returns the planner's input for the app in a request's path.
func (s *Releases) situation(c *rest.Request) (deploy.Situation, error) {
	app := rest.AppOf(c.R)
	if err := s.Triggers.Control.View().CheckApp(app); err != nil {
		return deploy.Situation{}, rest.BadRequest(err.Error())
	}
	view, err := s.Triggers.Control.Consistent(c.R.Context())
	return deploy.Situation{
		View: view, App: app, Now: s.Triggers.Clock.Now(), Facts: facts{s, c, view}, Known: c.Known(), FunctionTimeout: s.Deployer.FunctionTimeout,
	}, err
}

// facts implements [deploy.Facts] for one request.
type facts struct {
	s    *Releases
	c    *rest.Request
	view *state.View
}

func (f facts) Env(v *state.Version) map[string]string {
	env, _ := f.s.Deployer.Secrets.Env(f.c.R.Context(), v) // without it, every variable shows as changed
	return env
}

func (f facts) HasCode(cfg *clusterpb.VersionConfig) bool {
	return len(f.s.Deployer.Missing(f.c.R.Context(), state.CodeDigests(cfg))) == 0
}

func (f facts) Inspect(prefix string) (*eventspb.InspectResponse, error) {
	if f.s.Triggers.Events == nil {
		return new(eventspb.InspectResponse), nil
	}
	return f.s.Triggers.Events.Inspect(f.c.R.Context(), prefix)
}

func (f facts) Qualifier(queue string) (string, error) {
	req := &eventspb.BrowseRequest{Queue: queue, Brief: true, Max: async.MaxList}
	for more := f.s.Triggers.Events != nil; more; {
		page, err := f.s.Triggers.Events.Browse(f.c.R.Context(), req)
		if err != nil {
			return "", err
		}
		for _, m := range page.GetMessages() {
			req.After = m.GetSeq()
			if qualifier := m.GetMessage().GetAttributes()[events.AttrQualifier]; deploy.Pins(qualifier) {
				return qualifier, nil
			}
		}
		more = page.GetMore()
	}
	return "", nil
}

func (f facts) Executions(key state.FunctionKey) (open, callers string, err error) {
	if open, err = f.s.Executions.open(f.c, f.view, durable.Query{Function: string(key.Name)}); err != nil {
		return "", "", err
	}
	callers, err = f.s.Executions.callers(f.c, f.view, key)
	return open, callers, err
}

func (f facts) NewDomains(t *clusterpb.Trigger) ([]string, error) {
	return f.s.Triggers.Domains.missingFor(f.c, f.view, t)
}

// planRelease plans a deploy. It scans the existing versions for advisories, and has the servers of connections validate the plan.
func (s *Releases) planRelease(c *rest.Request, now deploy.Situation, spec *wire.AppSpec) (*deploy.Plan, error) {
	p, err := deploy.PlanRelease(now, spec)
	if err != nil {
		return nil, err
	}
	var problems []error
	for _, name := range slices.Sorted(maps.Keys(p.Versions)) {
		warnings, err := s.Deployer.Rescan(c.R.Context(), p.Before, p.Version(name, p.Versions[name]), spec.FailOn)
		if err != nil {
			problems = append(problems, err)
		}
		for _, warning := range warnings {
			p.Warnings = append(p.Warnings, "function "+name+": "+warning)
		}
	}
	if len(problems) > 0 {
		return nil, deploy.JoinProblems(problems)
	}
	return p, s.askServers(c, p)
}

// askServers validates the connections, sources and unpaused triggers that a plan writes against their external servers.
func (s *Releases) askServers(c *rest.Request, p *deploy.Plan) error {
	if s.Triggers.Connector == nil {
		return nil
	}
	for _, put := range p.Commit.GetPuts() {
		var err error
		r := put.GetResource()
		activeTrigger := r.GetTrigger() != nil && !r.GetTrigger().GetPaused()
		switch {
		case r.GetConnection() != nil:
			err = s.checkConnection(c, p, r.GetConnection())
		case r.GetSource() != nil || activeTrigger:
			err = s.Triggers.checkFeed(c, p.After, r.GetTrigger(), r.GetSource())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkConnection validates a new or changed connection, and the unchanged sources and triggers that use it.
func (s *Releases) checkConnection(c *rest.Request, p *deploy.Plan, to *clusterpb.Connection) error {
	if err := s.Triggers.Connector.Check(c.R.Context(), to); err != nil {
		return rest.BadRequest(fmt.Sprintf("connection %s: %v", to.GetName(), err))
	}
	var problems []error
	app := state.AppName(p.App)
	for _, source := range p.Before.Sources(app, "") {
		if source.GetConnection() == to.GetName() && p.After.Source(state.SourceKeyOf(source)) == source {
			problems = append(problems, s.Triggers.checkFeed(c, p.After, nil, source))
		}
	}
	for _, t := range p.Before.Triggers(app) {
		_, from := state.RemoteOf(t)
		unchanged := p.After.Trigger(app, t.GetName()) == t
		if from.GetConnection() == to.GetName() && unchanged && !t.GetPaused() {
			problems = append(problems, s.Triggers.checkFeed(c, p.After, unstamped(t), nil))
		}
	}
	return deploy.JoinProblems(slices.DeleteFunc(problems, func(err error) bool { return err == nil }))
}
