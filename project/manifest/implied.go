package manifest

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/covey-dev/covey/node/client/wire"
)

// This file adds what another platform's files imply to what the owner has written, which wins.

// Implied is what a translator derives for one function. It has no way to make a route public.
type Implied struct {
	wire.FunctionSpec
	// Sources are keyed by KIND/NAME.
	Sources map[string]Source
	// Routes are proposed to the owner. They are keyed by the names of their triggers.
	Routes map[string]Route
	// Keyless is for a function that routes requests and checks their keys itself. It has the handlers that need
	// no key. The owner must list each of them too.
	Keyless []Handler

	triggers map[string]wire.TriggerSpec
}

// Route names the requests that another platform sends to a function.
type Route struct {
	// Pattern is [METHOD ]PATH, or $default.
	Pattern string
	// Domains is empty for the app's default.
	Domains []string
}

// Handler is a part of a function, and Route its [METHODS ]PATH.
type Handler struct{ Name, Route string }

// AddTrigger adds a trigger for events. It drops any route, which belongs in Routes.
func (i *Implied) AddTrigger(name string, t wire.TriggerSpec) {
	if i.triggers == nil {
		i.triggers = map[string]wire.TriggerSpec{}
	}
	t.Route = ""
	i.triggers[name] = t
}

// Complete returns m's settings with the implied ones that it lacks. Its secrets and permissions add to those.
func (m *Manifest) Complete(implied *Implied) wire.FunctionSpec {
	own := *m
	own.TimeoutMS = cmp.Or(m.TimeoutMS, implied.TimeoutMS)
	own.StartTimeoutMS = cmp.Or(m.StartTimeoutMS, implied.StartTimeoutMS)
	own.StopTimeoutMS = cmp.Or(m.StopTimeoutMS, implied.StopTimeoutMS)
	own.MemoryBytes = cmp.Or(m.MemoryBytes, implied.MemoryBytes)
	own.MinInstances = cmp.Or(m.MinInstances, implied.MinInstances)
	// The owner cannot state these.
	own.SingleVersion = implied.SingleVersion
	own.StateBucket = implied.StateBucket
	own.Data = implied.Data
	own.KeyedHandlers = implied.KeyedHandlers
	own.KeylessHandlers = implied.KeylessHandlers
	for name, value := range implied.Env {
		own.DefaultEnv(name, value)
	}
	for _, name := range implied.Secrets {
		if !own.HasEnv(name) {
			own.Secrets = append(slices.Clone(own.Secrets), name)
		}
	}
	if implied.Permissions != nil {
		rules := slices.Concat([]string{}, *cmp.Or(m.Permissions, new([]string)), *implied.Permissions)
		own.Permissions = new(append([]string{}, slices.Compact(slices.Sorted(slices.Values(rules)))...))
	}
	return own.FunctionSpec
}

// Imply adds a function's implied triggers and sources to the app's spec, unless that has them by name. The owner's routes
// replace all proposed ones, which would bypass their authentication.
func (a *App) Imply(spec *wire.AppSpec, function string, implied *Implied) {
	routed := slices.ContainsFunc(slices.Collect(maps.Values(spec.Triggers)), func(t wire.TriggerSpec) bool {
		to, _, _ := strings.Cut(t.Function, ":")
		return to == function && t.Route != ""
	})
	for name, r := range implied.Routes {
		if _, stated := spec.Triggers[name]; stated || routed {
			continue
		}
		if len(r.Domains) == 0 {
			r.Domains = a.domains
		}
		a.Propose(spec, name, wire.TriggerSpec{Function: function, Route: r.Pattern, Domains: r.Domains})
	}
	if a.keyless == nil {
		a.keyless = map[string][]Handler{}
	}
	a.keyless[function] = implied.Keyless
	for name, t := range implied.triggers {
		if _, stated := spec.Triggers[name]; !stated {
			t.Function = function
			spec.Triggers[name] = t
		}
	}
	for name, s := range implied.Sources {
		if _, stated := spec.Sources[name]; !stated {
			spec.Sources[name] = wire.AppSource{SourceSpec: s.Spec, Given: s.Given}
		}
	}
	spec.Prune = spec.Prune || spec.Only != "" // a schedule that leaves the other platform's file must stop
}
