package management

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/durable"
	"github.com/covey-dev/covey/events/notify"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/appconfig"
	"github.com/covey-dev/covey/node/client/wire"
)

// planner turns the difference between an app and its description into one command.
type planner struct {
	*Releases
	c           *rest.Request
	app         state.AppName
	view, after *state.View // after is set by verify

	out Plan
	op  *clusterpb.CommitRelease
	// staged holds the versions that must be created before op can name them.
	staged []*clusterpb.Deploy
	// captures lists the sources that must be capturing changes before the request ends.
	captures []state.SourceKey
	// record asks for a release even without steps.
	record   bool
	problems []error
}

func (s *Releases) newPlanner(c *rest.Request, only string) (*planner, error) {
	view, err := s.Triggers.Control.Consistent(c.R.Context())
	if err != nil {
		return nil, err
	}
	p := &planner{Releases: s, c: c, app: rest.AppOf(c.R), view: view}
	if err := state.CheckAppName(p.app); err != nil {
		return nil, rest.BadRequest(err.Error())
	}
	p.op = &clusterpb.CommitRelease{
		Release:  &clusterpb.Release{App: string(p.app), Declared: view.CurrentRelease(p.app).GetDeclared(), Connections: view.CurrentRelease(p.app).GetConnections()},
		Function: only, Fingerprint: view.Fingerprint(p.app, state.FunctionName(only)),
	}
	p.out = Plan{App: string(p.app), Steps: []PlanStep{}, Base: strconv.FormatUint(p.op.GetFingerprint(), 16), Versions: map[string]uint64{}}
	return p, nil
}

func (p *planner) bad(format string, args ...any) {
	p.fail(rest.BadRequest(fmt.Sprintf(format, args...)))
}

func (p *planner) fail(err error) {
	if err != nil {
		p.problems = append(p.problems, err)
	}
}

// err returns all problems as one error.
func (p *planner) err() error {
	var texts []string
	for _, problem := range p.problems {
		if text := rest.FailureOf(problem).Detail; !slices.Contains(texts, text) { // several functions may need one secret
			texts = append(texts, text)
		}
	}
	if len(texts) <= 1 {
		return cmp.Or(p.problems...)
	}
	return rest.BadRequest(fmt.Sprintf("nothing was changed, because of %d problems:\n  %s", len(texts), strings.Join(texts, "\n  ")))
}

// step adds a step. summary stands in for its changes if it has none.
func (p *planner) step(s PlanStep, summary string) {
	var parts []string
	for _, c := range s.Changes {
		parts = append(parts, c.String())
	}
	if s.Text = s.Action + " " + s.Kind + " " + s.Name; trigger.Lookup(s.Kind).HasSource() {
		s.Text = s.Action + " " + s.Kind + "/" + s.Name
	}
	if s.Deletes != "" {
		parts = append(parts, "deletes "+s.Deletes)
	}
	s.Text = strings.TrimSuffix(s.Text+": "+cmp.Or(strings.Join(parts, ", "), summary), ": ")
	p.out.Steps = append(p.out.Steps, s)
}

// put stores a row, if nothing else has changed it in the meantime. revision is 0 for a new one.
func (p *planner) put(row state.Resource, revision uint64) {
	put := state.PutAt(row, revision).GetPut()
	put.CreateOnly = revision == 0
	p.op.Puts = append(p.op.Puts, put)
}

func (p *planner) remove(row state.Resource, kind, deletes string) {
	p.op.Deletes = append(p.op.Deletes, state.Delete(row).GetDelete())
	p.step(PlanStep{Action: "removed", Kind: kind, Name: row.GetName(), Deletes: deletes}, "")
}

func actionOf(exists bool) string {
	if exists {
		return "changed"
	}
	return "new"
}

func (p *planner) version(function string, number uint64) *state.Version {
	return p.view.Version(state.VersionKey{App: p.app, Function: state.FunctionName(function), Number: state.VersionNumber(number)})
}

func (p *planner) needSecrets(names ...string) {
	for _, name := range names {
		if name != "" && p.view.Secret(p.app, name) == nil {
			p.bad("app %s has no secret %s; run `covey secret set %[1]s/%[2]s`", p.app, name)
		}
	}
}

// deploy plans the release that makes the app match spec.
func (p *planner) deploy(spec *AppSpec) error {
	if _, named := spec.Functions[spec.Only]; spec.Only != "" && (!named || len(spec.Functions) > 1 || len(spec.Connections) > 0) {
		return rest.BadRequest("a release of one function must have exactly that function, and no connections")
	}
	p.needSecrets(spec.Secrets...)
	var triggers []*clusterpb.Trigger
	for _, name := range slices.Sorted(maps.Keys(spec.Triggers)) {
		in := spec.Triggers[name]
		if t, err := trigger.Parse(string(p.app), name, in.Function, setting.StructOf(&in)); err != nil {
			p.bad("trigger %s: %v", name, err)
		} else {
			triggers = append(triggers, t)
		}
	}
	p.connections(spec)
	used := p.sources(spec, triggers)
	for _, name := range slices.Sorted(maps.Keys(spec.Functions)) {
		p.function(name, spec.Functions[name], spec)
	}
	for _, t := range triggers {
		old := p.view.Trigger(p.app, t.GetName())
		if spec.Only != "" && old != nil && old.GetFunction() != spec.Only {
			p.bad("trigger %s/%s already belongs to function %s; choose another name", p.app, t.GetName(), trigger.Target(old))
		}
		p.fail(checkSchedule(old, t, p.Triggers.Clock.Now()))
		p.trigger(t, triggers)
	}
	for _, t := range p.view.Triggers(p.app) {
		_, kept := spec.Triggers[t.GetName()]
		switch {
		case kept || spec.Only != "" && t.GetFunction() != spec.Only:
		case spec.Only != "" && !spec.Prune:
			p.out.Warnings = append(p.out.Warnings, "trigger "+t.GetName()+" is not in covey.yaml; use --prune to delete it")
		default:
			p.remove(state.Named[*clusterpb.Trigger](p.app, t.GetName()), "trigger", p.unprocessed(t))
		}
	}
	if spec.Only == "" {
		p.removeRest(spec, used)
		p.op.Release.Declared = slices.Sorted(maps.Keys(spec.Functions))
	}
	return p.verify()
}

// removeRest removes the functions and connections that have left an app's description. Sources only
// get a warning, because no rollback could bring their data back.
func (p *planner) removeRest(spec *AppSpec, used map[string]bool) {
	for _, f := range p.view.Functions(p.app) {
		if _, kept := spec.Functions[string(f.Name)]; kept {
			continue
		}
		deletes := p.unfinished(f)
		if !slices.Contains(p.view.CurrentRelease(p.app).GetDeclared(), string(f.Name)) { // the file may be meant for another app
			deletes = strings.TrimSuffix("function "+f.Key().String()+", which was deployed on its own, and "+deletes, ", and ")
		} else if !slices.Contains(p.view.Pinned(f.Key()), f.Alias(state.Live).Version) { // no rollback could bring it back
			deletes = strings.TrimSuffix("the code of function "+string(f.Name)+", which no release has, and "+deletes, ", and ")
		}
		p.removeFunction(f, deletes)
	}
	needed := map[string]bool{} // the connections of those sources
	for _, s := range p.view.Sources(p.app, "") {
		if name := s.GetKind() + "/" + s.GetName(); !used[name] && !s.GetCreatedByFunction() {
			needed[s.GetConnection()] = true
			p.out.Warnings = append(p.out.Warnings, fmt.Sprintf(
				"%s stays, although covey.yaml does not declare it; add it under sources, or run `covey %s delete %s/%s`", name, s.GetKind(), p.app, s.GetName()))
		}
	}
	for _, c := range p.view.CurrentRelease(p.app).GetConnections() {
		switch _, kept := spec.Connections[c.GetName()]; {
		case kept, p.view.Connection(p.app, c.GetName()) == nil:
		case needed[c.GetName()]:
			p.op.Release.Connections = append(p.op.Release.Connections, c) // a later deploy removes it
		default:
			p.remove(state.Named[*clusterpb.Connection](p.app, c.GetName()), "connection", "")
		}
	}
}

func (p *planner) removeFunction(f *state.Function, deletes string) {
	p.op.Versions = append(p.op.Versions, &clusterpb.LiveVersion{Function: string(f.Name)})
	p.step(PlanStep{Action: "removed", Kind: "function", Name: string(f.Name), Deletes: deletes}, "")
}

// unfinished describes the calls and executions that are lost with a function, or returns "" if there are none.
func (p *planner) unfinished(f *state.Function) string {
	open, err := p.Executions.open(p.c, p.view, durable.Query{Function: string(f.Name)})
	p.fail(err)
	callers, err := p.Executions.callers(p.c, p.view, f.Key())
	if p.fail(err); callers != "" {
		callers = fmt.Sprintf("function %s, which the open executions of %s may call", f.Name, callers)
	}
	parts := []string{open, callers, p.backlog(events.KindAsync, string(f.Name))}
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), ", and ")
}

// unprocessed describes what is lost with a trigger. One with a subscription can get an event at any
// moment, so an empty backlog proves nothing.
func (p *planner) unprocessed(t *clusterpb.Trigger) string {
	_, remote := state.RemoteOf(t)
	backlog := p.backlog(events.KindTrigger, t.GetName())
	if kind := t.GetSource().GetKind(); backlog == "" && (remote != nil || kind != "" && kind != string(state.QueueSource)) {
		return "any events that trigger/" + t.GetName() + " has not processed yet"
	}
	return backlog
}

// leavesServer reports whether t gives up the position that old has on the server of a connection.
func (p *planner) leavesServer(old, t *clusterpb.Trigger) bool {
	_, from := state.RemoteOf(old)
	_, to := state.RemoteOf(t)
	backed := p.view.Source(state.SourceKey{Kind: state.StreamSource, App: p.app, Name: old.GetSource().GetName()}).GetConnection() != ""
	return from != nil && !proto.Equal(from, to) || backed && old.GetSource().GetKind() == string(state.StreamSource) && !proto.Equal(old.GetSource(), t.GetSource())
}

// backlog describes the events that wait for a trigger or for a function's asynchronous calls,
// or returns "" if there are none.
func (p *planner) backlog(kind events.Kind, name string) string {
	if p.Triggers.Events == nil {
		return ""
	}
	queue := events.Name(kind, string(p.app), name)
	found, err := p.Triggers.Events.Inspect(p.c.R.Context(), queue)
	p.fail(err)
	var waiting, dead uint64
	for _, q := range found.GetQueues() {
		if q.GetQueue() == queue {
			waiting, dead = q.GetReady()+q.GetDelayed()+q.GetLeased(), q.GetDead()
		}
	}
	if from := p.view.Trigger(p.app, name).GetSource(); kind == events.KindTrigger && from != nil {
		found, err := p.Triggers.Events.Inspect(p.c.R.Context(), events.Name(events.Kind(from.GetKind()), string(p.app), from.GetName()))
		p.fail(err)
		for _, stream := range found.GetStreams() {
			for _, cursor := range stream.GetCursors() {
				if cursor.GetQueue() == queue { // these are about to be copied to the queue
					waiting += stream.GetLast() - min(cursor.GetPosition(), stream.GetLast())
				}
			}
		}
	}
	if waiting+dead == 0 {
		return ""
	}
	return fmt.Sprintf("the backlog of %s/%s (%d waiting, %d dead)", kind, name, waiting, dead)
}

func (p *planner) connections(spec *AppSpec) {
	if spec.Only == "" {
		p.op.Release.Connections = nil
	}
	for _, name := range slices.Sorted(maps.Keys(spec.Connections)) {
		in, old := spec.Connections[name], p.view.Connection(p.app, name)
		if in.URL == "" {
			if old == nil {
				p.bad("app %s has no connection %s; run `covey connection create %[1]s/%[2]s URL`", p.app, name)
			}
			continue
		}
		c := state.Named[*clusterpb.Connection](p.app, name)
		c.PasswordSecret, c.Ca, c.Certificate, c.KeySecret = in.PasswordSecret, in.CA, in.Certificate, in.KeySecret
		if _, err := notify.Parse(c, setting.StructOf(&in)); err != nil {
			p.bad("connection %s: %v", name, err)
		} else if state.IsReceiver(c) {
			p.bad("connection %s: an HTTP or SMTP URL is a secret; run `covey connection create %s/%[1]s URL`, and write %[1]s: {}", name, p.app)
		}
		p.needSecrets(in.PasswordSecret, in.KeySecret)
		p.op.Release.Connections = append(p.op.Release.Connections, c)
		p.connection(c)
	}
}

func connectionChanges(before, after *clusterpb.Connection) []wire.Change {
	texts := func(c *clusterpb.Connection) map[string]string {
		return map[string]string{
			"url": c.GetUrl(), "passwordSecret": c.GetPasswordSecret(), "keySecret": c.GetKeySecret(),
			"serverCA": shortHash(c.GetCa()), "clientCert": shortHash(c.GetCertificate()),
		}
	}
	return diff(texts(before), texts(after))
}

// connection plans that a connection to an engine is as given.
func (p *planner) connection(c *clusterpb.Connection) {
	old := p.view.Connection(p.app, c.GetName())
	step := PlanStep{Action: actionOf(old != nil), Kind: "connection", Name: c.GetName()}
	if old != nil {
		if step.Changes = connectionChanges(old, c); len(step.Changes) == 0 {
			return
		} else if users := p.view.ConnectionUsers(old); len(users) > 0 && old.GetUrl() != c.GetUrl() {
			step.Deletes = "the positions of " + strings.Join(users, ", ") + ", unless the new URL leads to the same data"
		}
	}
	p.put(proto.CloneOf(c), old.GetRevision())
	p.step(step, c.GetUrl())
}

// sources plans the sources that spec lists or that its triggers use, and returns their names.
func (p *planner) sources(spec *AppSpec, triggers []*clusterpb.Trigger) map[string]bool {
	used := map[string]bool{}
	for name := range spec.Sources {
		used[name] = true
	}
	for _, t := range triggers {
		for _, name := range trigger.SourcesOf(t) {
			used[name] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(used)) {
		kind, short, _ := strings.Cut(name, "/")
		key := state.SourceKey{Kind: state.SourceKind(kind), App: p.app, Name: short}
		old := p.view.Source(key)
		in, listed := spec.Sources[name]
		if old != nil && (spec.Only != "" || !listed) { // others may share it
			kept := trigger.SourceValues(old)
			given := trigger.Lookup(kind).SourceSettings()
			_ = given.Read(setting.StructOf(&in.SourceSpec)) // ParseSource validates the result
			for i, s := range given {
				if slices.Contains(in.Given, s.Name) {
					kept[i] = s
				}
			}
			in.SourceSpec = wire.SourceSpec{}
			kept.CopyTo(&in.SourceSpec)
		}
		s, err := trigger.ParseSource(key, setting.StructOf(&in.SourceSpec))
		if err != nil {
			p.bad("source %s: %v", name, err)
			continue
		} else if key.Kind == state.PostgresSource {
			p.captures = append(p.captures, key)
		}
		step := PlanStep{Action: actionOf(old != nil), Kind: kind, Name: short}
		if old != nil {
			if step.Changes = settingChanges(trigger.SourceValues(old), trigger.SourceValues(s)); len(step.Changes) == 0 {
				continue
			} else if kept := s.GetRetentionMs(); kept != 0 && (kept < old.GetRetentionMs() || old.GetRetentionMs() == 0) {
				step.Deletes = fmt.Sprintf("the events of %s that are older than %v", name, setting.Millis(kept))
			}
			keepAWSSettings(old, s)
			s.CreatedUnixMs = old.GetCreatedUnixMs() // its slot or consumer is named after that
		}
		p.put(s, old.GetRevision())
		p.step(step, "")
	}
	return used
}

// function plans a function. Unless in names a version, it asks for one if the live one differs.
func (p *planner) function(name string, in AppFunction, spec *AppSpec) {
	ctx, key := p.c.R.Context(), state.FunctionKey{App: p.app, Name: state.FunctionName(name)}
	if in.Version != 0 {
		p.useVersion(name, in.Version)
		return
	}
	cfg, err := appconfig.ConfigOf(&in.FunctionSpec)
	if err := cmp.Or(state.CheckEnv(in.Env), err); err != nil {
		p.bad("function %s: %v", name, err)
		return
	}
	cfg = p.view.WithNetworkRules(p.app, state.WithDefaults(cfg))
	live, err := p.view.Resolve(p.app, key.Name, "", 0)
	step := PlanStep{Action: actionOf(err == nil), Kind: "function", Name: name}
	if live != nil {
		step.Changes = p.versionChanges(live, cfg, in.Env)
		if len(step.Changes) == 0 && len(p.Deployer.Missing(ctx, state.CodeDigests(cfg))) > 0 {
			step.Changes = []wire.Change{{Setting: "code", From: "missing", To: codeOf(cfg)}}
		}
		if len(step.Changes) == 0 && !spec.Force {
			p.fail(p.Deployer.Rescan(ctx, p.view, live, spec.FailOn))
			p.useVersion(name, uint64(live.Key.Number))
			return
		}
	}
	for _, ref := range state.SecretRefs(cfg) {
		p.needSecrets(ref.Name)
	}
	p.fail(p.Deployer.Secrets.SealEnv(ctx, key, cfg, in.Env))
	p.staged = append(p.staged, &clusterpb.Deploy{App: string(p.app), Name: name, Config: cfg, Staged: true})
	p.step(step, "")
}

// useVersion plans that a version which exists gets all of a function's calls.
func (p *planner) useVersion(name string, number uint64) {
	v := p.version(name, number)
	if v == nil {
		p.fail(rest.NotFound(fmt.Sprintf("version %d of %s/%s has been deleted; deploy the files of that release instead", number, p.app, name)))
		return
	}
	p.out.Versions[name] = number
	f := p.view.Function(p.app, v.Key.Function)
	step := PlanStep{Action: actionOf(f != nil), Kind: "function", Name: name}
	if f != nil {
		live := f.Alias(state.Live)
		if live.Version == v.Key.Number && live.Other == 0 {
			return
		}
		from := strings.TrimSuffix(fmt.Sprint(live.Version, "+", live.Other), "+0")
		env, _ := p.Deployer.Secrets.Env(p.c.R.Context(), v) // without it, every variable shows as removed
		step.Changes = append([]wire.Change{{Setting: "version", From: from, To: fmt.Sprint(number)}}, p.versionChanges(f.Version(live.Version), v.Config, env)...)
	}
	for _, ref := range state.SecretRefs(v.Config) {
		p.needSecrets(ref.Name)
	}
	p.op.Versions = append(p.op.Versions, &clusterpb.LiveVersion{Function: name, Version: number})
	p.step(step, fmt.Sprint("version ", number))
}

func (p *planner) versionChanges(before *state.Version, cfg *clusterpb.VersionConfig, env map[string]string) []wire.Change {
	old, _ := p.Deployer.Secrets.Env(p.c.R.Context(), before) // without it, every variable shows as new
	all := configChanges(before.Config, old, cfg, env)
	if from, to := codeOf(before.Config), codeOf(cfg); from != to {
		all = append([]wire.Change{{Setting: "code", From: from, To: to}}, all...)
	}
	return all
}

// codeOf returns a short text that identifies a version's code for all platforms.
func codeOf(cfg *clusterpb.VersionConfig) string {
	var all []string
	for _, a := range cfg.GetArtifacts() {
		all = append(all, strings.TrimSuffix(fmt.Sprintf("%.16s/%.16s", strings.TrimPrefix(a.GetDigest(), "sha256:"), strings.TrimPrefix(a.GetDependencies().GetDigest(), "sha256:")), "/"))
	}
	slices.Sort(all)
	return strings.Join(all, "+")
}

// trigger plans that a trigger is as given, with the domains that it needs. all are the triggers of its release.
func (p *planner) trigger(t *clusterpb.Trigger, all []*clusterpb.Trigger) {
	if keepPause(p.predecessor(t, all), t); t.GetPaused() {
		p.out.Warnings = append(p.out.Warnings, fmt.Sprintf("trigger %s stays paused until `covey trigger enable %s/%[1]s`", t.GetName(), p.app))
	}
	old, now := p.view.Trigger(p.app, t.GetName()), time.Time{}
	step := PlanStep{Action: actionOf(old != nil), Kind: "trigger", Name: t.GetName()}
	if old != nil {
		if reflect.DeepEqual(triggerView(old, now).TriggerSpec, triggerView(t, now).TriggerSpec) {
			return
		}
		step.Changes = settingChanges(trigger.Values(old), trigger.Values(t))
		if from, to := trigger.Target(old), trigger.Target(t); from != to {
			step.Changes = append(step.Changes, wire.Change{Setting: "to", From: from, To: to})
		}
		if p.leavesServer(old, t) {
			step.Deletes = p.unprocessed(old)
		}
	}
	assigned, err := p.Triggers.Domains.missingFor(p.c, p.view, t)
	p.fail(err)
	for _, name := range assigned {
		if !slices.ContainsFunc(p.op.GetPuts(), func(put *clusterpb.Put) bool { return put.GetResource().GetDomain().GetName() == name }) {
			p.put(&clusterpb.Domain{Name: name, App: string(p.app)}, 0)
			p.step(PlanStep{Action: "new", Kind: "domain", Name: name}, "")
		}
	}
	for _, name := range t.GetRoute().GetDomains() {
		if err == nil && p.view.Domain(name).GetApp() != string(p.app) && !slices.Contains(assigned, name) {
			p.fail(rest.NotFound(fmt.Sprintf("app %s has no domain %s; ask an admin to run `covey domain create %[2]s --app %[1]s`", p.app, name)))
		}
	}
	p.put(t, old.GetRevision())
	from := trigger.Values(t)[0]
	p.step(step, strings.TrimSuffix(fmt.Sprint(from.Name, " ", from.Get(), " -> ", trigger.Target(t)), " -> "))
}

// predecessor returns the trigger that has t's name, or else the one that t replaces under another name, or nil.
func (p *planner) predecessor(t *clusterpb.Trigger, all []*clusterpb.Trigger) *clusterpb.Trigger {
	if old := p.view.Trigger(p.app, t.GetName()); old != nil {
		return old
	}
	for _, old := range p.view.Triggers(p.app) {
		sameWork := trigger.Target(old) == trigger.Target(t) && proto.Equal(&clusterpb.Trigger{From: old.GetFrom()}, &clusterpb.Trigger{From: t.GetFrom()})
		keepsName := func(other *clusterpb.Trigger) bool { return other.GetName() == old.GetName() }
		if (sameWork || rivals(old, t)) && !slices.ContainsFunc(all, keepsName) {
			return old
		}
	}
	return nil
}

// rollback plans the return to a release, or with 0 to the state before the last change.
func (p *planner) rollback(number uint64) error {
	current := p.view.CurrentRelease(p.app)
	to := p.view.Release(p.app, cmp.Or(number, current.GetPrevious()))
	if number == 0 && slices.ContainsFunc(current.GetVersions(), func(v *clusterpb.LiveVersion) bool {
		f := p.view.Function(p.app, state.FunctionName(v.GetFunction()))
		return f != nil && (uint64(f.Alias(state.Live).Version) != v.GetVersion() || f.Alias(state.Live).Other != 0)
	}) {
		to = current // a command has changed a function since, and that is what the user wants to undo
	}
	switch {
	case to == nil && number == 0:
		return rest.Error(http.StatusConflict, wire.CodeConflict, fmt.Sprintf("app %s has no earlier release to return to; see `covey release list`", p.app))
	case to == nil:
		return rest.NotFound(fmt.Sprintf("app %s has no release %d; it keeps the last %d, which `covey release list` shows", p.app, number, state.KeepReleases))
	case to.GetIncomplete():
		return rest.Error(http.StatusConflict, wire.CodeConflict, "the triggers of release "+to.GetName()+" were too large to keep; deploy its files again")
	}
	p.out.Restores, p.op.Release.Restores, p.op.Release.Commit = state.ReleaseNumber(to), state.ReleaseNumber(to), to.GetCommit()
	p.record = to != current && current.GetRestores() != p.out.Restores // or the next rollback would come here again
	needed := map[string]bool{}
	for _, v := range to.GetVersions() {
		needed[v.GetFunction()] = true
		p.useVersion(v.GetFunction(), v.GetVersion())
		if n := len(p.op.GetVersions()); n > 0 && p.op.Versions[n-1].GetFunction() == v.GetFunction() {
			p.op.Versions[n-1].Aliases = v.GetAliases()
		}
	}
	p.op.Release.Declared = slices.Compact(slices.Sorted(slices.Values(slices.Concat(to.GetDeclared(), current.GetDeclared()))))
	p.keepData(to)
	for _, t := range to.GetTriggers() {
		for _, name := range trigger.SourcesOf(t) {
			if kind, short, _ := strings.Cut(name, "/"); p.view.Source(state.SourceKey{Kind: state.SourceKind(kind), App: p.app, Name: short}) == nil {
				p.bad("release %s needs %s, which has been deleted; run `covey %s create %s/%s`", to.GetName(), name, kind, p.app, short)
			}
		}
		p.trigger(unstamped(t), to.GetTriggers())
	}
	for _, t := range p.view.Triggers(p.app) {
		switch {
		case slices.ContainsFunc(to.GetTriggers(), func(old *clusterpb.Trigger) bool { return old.GetName() == t.GetName() }):
			continue
		case slices.ContainsFunc(to.GetTriggers(), func(old *clusterpb.Trigger) bool { return rivals(old, t) }):
			// Its backlog is in the queue, which the older trigger takes over.
			p.remove(state.Named[*clusterpb.Trigger](p.app, t.GetName()), "trigger", "")
			continue
		case !t.GetDisabled():
			paused := unstamped(t)
			paused.Disabled = true
			p.put(paused, t.GetRevision())
			p.step(PlanStep{Action: "paused", Kind: "trigger", Name: t.GetName()}, "")
		}
		needed[t.GetFunction()] = true
	}
	for _, f := range p.view.Functions(p.app) {
		if needed[string(f.Name)] {
			continue
		} else if backlog := p.unfinished(f); backlog != "" || len(p.view.Pinned(f.Key())) == 0 {
			p.out.Warnings = append(p.out.Warnings, fmt.Sprintf("function %s stays, because removing it would lose %s", f.Name, cmp.Or(backlog, "its code")))
		} else {
			p.removeFunction(f, "")
		}
	}
	for _, step := range p.out.Steps {
		if step.Deletes != "" {
			p.bad("the rollback would delete %s, whose position on the server has changed; deploy the files of release %s instead", step.Deletes, to.GetName())
		}
	}
	return p.verify()
}

// keepData brings back the connections that a release had, and warns about the settings that stay as they are.
func (p *planner) keepData(to *clusterpb.Release) {
	stays := func(name string, changes []wire.Change) {
		for _, c := range changes {
			p.out.Warnings = append(p.out.Warnings, fmt.Sprintf("%s keeps its %s of %s; release %s had %s", name, c.Setting, cmp.Or(c.To, "none"), to.GetName(), cmp.Or(c.From, "none")))
		}
	}
	for _, c := range to.GetConnections() {
		if now := p.view.Connection(p.app, c.GetName()); now != nil {
			stays("connection/"+c.GetName(), connectionChanges(c, now))
			continue
		}
		p.needSecrets(c.GetPasswordSecret(), c.GetKeySecret())
		p.op.Release.Connections = append(slices.Clip(p.op.Release.Connections), c)
		p.connection(c)
	}
	for _, s := range to.GetSources() {
		if now := p.view.Source(state.SourceKeyOf(s)); now != nil {
			stays(s.GetKind()+"/"+s.GetName(), settingChanges(trigger.SourceValues(s), trigger.SourceValues(now)))
		}
	}
}

// rivals reports whether two triggers consume the same queue, which only one may.
func rivals(a, b *clusterpb.Trigger) bool {
	return a.GetSource().GetKind() == string(state.QueueSource) && proto.Equal(a.GetSource(), b.GetSource()) ||
		a.GetAsync() != nil && b.GetAsync() != nil && a.GetFunction() == b.GetFunction()
}

// verify runs the plan on a copy of the state, and then asks the servers of its connections.
func (p *planner) verify() error {
	view, op := p.view, proto.CloneOf(p.op)
	for _, staged := range p.staged {
		next, result, err := view.Simulate(&clusterpb.Command{Op: &clusterpb.Command_Deploy{Deploy: staged}})
		if p.fail(p.Deployer.Explain(err, staged.GetConfig())); err == nil {
			view, op.Versions = next, append(op.Versions, &clusterpb.LiveVersion{Function: staged.GetName(), Version: result.GetVersion()})
		}
	}
	if len(p.problems) > 0 {
		return p.err()
	}
	var err error
	if p.after, _, err = view.Simulate(&clusterpb.Command{Op: &clusterpb.Command_CommitRelease{CommitRelease: op}}); err != nil {
		return err
	}
	for _, t := range p.after.Triggers(p.app) { // a function may become durable while its triggers stay the same
		if only := p.op.GetFunction(); only != "" && only != t.GetFunction() {
			continue
		}
		if err := trigger.CheckDurable(p.after, t); err != nil {
			p.bad("trigger %s: %v", t.GetName(), err)
		}
		for _, warning := range durableWarnings(p.after, t) {
			p.out.Warnings = append(p.out.Warnings, "trigger "+t.GetName()+": "+warning)
		}
	}
	for _, put := range p.op.GetPuts() {
		r, engines := put.GetResource(), p.Triggers.Connector
		if t := r.GetTrigger(); t != nil {
			if err := trigger.CheckAgainst(p.after, t); err != nil && !t.GetDisabled() {
				p.fail(rest.Error(http.StatusConflict, wire.CodeConflict, "trigger "+t.GetName()+": "+err.Error()))
			}
			for _, warning := range trigger.Warnings(p.after, t) {
				p.out.Warnings = append(p.out.Warnings, "trigger "+t.GetName()+": "+warning)
			}
		}
		switch {
		case engines == nil || len(p.problems) > 0:
		case r.GetConnection() != nil:
			if err := engines.Check(p.c.R.Context(), r.GetConnection()); err != nil {
				p.bad("connection %s: %v", r.GetConnection().GetName(), err)
			} else {
				p.checkUsers(r.GetConnection().GetName())
			}
		case r.GetSource() != nil || r.GetTrigger() != nil && !r.GetTrigger().GetDisabled():
			p.fail(p.Triggers.checkFeed(p.c, p.after, r.GetTrigger(), r.GetSource()))
		}
	}
	return p.err()
}

// checkUsers asks a connection's server about the sources and triggers that the plan leaves as they are.
func (p *planner) checkUsers(connection string) {
	for _, s := range p.view.Sources(p.app, "") {
		if s.GetConnection() == connection && p.after.Source(state.SourceKeyOf(s)) == s {
			p.fail(p.Triggers.checkFeed(p.c, p.after, nil, s))
		}
	}
	for _, t := range p.view.Triggers(p.app) {
		if _, from := state.RemoteOf(t); from.GetConnection() == connection && p.after.Trigger(p.app, t.GetName()) == t && !t.GetDisabled() {
			p.fail(p.Triggers.checkFeed(p.c, p.after, unstamped(t), nil))
		}
	}
}

// settingChanges lists the settings that differ. The lists need not have the same ones.
func settingChanges(before, after setting.List) []wire.Change {
	texts := func(own, other setting.List) map[string]string {
		all := map[string]string{}
		for _, s := range own {
			if twin, ok := other.Find(s.Name); s.IsSet() || ok && twin.IsSet() {
				all[s.Name] = fmt.Sprint(s.Get())
			}
		}
		return all
	}
	return diff(texts(before, after), texts(after, before))
}
