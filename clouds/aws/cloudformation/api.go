package cloudformation

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/covey-dev/covey/events/route"
	"github.com/covey-dev/covey/project/manifest"
)

// api is a REST API, an HTTP API, a WebSocket API or a function's URL.
type api struct {
	name string
	at   *node
	rest bool
	site *site
	// binaryTypes holds a REST API's binary media types.
	binaryTypes []string
	// stages holds the names of its stages.
	stages []string
	// needsDomain means that AWS serves it only on its custom domains. hasDomain means that the templates show one of them,
	// and foreignDomain that they refer to another.
	needsDomain, hasDomain, foreignDomain bool
	// urlOf is set for a function's URL.
	urlOf *function
	// needsSignature means that the URL has the type AWS_IAM.
	needsSignature bool
	// socket is set for a WebSocket API.
	socket    *socketAPI
	endpoints []*endpoint
	// protection applies to all endpoints. Its authorizer and keyRequired are only their defaults.
	protection
	authorizers map[string]*authorizer
	// keyCheck guards the endpoints that need an API key.
	keyCheck *authorizer
	// policyCheck applies the policy to all endpoints, unless that is nil.
	policyCheck *authorizer
	policy      []apiStatement
	// cors applies to the paths that pathCORS lacks.
	cors     *mapping
	pathCORS map[string]*mapping
}

// protection is what stands between a caller and a function.
type protection struct {
	// closed is a protection that Covey cannot apply, or "".
	closed string
	// guards holds the nodes that might protect it. One that is not fully read closes it.
	guards      []*node
	authorizer  *authorizer
	scopes      []string
	keyRequired *bool
}

// endpoint is a method and a path of an API.
type endpoint struct {
	at *node
	// name is that of its trigger, or "" to derive one.
	name string
	requests
	// backend is nil if no integration is known.
	*backend
	protection
	// anonymous overrides the API's default authorizer.
	anonymous bool
	// schema is the JSON Schema of request bodies, or nil.
	schema object
}

// requests is a method, which may be ANY, and a path as a route has it.
type requests struct{ method, path string }

// backend is an integration. Its function is nil if it has been reported as left out.
type backend struct {
	function *function
	payload  string
	// mapped means that the import has added the function; see integration.go.
	mapped bool
	// streams means that the response is forwarded as it arrives.
	streams bool
}

// close records a protection that Covey cannot apply.
func (p *protection) close(reason string) { p.closed = cmp.Or(p.closed, reason) }

// require adds an authorizer. A route can have only one.
func (p *protection) require(z *authorizer) {
	if p.authorizer != nil && p.authorizer.name != z.name {
		p.close("it has several security requirements")
	}
	p.authorizer = z
}

// doubt returns the reason to deny access, or "".
func (p *protection) doubt() string {
	for _, guard := range p.guards {
		if unread := guard.unread(); len(unread) > 0 {
			p.close("Covey does not know whether " + unread[0].path() + " protects it")
		}
	}
	p.guards = nil
	return p.closed
}

// addAPI adds the API of a resource, whose properties are at.
func (t *translator) addAPI(r *resource, at *node) *api {
	name := r.derivedName()
	a := &api{name: name, at: at, site: t.addSite(r, at), authorizers: map[string]*authorizer{}, pathCORS: map[string]*mapping{}}
	a.guards = []*node{at}
	a.keyCheck = &authorizer{name: name + "-keys", at: at, kind: "token", identity: []string{"header:x-api-key"}}
	a.policyCheck = &authorizer{name: name + "-policy", at: at, kind: "request", payload: "1.0"}
	a.site.api = a
	t.apis = append(t.apis, a)
	return a
}

// endpoint returns an endpoint, which a template may describe in several places.
func (a *api) endpoint(at *node, method, path string) *endpoint {
	method = strings.ToUpper(method)
	if method == "" || method == "X-AMAZON-APIGATEWAY-ANY-METHOD" {
		method = "ANY"
	}
	path = "/" + strings.Trim(path, "/")
	if path == "/"+route.Default {
		path = route.Default
	}
	at.t.spend(nodeCost + len(a.endpoints))
	for _, e := range a.endpoints {
		if e.method == method && e.path == path {
			return e
		}
	}
	e := &endpoint{at: at, requests: requests{method, path}}
	a.endpoints = append(a.endpoints, e)
	return e
}

// closeGuarded remembers a resource that is left out, but may protect an API.
func (t *translator) closeGuarded(r *resource) {
	_, name, isGateway := strings.Cut(r.typeName, "AWS::ApiGateway")
	harmless := []string{
		"ApiKey", "UsagePlan", "UsagePlanKey", "Model", "RequestValidator", "GatewayResponse", "Method", "Route",
		"Resource", "Integration", "Authorizer", "DocumentationPart", "DocumentationVersion", "IntegrationResponse", "RouteResponse",
	}
	unknown := isGateway && !slices.Contains(harmless, name[strings.LastIndex(name, ":")+1:])
	firewall := strings.HasPrefix(r.typeName, "AWS::WAF") && strings.HasSuffix(r.typeName, "Association")
	if unknown || firewall || r.isHandshake() {
		t.shields = append(t.shields, r)
	}
}

// applyShield closes the APIs that a resource refers to. A firewall for an unknown API closes all that could have one.
func (t *translator) applyShield(r *resource) {
	reason := fmt.Sprintf("%s (%s) protects it", r.id, r.typeName)
	properties := r.template.evaluate(r.raw.child("Properties"))
	if strings.HasPrefix(r.typeName, "AWS::WAF") {
		names := r.unwaived(cmp.Or(properties.child("WebACLArn"), properties.child("WebACLId"), r.raw))
		if names == nil {
			return
		}
		reason += " " + howToWaive(names)
	}
	found := false
	for n := range properties.scalars() {
		for _, h := range t.holesIn(n.value) {
			if h.resource != nil && h.resource.api != nil {
				h.resource.api.close(reason)
				found = true
			}
			forPool := h.resource != nil && h.resource.typeName == "AWS::Cognito::UserPool"
			found = found || forPool && n.key == "ResourceArn"
		}
	}
	if !found && r.isHandshake() {
		t.closeSockets(r)
	}
	for _, a := range t.apis {
		if !found && a.rest && strings.HasPrefix(r.typeName, "AWS::WAF") {
			a.close(reason)
		}
	}
}

// addRoutes turns the endpoints into triggers. It runs last, when all that protects them is known.
func (t *translator) addRoutes() {
	for _, r := range t.shields {
		t.applyShield(r)
	}
	skipped := t.skippedRoutes()
	for _, a := range t.apis {
		if a.socket != nil {
			t.addDispatcher(a)
		} else {
			t.closeAroundSkipped(a, skipped)
		}
		for _, e := range a.endpoints {
			if e.backend == nil {
				t.note(Fails, e.at, "%s %s has no integration; give it a function", e.method, e.path)
			}
			t.keepProtected(a, e)
		}
		a.endpoints = slices.DeleteFunc(a.endpoints, (*endpoint).leftOut)
		for _, e := range a.endpoints {
			name := cmp.Or(e.name, a.name+"."+e.label())
			a.site.routes = append(a.site.routes, siteRoute{requests: e.requests, name: name, api: a, endpoint: e})
		}
	}
	for _, r := range t.distributions {
		t.distribute(r)
	}
	for _, a := range t.apis {
		t.noteUnreachable(a)
	}
	t.serveSites()
}

func (e *endpoint) leftOut() bool { return e.backend == nil || e.function == nil }

// guardOf returns the authorizer that applies to an endpoint, or nil.
func (a *api) guardOf(e *endpoint) *authorizer {
	guard := e.authorizer
	if guard == nil && !e.anonymous {
		guard = a.authorizer
	}
	switch {
	case guard != nil:
		return guard
	case a.needsKey(e):
		return a.keyCheck
	case a.policy != nil:
		return a.policyCheck
	}
	return nil
}

func (a *api) isOpen(e *endpoint) bool {
	return a.guardOf(e) == nil && a.reasonToClose(e, nil, false) == ""
}

// keepProtected looks for open endpoints that would get requests which e protects on AWS.
func (t *translator) keepProtected(a *api, e *endpoint) {
	if a.isOpen(e) || !t.spend(16*len(a.endpoints)) {
		return
	}
	for _, open := range a.endpoints {
		switch {
		case open.leftOut() || !open.overlaps(e.requests) || !a.isOpen(open):
		case e.leftOut():
			open.close(fmt.Sprintf("it would get the requests of the protected %s %s, which is left out", e.method, e.path))
		case !a.rest && open.hides(e):
			open.close("Covey would give it some requests of the protected " + e.path)
		}
	}
}

// hides reports whether Covey prefers e to an overlapping endpoint that an HTTP API prefers. There a greedy
// route comes after all others, and here the first literal segment decides.
func (e *endpoint) hides(other *endpoint) bool {
	if !strings.HasSuffix(e.path, "+}") || strings.HasSuffix(other.path, "+}") {
		return false
	}
	a, b := strings.Split(e.path, "/"), strings.Split(other.path, "/")
	for i := range min(len(a), len(b)) {
		if variable := strings.HasPrefix(a[i], "{"); variable != strings.HasPrefix(b[i], "{") {
			return !variable
		}
	}
	return false
}

func (e requests) overlaps(other requests) bool {
	if e.method != other.method && e.method != "ANY" && other.method != "ANY" {
		return false
	}
	a, b := strings.Split(e.path, "/"), strings.Split(other.path, "/")
	for i := range min(len(a), len(b)) {
		for _, segment := range []string{a[i], b[i]} {
			if segment == route.Default || strings.HasSuffix(segment, "+}") || strings.HasSuffix(segment, "*}") {
				return true
			}
		}
		if a[i] != b[i] && !strings.HasPrefix(a[i], "{") && !strings.HasPrefix(b[i], "{") {
			return false
		}
	}
	longer := slices.MaxFunc([][]string{a, b}, func(a, b []string) int { return len(a) - len(b) })
	return len(a) == len(b) || strings.HasSuffix(longer[min(len(a), len(b))], "*}")
}

// label returns a name that differs among the endpoints of an API, such as get.orders._id.
func (e requests) label() string {
	path := strings.NewReplacer("/", ".", "{", "_", "}", "", "+", "-all", "*", "-all", "$", "-").Replace(e.path)
	label := strings.TrimSuffix(strings.ToLower(e.method)+path, ".")
	if e.path != route.Default && ambiguousPath.MatchString(e.path) {
		label += "-" + shortHash(e.path)
	}
	return label
}

// ambiguousPath matches a path whose label could be another's, as that of /feed.json is that of /feed/json.
var ambiguousPath = regexp.MustCompile(`[^\w/{}+*-]|/_`)

// describeRoute completes the settings of a route to an endpoint. prefix is what the route has before the endpoint's path.
func (t *translator) describeRoute(added *trigger, r siteRoute, prefix string) {
	settings := added.settings
	a, e := r.api, r.endpoint
	guard := a.guardOf(e)
	reason := cmp.Or(r.closed, a.reasonToClose(e, guard, r.signed))
	if reason != "" || guard == nil {
		t.propose(added.name, e.at, r, reason)
	} else {
		// An authorizer that is asked even without credentials may admit anyone.
		if guard == a.policyCheck {
			t.Proposals[added.name] = manifest.Proposal{Revision: "@" + shortHash(a.encodePolicy())}
		} else if guard.kind == "request" && len(guard.identity) == 0 && !a.needsKey(e) {
			t.Proposals[added.name] = manifest.Proposal{}
		}
		t.applyAuthorizer(settings, guard, e, a)
		if guard.fromTemplate {
			settings.set("authorizerPrefix", prefix)
		}
	}
	if a.socket != nil {
		settings.set("websocket", true)
		settings.set("cors", "*") // API Gateway admits the pages of any origin
	}
	if e.mapped {
		settings.set("format", "lambda")
	}
	a.applyGateway(settings, e)
	if e.schema != nil {
		settings.set("schema", e.schema)
	}
	cors := cmp.Or(a.pathCORS[e.path], a.cors, r.cors)
	if r.overridesCORS {
		cors = cmp.Or(r.cors, cors)
	}
	if cors != nil && cors == r.cors && !r.overridesCORS {
		t.note(Differs, a.at, "its distribution's CORS policy now answers preflights, and replaces the CORS headers that a handler sets; "+
			"if the handlers of %s have their own rules, remove cors from their routes", a.name)
	}
	if cors != nil {
		applyCORS(settings, cors, r.method)
	}
}

// reasonToClose returns why an endpoint can neither be public nor rely on its authorizer, or "".
// signed means that CloudFront signs the requests, and may do so.
func (a *api) reasonToClose(e *endpoint, guard *authorizer, signed bool) string {
	if a.needsKey(e) && guard != a.keyCheck {
		e.close(a.keyCheck.doubt())
	}
	if a.policy != nil && guard != a.policyCheck {
		return hasPolicy + " besides the route's own check"
	}
	switch {
	case a.urlOf == nil || signed:
	case a.needsSignature:
		return needsIAM
	case !a.urlOf.openURL:
		return "no permission opens it to everyone"
	}
	if a.needsDomain && (!a.hasDomain || a.foreignDomain) {
		return "only its custom domain serves it, which is not in the imported templates and may ask for client certificates"
	}
	reason := cmp.Or(e.doubt(), a.doubt())
	if guard == nil {
		return reason
	} else if guard.kind != "jwt" && len(e.scopes) > 0 {
		return "only a JWT authorizer can check its scopes"
	}
	if guard.fromTemplate {
		reason = cmp.Or(reason, a.stageDoubt())
	}
	return cmp.Or(reason, guard.doubt())
}

func (a *api) addStage(name string) {
	if name != "" && !slices.Contains(a.stages, name) {
		a.stages = append(a.stages, name)
	}
}

// stageDoubt returns why the API's authorizers cannot be shown the stage that they saw on AWS, or "".
func (a *api) stageDoubt() string {
	names := strings.Join(a.stages, " and ")
	switch {
	case len(a.stages) > 1:
		return "its authorizer may tell the stages " + a.at.t.describeHoles(names) + " apart (import a template with one stage)"
	case hasHole(names):
		return "its authorizer may depend on the stage " + a.at.t.describeHoles(names) + " (name that with --parameter)"
	}
	return ""
}

func (t *translator) urlResource(r *resource) {
	if f := t.functionOf(r.properties.get("TargetFunctionArn"), r.properties); f != nil {
		t.functionURL(r, f, r.properties)
	}
}

func (t *translator) functionURL(r *resource, f *function, p *node) {
	a := t.addAPI(r, p)
	a.urlOf = f
	a.needsSignature = p.get("AuthType").text() != "NONE"
	a.cors = t.corsConfiguration(p.get("Cors"))
	e := a.endpoint(p, "ANY", route.Default)
	e.name = a.name + ".url"
	e.backend = &backend{function: f, payload: "2.0", streams: streams(p.get("InvokeMode"))}
}
