package cloudformation

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/covey-dev/covey/events/route"
)

// A route that the owner skips is not translated, so a more general one gets its requests. That one must not be
// public if the skipped one may have been protected. This file reads only what cannot make the import fail.

// skippedRoute is an endpoint of any of the APIs.
type skippedRoute struct {
	requests
	// guarded means that it has settings of its own for access.
	guarded bool
}

// skippedRoutes returns the endpoints of the skipped events, functions, methods and routes.
func (t *translator) skippedRoutes() (all []skippedRoute) {
	for _, tmpl := range t.templates {
		for _, r := range tmpl.resources {
			for _, event := range r.raw.child("Properties").child("Events").entries() {
				skipped := tmpl.skips(r.id) || tmpl.skips(r.id+"."+event.key)
				if p := event.child("Properties"); skipped && strings.HasSuffix(event.child("Type").peek(), "Api") {
					all = append(all, skippedRoute{anyIfUnknown(p.child("Method").peek(), p.child("Path").peek()), p.child("Auth") != nil})
				}
			}
			if !tmpl.skips(r.id) {
				continue
			}
			p := r.raw.child("Properties")
			guarded := p.child("ApiKeyRequired") != nil || p.child("AuthorizationType") != nil && p.child("AuthorizationType").peek() != "NONE"
			switch r.typeName {
			case "AWS::ApiGateway::Method":
				path, _ := t.pathOf(r.property("ResourceId"))
				all = append(all, skippedRoute{anyIfUnknown(p.child("HttpMethod").peek(), path), guarded})
			case "AWS::ApiGatewayV2::Route":
				all = append(all, skippedRoute{anyIfUnknown(splitRouteKey(p.child("RouteKey").peek())), guarded})
			}
		}
	}
	return all
}

func anyIfUnknown(method, path string) requests {
	if !strings.HasPrefix(path, "/") {
		path = route.Default
	}
	return requests{strings.ToUpper(cmp.Or(method, "ANY")), path}
}

// closeAroundSkipped makes the open endpoints private that would get the requests of a skipped one with a guard.
func (t *translator) closeAroundSkipped(a *api, skipped []skippedRoute) {
	guardedByDefault := !a.isOpen(&endpoint{})
	for _, s := range skipped {
		if !s.guarded && !guardedByDefault || !t.spend(16*len(a.endpoints)) {
			continue
		}
		for _, open := range a.endpoints {
			if !open.leftOut() && open.overlaps(s.requests) && a.isOpen(open) {
				open.close(fmt.Sprintf("it would get the requests of the protected %s %s, which covey.yaml skips", s.method, s.path))
			}
		}
	}
}
