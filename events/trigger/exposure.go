package trigger

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/runtimeinfo"
)

// This file is about a web app that has a private route below a public one. The app routes each request again, so
// the public route may lead to what the private one guards.

// nesting is such a pair of routes.
type nesting struct{ public, private *clusterpb.Trigger }

// checkExposure refuses a route with which a guarded path of a web app would be open on another of its hosts.
func checkExposure(view *state.View, t *clusterpb.Trigger) error {
	routes := webAppRoutes(view, t)
	for _, n := range nestings(routes, t) {
		outer, inner := routeOf(n.public), routeOf(n.private)
		if inner.Covers(&outer) { // it guards a host, and no part of the app
			continue
		}
		for _, host := range hostsOf(n.public) {
			guards := func(other *clusterpb.Trigger) bool {
				pattern := routeOf(other)
				return NeedsCredentials(other) && slices.Contains(hostsOf(other), host) && pattern.Covers(&inner)
			}
			if !slices.ContainsFunc(routes, guards) {
				return fmt.Errorf("the private route %s does not apply on %s, where the public route %s leads to the same web app; "+
					"give both the same domains, or add a private route there", &inner, cmp.Or(host, "/app/"+t.GetApp()), &outer)
			}
		}
	}
	return nil
}

// exposureWarnings warns of the first nesting that a route is part of. Covey cannot know all of an app's aliases for a path.
func exposureWarnings(view *state.View, t *clusterpb.Trigger) []string {
	all := nestings(webAppRoutes(view, t), t)
	if len(all) == 0 {
		return nil
	}
	outer, inner := routeOf(all[0].public), routeOf(all[0].private)
	return []string{fmt.Sprintf("the private route %s lies below the public route %s of the same web app, which may serve it under other paths too; "+
		"check credentials in the app, or list only its public paths", &inner, &outer)}
}

// webAppRoutes returns t and the other routes that call the same web app, or nil if t calls none.
func webAppRoutes(view *state.View, t *clusterpb.Trigger) []*clusterpb.Trigger {
	if !callsFunction(t) {
		return nil
	}
	app := state.AppName(t.GetApp())
	v, err := view.Resolve(app, state.FunctionName(t.GetFunction()), t.GetQualifier(), 0)
	if err != nil || !runtimeinfo.Of(v.Config.GetRuntime()).WebServer {
		return nil
	}
	routes := []*clusterpb.Trigger{t}
	for other := range view.Routes(app) {
		if other.GetFunction() == t.GetFunction() && other.GetName() != t.GetName() && callsFunction(other) {
			routes = append(routes, other)
		}
	}
	return routes
}

func callsFunction(t *clusterpb.Trigger) bool {
	return t.GetRoute() != nil && t.GetRoute().GetFiles() == nil && !t.GetPaused()
}

// nestings returns those that t forms with one of the routes.
func nestings(routes []*clusterpb.Trigger, t *clusterpb.Trigger) (all []nesting) {
	for _, other := range routes {
		for _, n := range []nesting{{t, other}, {other, t}} {
			outer, inner := routeOf(n.public), routeOf(n.private)
			if n.public.GetRoute().GetAuth() == "public" && n.private.GetRoute().GetAuth() != "public" && outer.Covers(&inner) {
				all = append(all, n)
			}
		}
	}
	return all
}
