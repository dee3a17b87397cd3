package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cmd/covey/cli/manifest"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// triggerPlan lists the changes that bring a function's triggers in line with
// covey.yaml. It is shown before the deploy and applied after it, because a trigger
// needs its function to exist.
type triggerPlan struct {
	app, function string
	sources       []change
	triggers      []change
	// capturing holds the unchanged postgres sources. Saving one again fails unless it captures changes.
	capturing []change
	// extra lists the function's triggers that are not in the file.
	extra []string
}

// change is a planned write of one source or trigger. Unchanged ones are skipped.
type change struct {
	name   string // KIND/NAME for a source
	status string // "new", "changed" or "unchanged"
	text   string // a human-readable summary
	// route and domains are set if the trigger is a route.
	route   string
	domains []string
	put     func(ctx context.Context, c *client.Client) (warnings []string, err error)
}

// planTriggers compares a manifest with the cluster.
func planTriggers(ctx context.Context, c *client.Client, m *manifest.Manifest, app, function string) (*triggerPlan, error) {
	d := &triggerPlan{app: app, function: function}
	existing, err := c.Triggers(ctx, app, "")
	if err != nil {
		return nil, fmt.Errorf("list triggers: %w", err)
	}
	for _, t := range existing {
		runs, _, _ := strings.Cut(t.Function, ":")
		_, declared := m.Triggers[t.Name]
		switch {
		case declared && runs != function:
			return nil, usagef("trigger %s/%s already belongs to function %s; choose another name", app, t.Name, runs)
		case !declared && runs == function:
			d.extra = append(d.extra, t.Name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(m.Triggers)) {
		spec := m.Triggers[name]
		spec.Function = function + spec.Function
		d.trigger(existing, name, spec)
	}
	return d, d.planSources(ctx, c, m)
}

// trigger plans one trigger.
func (p *triggerPlan) trigger(existing []wire.Trigger, name string, spec wire.TriggerSpec) {
	ch := change{name: name, status: "new", text: triggerText(&spec), route: spec.Route, domains: spec.Domains, put: func(ctx context.Context, c *client.Client) ([]string, error) {
		t, err := c.PutTrigger(ctx, p.app, name, spec, 0)
		return t.Warnings, err
	}}
	for _, t := range existing {
		if t.Name == name {
			ch.status = "changed"
			if reflect.DeepEqual(t.TriggerSpec, spec) {
				ch.status = "unchanged"
			}
		}
	}
	p.triggers = append(p.triggers, ch)
}

// planSources plans the sources that the file declares, plus any missing ones that its
// triggers use.
func (p *triggerPlan) planSources(ctx context.Context, c *client.Client, m *manifest.Manifest) error {
	needed := maps.Clone(m.Sources)
	if needed == nil {
		needed = map[string]manifest.Source{}
	}
	for _, t := range m.Triggers {
		for _, name := range sourcesOf(&t) {
			if _, ok := needed[name]; !ok {
				needed[name] = manifest.Source{}
			}
		}
	}
	if len(needed) == 0 {
		return nil
	}
	existing, err := c.Sources(ctx, p.app, "")
	if err != nil {
		return fmt.Errorf("list sources: %w", err)
	}
	known := map[string]wire.Source{}
	for _, s := range existing {
		known[s.Kind+"/"+s.Name] = s
	}
	for _, name := range slices.Sorted(maps.Keys(needed)) {
		kind, rest, _ := strings.Cut(name, "/")
		old, exists := known[name]
		spec, changes := mergeSource(kind, old.SourceSpec, needed[name])
		ch := change{name: name, status: "new", put: func(ctx context.Context, c *client.Client) ([]string, error) {
			_, err := c.PutSource(ctx, p.app, kind, rest, spec, old.Revision)
			return nil, err
		}}
		if exists && len(changes) == 0 {
			if kind == string(state.PostgresSource) {
				p.capturing = append(p.capturing, ch)
			}
			continue
		} else if exists {
			ch.status, ch.text = "changed", strings.Join(changes, ", ")
		}
		if _, err := trigger.ParseSource(state.SourceKey{Kind: state.SourceKind(kind), Name: rest}, setting.StructOf(&spec)); err != nil {
			return usagef("%s: source %s: %v", manifest.FileName, name, err)
		}
		p.sources = append(p.sources, ch)
	}
	return nil
}

// mergeSource applies the settings that a file gives to those of a source. It describes each
// change as "NAME OLD -> NEW".
func mergeSource(kind string, old wire.SourceSpec, file manifest.Source) (merged wire.SourceSpec, changes []string) {
	values := func(spec *wire.SourceSpec) setting.List {
		list := trigger.Lookup(kind).SourceSettings()
		_ = list.Read(setting.StructOf(spec)) // the caller validates the result
		return list
	}
	text := func(s setting.Setting) string { return cmp.Or(fmt.Sprint(s.Get()), `""`) }
	// The defaults serve only to compare. The server chooses them, and they can depend on other settings.
	list, before, after := values(&old), values(&old), values(&file.Spec)
	before.SetDefaults()
	after.SetDefaults()
	for i, given := range after {
		if !slices.Contains(file.Given, given.Name) {
			continue
		}
		if list[i] = given; text(given) != text(before[i]) {
			changes = append(changes, given.Name+" "+text(before[i])+" -> "+text(given))
		}
	}
	list.CopyTo(&merged)
	return merged, changes
}

// sourcesOf returns a trigger's event source and destinations as KIND/NAME.
func sourcesOf(t *wire.TriggerSpec) []string {
	var all []string
	if k, name := eventSource(t); k.HasSource() {
		all = append(all, k.Name+"/"+name)
	}
	if name, _, _ := strings.Cut(t.StaticBucket, "/"); name != "" {
		all = append(all, "bucket/"+name)
	}
	for _, to := range []string{t.OnSuccess, t.OnFailure} {
		if kind, _, _ := strings.Cut(to, "/"); trigger.Lookup(kind).HasSource() {
			all = append(all, to)
		}
	}
	return all
}

// show prints the plan.
func (p *triggerPlan) show(sess *session, prune bool) {
	for _, s := range p.sources {
		sess.say("%s %s", s.status, strings.TrimSuffix(s.name+": "+s.text, ": "))
	}
	for _, t := range p.triggers {
		sess.say("%s trigger %s: %s", t.status, t.name, t.text)
	}
	for _, name := range p.extra {
		if prune {
			sess.say("trigger %s is not in %s and will be deleted", name, manifest.FileName)
		} else {
			sess.say("trigger %s is not in %s; use --prune to delete it", name, manifest.FileName)
		}
	}
	if !prune && len(p.extra) > 0 && slices.ContainsFunc(p.triggers, func(t change) bool { return t.status == "new" }) {
		sess.say("warning: if you renamed a trigger, its events are handled twice until you deploy with --prune")
	}
}

// createSources creates the missing sources, which the function may need in order to start.
func (p *triggerPlan) createSources(ctx context.Context, c *client.Client) error {
	for i, ch := range p.sources {
		if ch.status != "new" {
			continue
		}
		if _, err := ch.put(ctx, c); err != nil {
			return fmt.Errorf("create %s: %w", ch.name, err)
		}
		p.sources[i].status = "unchanged"
	}
	return nil
}

// apply makes the changes, sources first.
func (p *triggerPlan) apply(ctx context.Context, sess *session, c *client.Client, prune bool) error {
	done := 0
	for _, ch := range append(slices.Clone(p.sources), p.triggers...) {
		if ch.status == "unchanged" {
			continue
		}
		warnings, err := ch.put(ctx, c)
		if err != nil {
			return fmt.Errorf("the function was deployed, but saving %s failed: %w", ch.name, err)
		}
		for _, w := range warnings {
			sess.say("warning: trigger %s: %s", ch.name, w)
		}
		if ch.route != "" {
			sess.say("route %s: serving %s", ch.name, routeAddress(c, p.app, ch.route, ch.domains))
		}
		done++
	}
	if prune {
		for _, name := range p.extra {
			if err := c.DeleteTrigger(ctx, p.app, name); err != nil && !errors.Is(err, client.ErrNotFound) {
				return fmt.Errorf("the function was deployed, but deleting trigger %s failed: %w", name, err)
			}
			done++
		}
	}
	if done > 0 {
		sess.say("%s/%s: applied the triggers", p.app, p.function)
	}
	for _, ch := range p.capturing { // last, so that a database that is down does not hold up a fix
		if _, err := ch.put(ctx, c); err != nil {
			return fmt.Errorf("the function was deployed, but %s does not work: %w", ch.name, err)
		}
	}
	return nil
}
