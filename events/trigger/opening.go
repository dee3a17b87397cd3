package trigger

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
)

// Opening says that a change lets requests of a guarded route in without its guard.
type Opening struct {
	// Guarded is a route before the change, and Open the route that serves some of its requests afterwards.
	Guarded, Open *clusterpb.Trigger
	// beside means that Open leads to the same function or files at another address.
	beside bool
}

// String names the guarded route and what would become of it, as in "route admin, which would be public".
func (o Opening) String() string {
	name := o.Guarded.GetName()
	if o.beside {
		return fmt.Sprintf("route %s, whose %s could also be reached by route %s and %s", name, subjectOf(o.Guarded), o.Open.GetName(), weakening(o.Guarded, o.Open))
	}
	if o.Open.GetName() == name {
		return fmt.Sprintf("route %s, which would %s", name, weakening(o.Guarded, o.Open))
	}
	return fmt.Sprintf("route %s, whose requests could go to route %s and %s", name, o.Open.GetName(), weakening(o.Guarded, o.Open))
}

// comparison holds an app's routes before and after a change.
type comparison struct {
	app           state.AppName
	before, after *state.View
	was, is       Router
	earlier       []*clusterpb.Trigger
}

// Openings compares where an app's requests go in two views, so it does not matter which command led from one to the other.
func Openings(before, after *state.View, app state.AppName) (all []Opening) {
	c := &comparison{app: app, before: before, after: after, earlier: slices.Collect(before.Routes(app))}
	var changed []*clusterpb.Trigger
	routes := slices.Collect(after.Routes(app))
	for _, t := range routes {
		if t != before.Trigger(app, t.GetName()) {
			changed = append(changed, t)
		}
	}
	takesOver := func(old, t *clusterpb.Trigger) bool {
		return !t.GetPaused() && slices.ContainsFunc(hostsOf(old), func(host string) bool { return c.moves(old, host, t, host) })
	}
	for _, old := range c.earlier {
		successor := cmp.Or(after.BacklogTrigger(app, state.BacklogOf(old)), after.Trigger(app, old.GetName()))
		rivals := routes
		if successor == old { // two unchanged routes keep their order
			rivals = changed
		}
		for _, t := range rivals {
			// A route that loses its guard counts even if it moves or is paused.
			if weakening(old, t) != "" && (t == successor || takesOver(old, t)) {
				all = append(all, Opening{Guarded: old, Open: t})
			}
		}
	}
	for _, t := range changed {
		if t.GetPaused() || slices.ContainsFunc(all, func(o Opening) bool { return o.Open == t }) {
			continue
		}
		if old := c.bypassed(t); old != nil {
			all = append(all, Opening{Guarded: old, Open: t, beside: true})
		}
	}
	return all
}

// moves reports whether a method and a path that went to old on one host now go to t on another, or on the same.
func (c *comparison) moves(old *clusterpb.Trigger, oldHost string, t *clusterpb.Trigger, host string) bool {
	from, errBefore := c.was.site(c.before, Site{App: c.app, Domain: oldHost})
	to, errAfter := c.is.site(c.after, Site{App: c.app, Domain: host})
	// A site whose routes conflict serves nothing, and the change that repairs it may open any of them.
	return errAfter == nil && (errBefore != nil || to.table.TakesOver(new(routeOf(t)), from.table, new(routeOf(old))))
}

// bypassed returns an earlier route whose target t offers without that route's guard, at any address, or nil.
func (c *comparison) bypassed(t *clusterpb.Trigger) *clusterpb.Trigger {
	added := newHosts(c.earlier, t)
	if added == nil {
		return nil
	}
	// A file is the same under any path. A function that strangers already reach tells requests apart by their
	// paths, but rarely by their hosts.
	anyPath := t.GetRoute().GetFiles() != nil || isFirstPublic(c.earlier, t)
	for _, old := range c.earlier {
		if !sharesTarget(old, t) || weakening(old, t) == "" {
			continue
		}
		if anyPath {
			return old
		}
		for _, host := range added {
			if slices.ContainsFunc(hostsOf(old), func(oldHost string) bool { return c.moves(old, oldHost, t, host) }) {
				return old
			}
		}
	}
	return nil
}

// newHosts returns the hosts of t on which no earlier route has admitted the same requests to the same target.
func newHosts(earlier []*clusterpb.Trigger, t *clusterpb.Trigger) (added []string) {
	var known []string
	for _, old := range earlier {
		sameRequests := old.GetRoute().GetMethod() == t.GetRoute().GetMethod() && old.GetRoute().GetPath() == t.GetRoute().GetPath()
		if sameRequests && leadsAlike(old, t) && weakening(old, t) == "" {
			known = append(known, hostsOf(old)...)
		}
	}
	for _, host := range hostsOf(t) {
		if !slices.Contains(known, host) {
			added = append(added, host)
		}
	}
	return added
}

// isFirstPublic reports whether t lets strangers reach a target that no earlier route has.
func isFirstPublic(earlier []*clusterpb.Trigger, t *clusterpb.Trigger) bool {
	return !NeedsCredentials(t) && !slices.ContainsFunc(earlier, func(old *clusterpb.Trigger) bool { return !NeedsCredentials(old) && leadsAlike(old, t) })
}

// leadsAlike reports whether old is active, and has the target of t.
func leadsAlike(old, t *clusterpb.Trigger) bool {
	sameAlias := cmp.Or(old.GetQualifier(), string(state.Live)) == cmp.Or(t.GetQualifier(), string(state.Live))
	return !old.GetPaused() && sameAlias && subjectOf(old) == subjectOf(t)
}

// sharesTarget reports whether two routes lead to the same function, in any version, or to some of the same files.
func sharesTarget(a, b *clusterpb.Trigger) bool {
	x, y := subjectOf(a)+"/", subjectOf(b)+"/"
	return x != "/" && (strings.HasPrefix(x, y) || strings.HasPrefix(y, x))
}

// subjectOf names what a route leads to, as in "function shop" or "bucket site/www". It is "" for a static response.
func subjectOf(t *clusterpb.Trigger) string {
	switch files := t.GetRoute().GetFiles(); {
	case files.GetBucket() != "":
		return "bucket " + path.Clean(files.GetBucket())
	case files != nil:
		return "folder " + path.Join(t.GetFunction(), files.GetDir())
	case t.GetFunction() != "":
		return "function " + t.GetFunction()
	}
	return Target(t)
}

// weakening says how t may admit a stranger's request that old refuses, as in "be public", or returns "".
func weakening(old, t *clusterpb.Trigger) string {
	was := old.GetRoute().GetAuthorizer()
	is := t.GetRoute().GetAuthorizer()
	switch {
	case !NeedsCredentials(old):
		if old.GetSchema() != "" && guardOf(t) == "" {
			return "be public without a schema"
		}
	case !NeedsCredentials(t):
		return "be public"
	case t.GetRoute().GetWebhook() != nil && old.GetRoute().GetWebhook() == nil:
		return "need only a webhook's signature"
	case is == nil: // the same kind of signature, or a token, with which a caller could invoke the function anyway
	case is.GetFunction() != was.GetFunction():
		return "need only the consent of the authorizer " + is.GetFunction()
	case was.GetKeyCheck() != "" && is.GetKeyCheck() != was.GetKeyCheck():
		return "no longer need an API key that " + was.GetKeyCheck() + " accepts"
	case len(was.GetScopes()) > 0 && !within(is.GetScopes(), was.GetScopes()):
		return "no longer need the scope " + strings.Join(was.GetScopes(), " or ")
	case was.GetStage() != "" && is.GetStage() != was.GetStage():
		return "no longer be authorized as the stage " + was.GetStage()
	case was.GetPrefix() != "" && is.GetPrefix() != was.GetPrefix() && beginsWith(t.GetRoute().GetPath(), was.GetPrefix()):
		return "no longer be authorized by its path below " + was.GetPrefix()
	}
	return ""
}

// within reports whether a route that accepts some scopes admits only tokens with one of the others.
func within(scopes, others []string) bool {
	return len(scopes) > 0 && !slices.ContainsFunc(scopes, func(scope string) bool { return !slices.Contains(others, scope) })
}
