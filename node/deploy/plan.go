package deploy

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/client/wire"
)

// Facts is what a plan depends on besides the control state. Its methods change nothing.
type Facts interface {
	// Env returns the values of a version's variables, or nil if they cannot be unsealed.
	Env(*state.Version) map[string]string
	// HasCode reports whether the reachable nodes have all of a version's code.
	HasCode(*clusterpb.VersionConfig) bool
	// Inspect describes the queues and streams whose names have a prefix.
	Inspect(prefix string) (*eventspb.InspectResponse, error)
	// Qualifier returns a qualifier that a waiting call in a queue has named and that [Pins], or "".
	Qualifier(queue string) (string, error)
	// Executions names a function's open executions, and the other versions whose open executions may call it.
	Executions(state.FunctionKey) (open, callers string, err error)
	// NewDomains returns the domains that a trigger needs, and that the caller may give to its app.
	NewDomains(*clusterpb.Trigger) ([]string, error)
}

// Situation is the input of the planner, which has no clock, I/O or side effect of its own.
type Situation struct {
	View  *state.View
	App   state.AppName
	Now   time.Time
	Facts Facts
	// Known lists the settings that the client knows. A deploy leaves the others as they are.
	Known wire.Fields
	// FunctionTimeout, if set, replaces the timeout of each function.
	FunctionTimeout time.Duration
}

// Plan is the difference between an app and its next release, as one command.
type Plan struct {
	wire.Plan
	Commit *clusterpb.CommitRelease
	// Required is false if the command would change nothing.
	Required bool
	// After is the result of the command on Before.
	Before, After *state.View
	// Staged holds the versions that must be created before the command can name them.
	Staged []*clusterpb.Deploy
	// Captures lists the sources that must be capturing changes before the release is done.
	Captures []state.SourceKey
}

// maxChangeBytes bounds each text that a release keeps.
const maxChangeBytes = 300

// planner builds a Plan.
type planner struct {
	Plan
	app      state.AppName
	now      time.Time
	facts    Facts
	known    wire.Fields
	timeout  time.Duration        // replaces that of each function, if set
	history  []*clusterpb.Release // newest first
	last     *clusterpb.Release   // nil for a new app
	replaced *state.Function      // see [wire.AppSpec.Replaces]; it may be nil
	problems []error
	// unavailable is the first error from facts. The request did not cause it, so verify returns it instead of the problems.
	unavailable error
}

// Base returns the [wire.Plan.Base] for an app, or only for one of its functions.
func (s Situation) Base(only string) string {
	return strconv.FormatUint(s.View.Fingerprint(s.App, state.FunctionName(only)), 16)
}

func (s Situation) planner(only string) *planner {
	p := &planner{
		app: s.App, now: s.Now, facts: s.Facts, known: s.Known, timeout: s.FunctionTimeout,
		history: s.View.Releases(s.App), last: s.View.CurrentRelease(s.App),
	}
	p.Plan = Plan{
		Plan:   wire.Plan{App: string(s.App), Steps: []wire.PlanStep{}, Base: s.Base(only), Versions: map[string]uint64{}},
		Before: s.View,
		Commit: &clusterpb.CommitRelease{
			Release: &clusterpb.Release{App: string(s.App)}, Function: only, Fingerprint: s.View.Fingerprint(s.App, state.FunctionName(only)),
		},
	}
	return p
}

// PlanRelease plans the release that makes an app match spec. The error lists every problem, for the client.
func PlanRelease(s Situation, spec *wire.AppSpec) (*Plan, error) {
	_, named := spec.Functions[spec.Only]
	alone := named && len(spec.Functions) == 1 && len(spec.Connections) == 0
	if spec.Only != "" && !alone {
		return nil, errdefs.New(errdefs.ErrInvalid, "a release of one function must have exactly that function, and no connections")
	}
	p := s.planner(spec.Only)
	if spec.Only == "" {
		p.Commit.Release.Declared = slices.Sorted(maps.Keys(spec.Functions))
	}
	p.replaced = p.replacedFunction(spec)
	p.RecordsFlags = recordsFlags(s.View)
	p.needSecrets(spec.Secrets...)
	triggers := p.parseTriggers(spec.Triggers)
	p.connections(spec)
	used := p.sources(spec, triggers)
	for _, name := range slices.Sorted(maps.Keys(spec.Functions)) {
		in := spec.Functions[name]
		KeepFunction(p.known, &in.FunctionSpec, p.Before.Function(p.app, state.FunctionName(name)))
		p.function(name, in, spec.Force)
		p.reportFlags(name)
	}
	p.Provisional = slices.ContainsFunc(p.Staged, func(d *clusterpb.Deploy) bool { return expectsTasks(d.GetConfig()) })
	if schedules := p.taskSchedules(spec); len(schedules) > 0 {
		maps.DeleteFunc(schedules, func(name string, _ wire.TriggerSpec) bool { _, own := spec.Triggers[name]; return own })
		triggers = append(triggers, p.parseTriggers(schedules)...)
		maps.Copy(schedules, spec.Triggers)
		spec = new(*spec)
		spec.Triggers = schedules
	}
	p.deployTriggers(spec, triggers)
	switch {
	case spec.Only == "":
		p.removeRest(spec, used)
	case p.replaced != nil:
		p.removeFunction(p.replaced, p.unfinished(p.replaced))
	default:
		p.findPredecessors(spec, triggers)
	}
	p.tasks()
	// If the last release does not declare the job, its first run may have failed, so it runs even if nothing else changes.
	undeclared := !slices.Contains(p.last.GetDeclared(), spec.Migration)
	if spec.Migration != "" && (len(p.Steps) > 0 || undeclared) {
		p.step(wire.PlanStep{Action: "run", Kind: "migration", Name: spec.Migration}, "")
	}
	p.origin(spec)
	plan, err := p.verify()
	if err != nil && p.unavailable == nil {
		return nil, p.suggestReplacing(spec, err)
	}
	return plan, err
}

func clip(text string) string { return fmt.Sprintf("%.*s", maxChangeBytes, text) }

// removeRest removes the functions and connections that have left an app's description. Sources only
// get a warning, because no rollback could bring their data back.
func (p *planner) removeRest(spec *wire.AppSpec, used map[string]bool) {
	for _, f := range p.Before.Functions(p.app) {
		if _, kept := spec.Functions[string(f.Name)]; kept {
			continue
		}
		deletes := p.unfinished(f)
		if !slices.Contains(p.last.GetDeclared(), string(f.Name)) { // the file may be meant for another app
			deletes = strings.TrimSuffix("function "+f.Key().String()+", which was deployed on its own, and "+deletes, ", and ")
		} else if !slices.Contains(p.Before.Pinned(f.Key()), f.Alias(state.Live).Version) { // no rollback could bring it back
			deletes = strings.TrimSuffix("the code of function "+string(f.Name)+", which no release has, and "+deletes, ", and ")
		}
		p.removeFunction(f, deletes)
	}
	needed := map[string]bool{} // the connections of the sources that stay although spec does not use them
	for _, s := range p.Before.Sources(p.app, "") {
		if name := s.GetKind() + "/" + s.GetName(); !used[name] && !s.GetCreatedByFunction() {
			needed[s.GetConnection()] = true
			p.warn("%s stays, although covey.yaml does not declare it; add it under sources, or run `%s`",
				name, state.SourceCommand("delete", s.GetApp(), s.GetKind(), s.GetName()))
		}
	}
	for _, c := range p.last.GetConnections() {
		switch _, kept := spec.Connections[c.GetName()]; {
		case kept, p.Before.Connection(p.app, c.GetName()) == nil: // still declared, or already deleted
		case needed[c.GetName()]:
			p.Commit.Release.Connections = append(p.Commit.Release.Connections, c) // a later deploy removes it
		default:
			p.remove(state.Named[*clusterpb.Connection](p.app, c.GetName()))
			p.step(wire.PlanStep{Action: "removed", Kind: "connection", Name: c.GetName()}, "")
		}
	}
}

// verify completes the plan and applies it to a copy of the state, whose checks find most mistakes.
func (p *planner) verify() (*Plan, error) {
	if p.unavailable != nil {
		return nil, p.unavailable
	}
	p.Required = p.Required || len(p.Steps) > 0
	for i, step := range p.Steps[:min(len(p.Steps), state.MaxChanges+1)] {
		if i == state.MaxChanges {
			step.Text = fmt.Sprintf("and %d more", len(p.Steps)-i)
		}
		p.Commit.Release.Changes = append(p.Commit.Release.Changes, clip(step.Text))
	}
	view := p.Before
	op := proto.CloneOf(p.Commit)
	for _, staged := range p.assumeTasks() {
		next, result, err := view.Simulate(&clusterpb.Command{Op: &clusterpb.Command_Deploy{Deploy: staged}})
		if err != nil {
			p.fail(explain(view, err, staged.GetConfig()))
			continue
		}
		view = next
		op.Versions = append(op.Versions, &clusterpb.LiveVersion{Function: staged.GetName(), Version: result.GetVersion()})
	}
	err := JoinProblems(p.problems)
	if err != nil {
		return nil, err
	}
	if p.After, _, err = view.Simulate(&clusterpb.Command{Op: &clusterpb.Command_CommitRelease{CommitRelease: op}}); err != nil {
		return nil, err
	}
	p.verifyTriggers(op)
	if err := JoinProblems(p.problems); err != nil {
		return nil, err
	}
	p.askAboutOpenings()
	return &p.Plan, nil
}

func (p *planner) warn(format string, args ...any) {
	p.Warnings = append(p.Warnings, fmt.Sprintf(format, args...))
}

func (p *planner) bad(format string, args ...any) {
	p.fail(errdefs.New(errdefs.ErrInvalid, fmt.Sprintf(format, args...)))
}

func (p *planner) fail(err error) {
	if err != nil {
		p.problems = append(p.problems, err)
	}
}

// JoinProblems returns the problems of a plan as one error for the client, or nil if there are none.
func JoinProblems(problems []error) error {
	var texts []string
	for _, problem := range problems {
		if text := problem.Error(); !slices.Contains(texts, text) { // several functions may need one secret
			texts = append(texts, text)
		}
	}
	if len(texts) <= 1 {
		return cmp.Or(problems...)
	}
	return errdefs.New(errdefs.ErrInvalid, fmt.Sprintf("nothing was changed, because of %d problems:\n  %s", len(texts), strings.Join(texts, "\n  ")))
}

// step adds a step. summary stands in for its changes if it has none.
func (p *planner) step(s wire.PlanStep, summary string) {
	var parts []string
	for _, c := range s.Changes {
		parts = append(parts, c.String())
	}
	s.Text = s.Action + " " + s.Kind + " " + s.Name
	if trigger.Lookup(s.Kind).HasSource() {
		s.Text = s.Action + " " + s.Kind + "/" + s.Name
	}
	if s.Deletes != "" {
		parts = append(parts, "deletes "+s.Deletes)
	}
	s.Text = strings.TrimSuffix(s.Text+": "+cmp.Or(strings.Join(parts, ", "), summary), ": ")
	if s.Access != "" {
		s.Text += " (" + s.Access + ")"
	}
	p.Steps = append(p.Steps, s)
}

// put plans to store a row. The commit fails unless the row still has this revision, which is 0 for a new row.
func (p *planner) put(row state.Resource, revision uint64) {
	put := state.PutAt(row, revision).GetPut()
	put.CreateOnly = revision == 0
	p.Commit.Puts = append(p.Commit.Puts, put)
}

func (p *planner) remove(row state.Resource) {
	p.Commit.Deletes = append(p.Commit.Deletes, state.Delete(row).GetDelete())
}

func actionOf(exists bool) string {
	if exists {
		return "changed"
	}
	return "new"
}

func (p *planner) needSecrets(names ...string) {
	for _, name := range names {
		if name != "" && p.Before.Secret(p.app, name) == nil {
			p.bad("app %s has no secret %s; run `covey secret set %[1]s/%[2]s`", p.app, name)
		}
	}
}
