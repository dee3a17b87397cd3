package cloudformation

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/covey-dev/covey/events/route"
)

// CloudFront chooses a behavior first, and then its API chooses an endpoint. Covey has one table of routes, in which
// the most specific one wins. This file fits the endpoints into that table, and checks the result against AWS's choice.

// behavior sends the requests for some paths to an origin.
type behavior struct {
	at *node
	// pattern is the start of those paths, or the whole path if exact is set. prefix lacks its final slash.
	pattern, prefix string
	exact           bool
	// origin is nil if it is unknown.
	origin *node
	// methods holds those that it allows.
	methods []string
	// api is set if that is the origin, and stage is what a request needs before its paths.
	api   *api
	stage string
	// signed is described at reasonToClose.
	signed bool
	// public means that it has routes, and that none of them has a guard.
	public bool
	// endpoints chooses among the API's endpoints as AWS does. closeLeaks sets it.
	endpoints *router
}

// covers reports whether the behavior takes all requests for a route's path. /api/* does not take /api.
func (b *behavior) covers(path string) bool {
	if b.exact {
		return path == b.pattern
	}
	return b.pattern == "/" || strings.HasPrefix(path, b.pattern)
}

// path returns that of a route for all of the behavior's requests.
func (b *behavior) path() string {
	if b.exact {
		return cmp.Or(b.prefix, "/")
	}
	return b.prefix + "/{path*}"
}

func segments(path string) []string {
	return strings.FieldsFunc(strings.Replace(path, route.Default, "{path*}", 1), func(c rune) bool { return c == '/' })
}

func isGreedy(path string) bool {
	return path == route.Default || strings.HasSuffix(path, "+}") || strings.HasSuffix(path, "*}")
}

// restrict returns the part of a route's path that the behavior takes, or "".
func (b *behavior) restrict(path string) string {
	if b.covers(path) {
		return path
	}
	var lost bool // the behavior's own path replaces a parameter
	rest := segments(path)
	for _, folder := range segments(b.prefix) {
		switch {
		case len(rest) == 0:
			return ""
		case isGreedy(rest[0]) && b.exact:
			return b.path()
		case isGreedy(rest[0]) && b.covers(b.prefix):
			return b.prefix + "/" + strings.Replace(rest[0], "+", "*", 1)
		case isGreedy(rest[0]):
			return b.prefix + "/" + rest[0]
		case strings.HasPrefix(rest[0], "{"):
			lost = true
		case rest[0] != folder:
			return ""
		}
		rest = rest[1:]
	}
	folder := cmp.Or(b.prefix, "/")
	switch {
	case len(rest) > 0 && !b.exact:
		return b.prefix + "/" + strings.Join(rest, "/")
	case len(rest) > 0 && !strings.HasSuffix(rest[0], "*}"):
		return ""
	case lost && !b.covers(folder):
		return ""
	}
	return folder // with a final slash, /api/* reaches the endpoint /api
}

// endpointRoutes returns the routes of a behavior to the endpoints of its API.
func (t *translator) endpointRoutes(b *behavior) (routes []siteRoute) {
	for _, e := range b.api.endpoints {
		added := siteRoute{requests: e.below(b.stage), api: b.api, endpoint: e, prefix: b.stage, signed: b.signed}
		added.path = b.restrict(added.path)
		readOnly := !slices.Contains(b.methods, "POST")
		if readOnly && added.method == "ANY" {
			added.method = "GET"
			added.path = strings.Replace(added.path, route.Default, "/{path*}", 1)
		}
		forbidden := readOnly && !slices.Contains([]string{"GET", "HEAD", "OPTIONS"}, added.method)
		if added.path == "" || forbidden {
			continue
		}
		routes = append(routes, added)
	}
	// Of the endpoints that now have the same requests, the API would choose the most specific.
	all := slices.Clone(routes)
	return slices.DeleteFunc(routes, func(r siteRoute) bool {
		return t.spend(16*len(all)) && slices.ContainsFunc(all, func(other siteRoute) bool {
			takesAll := other.method == "ANY" || other.method == r.method
			return takesAll && slices.Compare(other.endpoint.specificity(), r.endpoint.specificity()) > 0 && pathShape(other.path) == pathShape(r.path)
		})
	})
}

var parameterSyntax = regexp.MustCompile(`\{[^}+*]*([+*]?)\}`)

func pathShape(path string) string {
	return strings.ReplaceAll(parameterSyntax.ReplaceAllString(path, "{$1}"), "{*}", "{+}")
}

// sameAs reports whether one table could not hold both routes.
func (r requests) sameAs(other requests) bool {
	return r.method == other.method && pathShape(r.path) == pathShape(other.path)
}

// specificity ranks each segment, and then the method.
func (e *endpoint) specificity() (ranks []int) {
	if e.path == route.Default {
		return nil
	}
	for _, segment := range segments(e.path) {
		switch {
		case isGreedy(segment):
			ranks = append(ranks, 0)
		case strings.HasPrefix(segment, "{"):
			ranks = append(ranks, 1)
		default:
			ranks = append(ranks, 2)
		}
	}
	if e.method == "ANY" {
		return append(ranks, 0)
	}
	return append(ranks, 1)
}

// combine returns the routes of all behaviors, without those whose requests an earlier behavior takes.
func (t *translator) combine(behaviors []*behavior, routesOf func(*behavior) []siteRoute) (routes []siteRoute) {
	var folders []siteRoute // such as /api for /api/*, which yields to a behavior that does take that path
	for i, b := range behaviors {
		for _, added := range routesOf(b) {
			switch {
			case !t.spend(nodeCost+i) || behaviorFor(behaviors[:i], added.path) != nil:
			case b.covers(added.path):
				routes = append(routes, added)
			default:
				folders = append(folders, added)
			}
		}
	}
	for _, added := range folders {
		if t.spend(nodeCost*len(routes)) && !slices.ContainsFunc(routes, func(r siteRoute) bool { return r.sameAs(added.requests) }) {
			routes = append(routes, added)
		}
	}
	// A final {path*} also matches the folder itself, for which another route may be in charge.
	for i, r := range routes {
		if !strings.HasSuffix(r.path, "*}") || !t.spend(nodeCost*len(routes)) {
			continue
		}
		folder := requests{r.method, cmp.Or(r.path[:strings.LastIndex(r.path, "/")], "/")}
		elsewhere := behaviorFor(behaviors, folder.path) != behaviorFor(behaviors, r.path)
		inCharge := func(other siteRoute) bool {
			guards := elsewhere && other.guard() != "" && other.guard() != r.guard()
			return other.overlaps(folder) && (guards || other.path == folder.path)
		}
		if slices.ContainsFunc(routes, inCharge) {
			routes[i].path = strings.TrimSuffix(r.path, "*}") + "+}"
		}
	}
	return append(routes, t.barriers(behaviors, routes)...)
}

// behaviorFor returns the first behavior that covers a path, or nil.
func behaviorFor(behaviors []*behavior, path string) *behavior {
	for _, b := range behaviors {
		if b.covers(path) {
			return b
		}
	}
	return nil
}

// barriers returns private routes for the requests of a behavior that none of its own routes takes. Those would
// otherwise reach the origin of a later one.
func (t *translator) barriers(behaviors []*behavior, routes []siteRoute) (added []siteRoute) {
	for i, b := range behaviors {
		rest := requests{"ANY", strings.Replace(b.path(), "*}", "+}", 1)}
		if behaviorFor(behaviors[:i+1], rest.path) != b {
			continue
		}
		all := slices.Concat(routes, added)
		wider := slices.IndexFunc(all, func(r siteRoute) bool { return !b.covers(r.path) && r.overlaps(rest) })
		if !t.spend(nodeCost*len(all)) || wider < 0 || slices.ContainsFunc(all, func(r siteRoute) bool { return r.sameAs(rest) }) {
			continue
		}
		barrier := all[wider]
		barrier.requests = rest
		barrier.prefix = ""
		barrier.closed = "another origin has these paths"
		barrier.quiet = true
		added = append(added, barrier)
	}
	return added
}

// divertedNames reports the behaviors whose pattern ends within a name, if another origin would get the longer names. No
// route can express /admin.html for /admin*. It returns the patterns of those that may be a guard for such paths.
func (t *translator) divertedNames(behaviors []*behavior) (guards []*node) {
	for i, b := range behaviors {
		if b.exact || b.pattern != b.prefix || !t.spend(nodeCost+len(behaviors)) {
			continue
		}
		longer := b.prefix + "~"
		diverts := func(later *behavior) bool { return later.covers(longer) && later.origin != b.origin }
		if behaviorFor(behaviors, longer) != b || !slices.ContainsFunc(behaviors[i+1:], diverts) {
			continue
		}
		t.note(Fails, b.at, "Covey routes by whole names, so another origin would get paths such as %ss or %[1]s.html; write %[1]s/* and, if you need it, %[1]s", b.prefix)
		// An endpoint with a parameter takes the longer names, even if another takes all of the behavior's own routes.
		guarded := func(r siteRoute) bool { return r.guard() != "" && r.overlaps(requests{"ANY", longer + "/{path*}"}) }
		if !b.public || b.endpoints != nil && slices.ContainsFunc(b.endpoints.routes, guarded) {
			guards = append(guards, b.at.child("PathPattern"))
		}
	}
	return guards
}

// private is the guard of a route that only Covey's own callers pass.
const private = "private"

// guard names the checks that the route's requests pass. It is empty for a public route.
func (r siteRoute) guard() string {
	if r.closed != "" {
		return private
	} else if r.endpoint == nil {
		return ""
	}
	z := r.api.guardOf(r.endpoint)
	if r.api.reasonToClose(r.endpoint, z, r.signed) != "" {
		return private
	} else if z == nil {
		return ""
	}
	return fmt.Sprint(r.api.name, " ", z.name, r.endpoint.scopes, r.api.needsKey(r.endpoint))
}

// router finds the route for a request among some routes. The first table that has one decides.
type router struct {
	routes []siteRoute
	tables []*route.Table
}

// add adds a table with the chosen routes, and reports whether that is valid. With guards, it refuses the
// spellings of a path that Covey refuses.
func (m *router) add(guards bool, chosen func(siteRoute) bool) bool {
	var all []route.Route
	for i, r := range m.routes {
		added := route.Route{Method: r.method, Path: r.path, Target: strconv.Itoa(i)}
		if guards {
			added.Guard = r.guard()
		}
		if r.api != nil && r.api.rest {
			added.Gateway = route.RESTAPI
		}
		if r.method != "ANY" {
			added.Path = strings.Replace(r.path, route.Default, "/{path*}", 1)
		}
		if chosen(r) {
			all = append(all, added)
		}
	}
	table, err := route.New(all, nil)
	m.tables = append(m.tables, table)
	return err == nil
}

func (m *router) find(method, path string) *siteRoute {
	for _, table := range m.tables {
		if found, err := table.Match(method, path); err == nil {
			i, _ := strconv.Atoi(found.Route.Target) // add has written it
			return &m.routes[i]
		}
	}
	return nil
}

// closeLeaks makes each route private that would get a request for which AWS has another guard.
func (t *translator) closeLeaks(behaviors []*behavior, routes []siteRoute) {
	every := func(siteRoute) bool { return true }
	here := &router{routes: routes}
	valid := here.add(true, every)
	for _, b := range behaviors {
		if b.api == nil || !t.spend(nodeCost*len(b.api.endpoints)) {
			continue
		}
		there := new(router)
		b.endpoints = there
		for _, e := range b.api.endpoints {
			there.routes = append(there.routes, siteRoute{requests: e.below(b.stage), api: b.api, endpoint: e, signed: b.signed})
		}
		if !b.api.rest { // an HTTP API tries the greedy routes last
			there.add(false, func(r siteRoute) bool { return !isGreedy(r.path) })
		}
		known := there.add(false, every) && valid
		for _, protected := range there.routes {
			guard := protected.guard()
			if guard == "" || !t.spend(16*len(routes)) {
				continue
			}
			for i := range routes {
				r := &routes[i]
				mayLeak := requests{"ANY", r.path}.overlaps(protected.requests) && r.guard() != private && r.guard() != guard
				if mayLeak && (!known || t.leaks(behaviors, b, protected, r, here)) {
					r.closed = "Covey would give it some requests of the protected " + protected.endpoint.path
				}
			}
		}
	}
}

// leaks reports whether AWS sends a request through a behavior to a protected endpoint, and Covey sends it to r.
// If any request does that, so does one that has no other literal segments than these three have.
func (t *translator) leaks(behaviors []*behavior, b *behavior, protected siteRoute, r *siteRoute, here *router) bool {
	paths := examples(protected.path, r.path, b.prefix)
	// No route can express /api/ or /apis for /api*. Even with a waiver, the handler that relies on the guard must not get those.
	if r.endpoint != nil && r.endpoint.function == protected.endpoint.function {
		paths = append(paths, examples(protected.path, r.path, b.prefix+"~")...)
		for _, path := range paths {
			paths = append(paths, path+"/")
		}
	}
	for _, path := range paths {
		if !t.spend(nodeCost*len(b.methods)+len(behaviors)) || behaviorFor(behaviors, path) != b {
			continue
		}
		for _, method := range b.methods {
			if chosen := b.endpoints.find(method, path); chosen != nil && chosen.endpoint == protected.endpoint && here.find(method, path) == r {
				return true
			}
		}
	}
	return false
}

// examples returns a path of each length that has the literal segments of the patterns, and otherwise one that no route has.
func examples(patterns ...string) []string {
	var merged []string
	for _, pattern := range patterns {
		for i, segment := range segments(pattern) {
			if i == len(merged) {
				merged = append(merged, "~")
			}
			if merged[i] == "~" && !strings.HasPrefix(segment, "{") {
				merged[i] = segment
			}
		}
	}
	// Longer paths evade the endpoints that have only parameters in those places.
	merged = append(merged, slices.Repeat([]string{"~"}, maxPathParameters)...)
	paths := []string{"/"}
	for i := range merged {
		paths = append(paths, "/"+strings.Join(merged[:i+1], "/"))
	}
	return paths
}

// maxPathParameters is how many a route can have.
const maxPathParameters = 8
