package trigger

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/internal/setting"
)

// Parse builds a trigger from user input, validates it and applies the defaults. function
// is NAME[:QUALIFIER], connection/NAME or a source as KIND/NAME. Every trigger must pass through Parse before it is
// proposed: the leader checks only names, references and size.
func Parse(app, name, function string, in setting.Input) (*clusterpb.Trigger, error) {
	k, err := Select(in)
	if err != nil {
		return nil, err
	}
	t := &clusterpb.Trigger{App: app, Name: name}
	switch kind, target, qualified := strings.Cut(function, "/"); {
	case !qualified:
		t.Function, t.Qualifier, _ = strings.Cut(function, ":")
	case kind == dispatch.ToConnection:
		t.Receiver = target
	case slices.Contains([]string{dispatch.ToQueue, dispatch.ToTopic, dispatch.ToBus, dispatch.ToStream}, kind) && state.CheckSourceName(target) == nil:
		t.Target = &clusterpb.SourceRef{Kind: kind, Name: target}
	default:
		return nil, fmt.Errorf("%.100q cannot receive events: want a function of the app, queue/NAME, topic/NAME, bus/NAME, stream/NAME or connection/NAME", function)
	}
	settings := k.bind(t)
	if err := k.read(in, settings, triggerCatalog()); err != nil {
		return nil, err
	}
	if !settings[0].IsSet() {
		return nil, fmt.Errorf("%s must not be empty or false", in.Spell(settings[0]))
	}
	t = WithDefaults(t)
	err = errors.Join(checkDelivery(t), checkGroupLimits(t))
	if k.validate != nil {
		err = errors.Join(err, k.validate(t))
	}
	return t, err
}

// Target returns the function, connection or source that receives t's events, as Parse accepts it.
func Target(t *clusterpb.Trigger) string {
	if t.GetReceiver() != "" {
		return dispatch.ToConnection + "/" + t.GetReceiver()
	} else if t.GetTarget() != nil {
		return nameOf(t.GetTarget())
	}
	return strings.TrimSuffix(t.GetFunction()+":"+t.GetQualifier(), ":")
}

// catalog describes the settings of all kinds. Making it takes far longer than parsing a trigger, so it is
// shared, and nothing may be read into its settings.
type catalog struct {
	kinds  []Kind
	all    setting.List
	byKind map[string]setting.List
}

var (
	triggerCatalog = sync.OnceValue(func() *catalog { return catalogOf(Kinds(), Kind.Settings) })
	sourceCatalog  = sync.OnceValue(func() *catalog { return catalogOf(SourceKinds(), Kind.SourceSettings) })
)

func catalogOf(kinds []Kind, settings func(Kind) setting.List) *catalog {
	c := &catalog{kinds: kinds, all: union(kinds, settings), byKind: map[string]setting.List{}}
	for _, k := range kinds {
		c.byKind[k.Name] = settings(k)
	}
	return c
}

// Select returns the kind that the input names. It must name exactly one.
func Select(in setting.Input) (Kind, error) {
	var selected Kind
	var all, found []string
	for _, k := range Kinds() {
		s := triggerCatalog().byKind[k.Name][0]
		all = append(all, in.Spell(s))
		if in.Has(s) {
			selected = k
			found = append(found, in.Spell(s))
		}
	}
	switch len(found) {
	case 0:
		return Kind{}, fmt.Errorf("no event source: set one of %s", strings.Join(all, ", "))
	case 1:
		return selected, nil
	}
	return Kind{}, fmt.Errorf("%s: a trigger has only one event source", strings.Join(found, " and "))
}

// read reads a kind's own settings and rejects those of other kinds.
func (k Kind) read(in setting.Input, own setting.List, known *catalog) error {
	errs := []error{own.Read(in)}
	for _, s := range known.all {
		if _, ok := own.Find(s.Name); ok || !in.Has(s) {
			continue
		}
		var kinds []string
		for _, other := range known.kinds {
			if _, ok := known.byKind[other.Name].Find(s.Name); ok {
				kinds = append(kinds, other.Name)
			}
		}
		errs = append(errs, fmt.Errorf("%s does not apply to %s, only to %s", in.Spell(s), k.Name, strings.Join(kinds, ", ")))
	}
	return errors.Join(errs...)
}

// WithDefaults returns a copy of t with the defaults applied.
func WithDefaults(t *clusterpb.Trigger) *clusterpb.Trigger {
	t = proto.CloneOf(t)
	k := kindOf(t)
	// Every kind gets the consumer defaults, because a trigger whose kind was changed may
	// still have events in its queue.
	settings := append(k.bind(t), consumerSettings(t)...)
	if k.normalize != nil {
		k.normalize(t)
	}
	r := t.GetRetry()
	if t.GetReceiver() != "" {
		r.Attempts = cmp.Or(r.Attempts, dispatch.SendAttempts)
	}
	var maxBackoff uint64 = defaultMaxBackoff
	if r.GetAttempts() == 0 {
		maxBackoff = patientMaxBackoff
	}
	r.MaxBackoffMs = cmp.Or(r.GetMaxBackoffMs(), max(maxBackoff, r.GetMinBackoffMs()))
	settings.SetDefaults()
	dropEmptyGroupLimits(t)
	return t
}

// Values returns the settings of a copy of t. The first one names its event source.
func Values(t *clusterpb.Trigger) setting.List { return kindOf(t).bind(proto.CloneOf(t)) }

// ParseSource builds a source from user input, validates it and applies the defaults.
func ParseSource(key state.SourceKey, in setting.Input) (*clusterpb.Source, error) {
	s, err := ReadSource(key, in)
	switch {
	case err != nil:
		return nil, err
	case key.Kind == state.PostgresSource && (s.GetConnection() == "" || len(s.GetTables()) == 0):
		return nil, fmt.Errorf("a postgres source needs a connection and tables, as in `covey stream create postgres/%s --connection db --tables orders`", key.Name)
	case key.Kind == state.OutboxSource && (s.GetConnection() == "" || len(s.GetTasks()) == 0):
		return nil, errors.New("an outbox needs a connection, and the tasks that its rows may call, as in {connection: db, tasks: [resize]}")
	case s.GetRemote() != "" && s.GetConnection() == "":
		return nil, errors.New("remote names a topic or stream on a server, so it needs a connection")
	case key.Kind == state.TableSource:
		if err := normalizeTable(s); err != nil {
			return nil, err
		}
	}
	return SourceWithDefaults(s), nil
}

// ReadSource reads some of a source's settings. It validates each by itself, and applies no defaults.
func ReadSource(key state.SourceKey, in setting.Input) (*clusterpb.Source, error) {
	k := Lookup(string(key.Kind))
	if !k.HasSource() {
		return nil, fmt.Errorf("unknown kind of source %q: want one of %v", key.Kind, append(state.SourceKinds(), state.OutboxSource))
	}
	s := &clusterpb.Source{Kind: k.Name, App: string(key.App), Name: key.Name}
	return s, errors.Join(state.CheckSourceName(key.Name), k.read(in, k.bindSource(s), sourceCatalog()))
}

// CheckSource validates each setting of a source that did not come from ParseSource.
func CheckSource(s *clusterpb.Source) error {
	var errs []error
	for _, value := range SourceValues(s) {
		if err := value.Check(); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", value.Name, err))
		}
	}
	return errors.Join(errs...)
}

// SourceWithDefaults returns a copy of s with the defaults applied.
func SourceWithDefaults(s *clusterpb.Source) *clusterpb.Source {
	s = proto.CloneOf(s)
	Lookup(s.GetKind()).bindSource(s).SetDefaults()
	return s
}

// SourceValues returns the settings of a copy of s.
func SourceValues(s *clusterpb.Source) setting.List {
	return Lookup(s.GetKind()).bindSource(proto.CloneOf(s))
}

// CheckAgainst checks a trigger for conflicts with the current state that the state
// machine does not detect.
func CheckAgainst(view *state.View, t *clusterpb.Trigger) error {
	if err := checkGroupSource(view, t); err != nil {
		return err
	}
	if t.GetRoute() != nil {
		if err := errors.Join(checkRoute(view, t), CheckAuthorizer(view, t)); err != nil {
			return err
		}
	} else if path := loopOf(view, t); path != nil {
		return fmt.Errorf("events would go round in a loop: %s", strings.Join(path, " -> "))
	}
	if t.GetFunction() == "" || view.Owner(state.AppName(t.GetApp()), state.FunctionName(t.GetFunction())) == nil {
		return nil // the state machine reports a missing function
	}
	v, err := view.Resolve(state.AppName(t.GetApp()), state.FunctionName(t.GetFunction()), t.GetQualifier(), 0)
	if err != nil {
		return fmt.Errorf("function %s:%s: %w", t.GetFunction(), t.GetQualifier(), err)
	} else if err := v.CheckCallable(); err != nil {
		return fmt.Errorf("function %s: %w", t.GetFunction(), err)
	}
	if t.GetRoute().GetFiles().GetDir() != "" && runtimeinfo.Of(v.Config.GetRuntime()).Code == runtimeinfo.Binary {
		return fmt.Errorf("function %s is a single Go binary and has no folders; use staticBucket", t.GetFunction())
	}
	return CheckDurable(view, t)
}

// loopOf returns the sources through which triggers would bring t's events back to it, or nil. Loops
// through functions or servers end at plugins.MaxDepth instead.
func loopOf(view *state.View, t *clusterpb.Trigger) []string {
	if t.GetSource() == nil || t.GetTarget() == nil || t.GetPaused() {
		return nil
	}
	start := nameOf(t.GetSource())
	seen := map[string]bool{}
	var follow func(to *clusterpb.SourceRef) []string
	follow = func(to *clusterpb.SourceRef) []string {
		name := nameOf(to)
		if name == start {
			return []string{name}
		} else if to == nil || seen[name] {
			return nil
		}
		seen[name] = true
		for next := range view.SourceTriggers(state.SourceKey{Kind: state.SourceKind(to.GetKind()), App: state.AppName(t.GetApp()), Name: to.GetName()}) {
			if next.GetName() == t.GetName() || next.GetPaused() { // t replaces it, or resuming it checks again
				continue
			} else if rest := follow(next.GetTarget()); rest != nil {
				return append([]string{name}, rest...)
			}
		}
		return nil
	}
	if rest := follow(t.GetTarget()); rest != nil {
		return append([]string{start}, rest...)
	}
	return nil
}

func nameOf(s *clusterpb.SourceRef) string { return s.GetKind() + "/" + s.GetName() }

// CheckNew refuses a definition that would deliver other events than its function expects, or that would leave a
// guarded path open. It does not apply to a trigger that is resumed or rolled back, because that one has run before.
func CheckNew(view *state.View, t *clusterpb.Trigger) error {
	return errors.Join(checkExposure(view, t), checkGoogleEvents(view, t), checkSplits(view, t))
}

// Warnings lists the resources that a trigger refers to but that do not exist yet.
// These are not errors, so resources can be created in any order. It also warns of a
// private route that a public one may expose.
func Warnings(view *state.View, t *clusterpb.Trigger) []string {
	all := exposureWarnings(view, t)
	app := state.AppName(t.GetApp())
	for _, at := range []struct {
		field string
		to    *clusterpb.Destination
	}{{"on_success", t.GetOnSuccess()}, {"on_failure", t.GetOnFailure()}, {"dead_letter", t.GetDeadLetter()}} {
		if !destinationExists(view, app, at.to) {
			all = append(all, fmt.Sprintf("%s: there is no %s %s yet", at.field, at.to.GetKind(), at.to.GetName()))
		}
		v, err := view.Resolve(app, state.FunctionName(t.GetFunction()), t.GetQualifier(), 0)
		to := destination(at.to)
		needsPermission := to != nil && to.Kind != dispatch.ToURL && at.to != t.GetDeadLetter()
		if err == nil && needsPermission {
			if err := view.Permits(app, state.PermissionsOf(v.Config), SendRequest(t.GetApp(), *to)); err != nil {
				all = append(all, fmt.Sprintf("%s: the function may not send there: %v", at.field, err))
			}
		}
	}
	if name, _, _ := strings.Cut(t.GetRoute().GetFiles().GetBucket(), "/"); name != "" && view.Source(state.SourceKey{Kind: state.BucketSource, App: app, Name: name}) == nil {
		all = append(all, fmt.Sprintf("static_bucket: there is no bucket %s yet", name))
	}
	if w := t.GetRoute().GetWebhook(); w != nil {
		v, err := view.Resolve(app, state.FunctionName(t.GetFunction()), t.GetQualifier(), 0)
		for _, name := range w.GetSecrets() {
			if err == nil && !slices.Contains(state.VariableNames(v.Config), name) {
				all = append(all, fmt.Sprintf("webhook: the function has no variable %s yet: requests are refused", name))
			}
		}
	}
	return all
}

// destinationExists reports whether a destination exists. It returns true for nil and
// for URLs.
func destinationExists(view *state.View, app state.AppName, to *clusterpb.Destination) bool {
	switch to.GetKind() {
	case "", "url":
		return true
	case dispatch.ToConnection:
		return state.IsReceiver(view.Connection(app, to.GetName()))
	case "function":
		name, _, _ := strings.Cut(to.GetName(), ":")
		return view.Owner(app, state.FunctionName(name)) != nil
	}
	return view.Source(state.SourceKey{Kind: state.SourceKind(to.GetKind()), App: app, Name: to.GetName()}) != nil
}

// SendRequest returns the permission that a function of app needs for a destination other than a URL.
func SendRequest(app string, to dispatch.Destination) permission.Request {
	if name, _, _ := strings.Cut(to.Name, ":"); to.Kind == dispatch.ToFunction {
		return permission.Request{Kind: to.Kind, App: app, Name: name, Action: permission.Invoke}
	}
	return permission.Request{Kind: to.Kind, App: app, Name: to.Name, Action: permission.Send}
}

// SourcesOf returns, as KIND/NAME, the sources from which t reads and to which it writes.
func SourcesOf(t *clusterpb.Trigger) (all []string) {
	for _, s := range []*clusterpb.SourceRef{t.GetSource(), t.GetTarget()} {
		if s != nil {
			all = append(all, nameOf(s))
		}
	}
	if name, _, _ := strings.Cut(t.GetRoute().GetFiles().GetBucket(), "/"); name != "" {
		all = append(all, "bucket/"+name)
	}
	for _, to := range state.Destinations(t) {
		if Lookup(to.GetKind()).HasSource() {
			all = append(all, to.GetKind()+"/"+to.GetName())
		}
	}
	return all
}
