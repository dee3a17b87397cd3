package cloudformation

import (
	"cmp"
	"strings"

	"github.com/covey-dev/covey/events/route"
)

// This file reads the resources of API Gateway, and SAM's events for it.

const needsIAM = "it needs IAM's signature"

func (t *translator) declareAPI(r *resource) {
	r.api = t.addAPI(r, r.properties)
	r.api.rest = r.typeName == "AWS::Serverless::Api" || r.typeName == "AWS::ApiGateway::RestApi"
	if r.isSocketAPI() {
		t.declareSocketAPI(r)
	}
	r.properties.get("ProtocolType").accept("HTTP")
}

func (t *translator) connectAPI(r *resource) {
	p := r.properties
	a := r.api
	a.addStage(cmp.Or(p.child("StageName").peek(), r.implicitStage()))
	a.setKeySource(p.get("ApiKeySourceType"))
	a.addBinaryTypes(p.get("BinaryMediaTypes"))
	t.accessLog(p)
	t.endpointTypes(a, p.get("EndpointConfiguration"))
	t.apiPolicy(a, p.get("Policy"), "Statement")
	a.needsDomain = p.get("DisableExecuteApiEndpoint").flag(false)
	if a.socket != nil {
		return
	}
	t.samDomain(a, p.get("Domain"))
	t.samAuth(r, p.get("Auth"))
	a.cors = cmp.Or(t.samCORS(p.get("Cors")), t.corsConfiguration(p.get("CorsConfiguration")))
	if location := p.get("DefinitionUri"); location.isScalar() {
		if document := r.template.include(location); document != nil {
			location.form = document.form
			location.parts = document.parts // its unread nodes are now the API's
			t.openAPI(r, location)
		}
	}
	t.openAPI(r, cmp.Or(p.get("DefinitionBody"), p.get("Body")))
	if n := p.get("Target"); n != nil { // API Gateway's quick create
		method, path := splitRouteKey(cmp.Or(p.get("RouteKey").text(), route.Default))
		a.endpoint(n, method, path).backend = t.proxy(n, n, "2.0")
	}
	p.get("RouteSelectionExpression").accept("$request.method $request.path", "${request.method} ${request.path}")
}

// implicitStage returns the stage that an API has without naming it, or "".
func (r *resource) implicitStage() string {
	switch {
	case r.id == implicitRESTAPI && r.typeName == "AWS::Serverless::Api":
		return "Prod"
	case r.typeName == "AWS::Serverless::HttpApi", r.properties.child("Target") != nil:
		return route.Default
	}
	return ""
}

// closeFor closes an API if it has a setting.
func (t *translator) closeFor(a *api, n *node, reason string) {
	if n != nil && !n.isOff() {
		a.close(reason)
	}
	n.dismiss()
}

func (t *translator) endpointTypes(a *api, n *node) {
	types := n
	if n.is(mapForm) {
		types = cmp.Or(n.get("Type"), n.get("Types"))
		t.closeFor(a, cmp.Or(n.get("VPCEndpointIds"), n.get("VpcEndpointIds")), "the API is private")
	}
	for _, name := range types.texts() {
		if !strings.EqualFold(name, "REGIONAL") && !strings.EqualFold(name, "EDGE") {
			a.close("the API is private")
		}
	}
}

func (t *translator) samAuth(r *resource, n *node) {
	a := r.api
	t.settle(n, shape{
		ignored: "AddDefaultAuthorizerToCorsPreflight AddApiKeyRequiredToCorsPreflight InvokeRole EnableIamAuthorizer " +
			"UsagePlan.CreateUsagePlan|UsagePlanName|Description UsagePlan.Tags.**",
		reported: map[string]string{"UsagePlan.Quota|Throttle": noUsagePlans},
	})
	for _, declared := range n.get("Authorizers").entries() {
		a.authorizers[declared.key] = t.samAuthorizer(a, declared)
	}
	if name := n.get("DefaultAuthorizer").text(); name != "" && name != "NONE" {
		a.authorizer = a.authorizerNamed(name)
	}
	a.keyRequired = new(n.get("ApiKeyRequired").flag(false))
	t.apiPolicy(a, n.get("ResourcePolicy"), "CustomStatements")
}

// apiOf returns the API that a node refers to. Without one, it leaves out the owner.
func (t *translator) apiOf(n, owner *node) *api {
	r := n.referent()
	if r == nil || r.api == nil {
		t.leaveOut(owner, "belongs to an API that is not imported; import its template too")
		return nil
	}
	return r.api
}

// requestAPIOf is apiOf for what a WebSocket API cannot have.
func (t *translator) requestAPIOf(n, owner *node) *api {
	a := t.apiOf(n, owner)
	if a != nil && a.socket != nil {
		t.refuse(owner, "belongs to a WebSocket API, which has no paths; fix the template")
		return nil
	}
	return a
}

func (t *translator) routeEvent(f *function, name string, p *node) {
	tmpl := f.resource.template
	rest := p.parent.child("Type").peek() == "Api"
	id := p.get("ApiId")
	implicit := implicitHTTPAPI
	payload := cmp.Or(p.get("PayloadFormatVersion").text(), "2.0")
	if rest {
		id = p.get("RestApiId")
		implicit = implicitRESTAPI
		payload = "1.0"
	}
	if id == nil {
		id = tmpl.reference(p, implicit, "")
	} else if named := id.peek(); tmpl.byID[named] != nil { // SAM also takes a bare logical ID
		id.dismiss()
		id = tmpl.reference(id, named, "")
	}
	a := t.requestAPIOf(id, p)
	if a == nil {
		return
	}
	e := a.endpoint(p.parent, p.get("Method").text(), cmp.Or(p.get("Path").text(), route.Default))
	if e.name != "" {
		t.note(Refused, p.parent, "another event has %s %s too; delete one of them", e.method, e.path)
	}
	e.name = name
	streaming := streams(p.get("ResponseTransferMode"))
	if e.backend == nil { // SAM keeps an integration of the OpenAPI document
		e.backend = &backend{function: f, payload: payload, streams: streaming}
	}
	e.guards = append(e.guards, p.parent)
	t.requestModel(a, e, p)
	auth := p.get("Auth")
	if named := auth.get("Authorizer").text(); named == "NONE" {
		e.anonymous = true
	} else if named != "" {
		e.require(a.authorizerNamed(named))
	}
	e.scopes = append(e.scopes, auth.get("AuthorizationScopes").texts()...)
	if n := auth.get("ApiKeyRequired"); n != nil && e.keyRequired == nil {
		e.keyRequired = new(n.flag(true))
	}
	auth.get("OverrideApiAuth").dismiss()
	t.closeFor(a, auth.get("ResourcePolicy"), hasPolicy)
}

// proxy returns the backend for an integration's URI. Unless it names a function, it leaves out the owner.
func (t *translator) proxy(uri, owner *node, payload string) *backend {
	return &backend{function: t.functionOf(functionIn(uri), owner), payload: payload}
}

// functionIn returns the function's ARN within an integration's or an authorizer's URI.
func functionIn(uri *node) *node {
	_, rest, wrapped := strings.Cut(uri.symbolic(), "/functions/")
	if !wrapped {
		return uri
	}
	rest, _, _ = strings.Cut(rest, "/")
	return uri.derive(textForm, rest)
}

func (t *translator) method(r *resource) {
	p := r.properties
	a := t.requestAPIOf(p.get("RestApiId"), p)
	if a == nil {
		return
	}
	path, ok := t.pathOf(p.get("ResourceId"))
	if !ok {
		t.leaveOut(p, "its path is not in the imported templates; import the one that has it too")
		return
	}
	e := a.endpoint(r.raw, p.get("HttpMethod").text(), path)
	integration := p.get("Integration")
	e.guards = append(e.guards, p)
	t.methodAuth(e, p)
	t.requestValidator(e, p)
	integration.get("ConnectionType").accept("INTERNET")
	switch typeName := integration.get("Type").text(); {
	case strings.EqualFold(typeName, "AWS_PROXY"):
		e.backend = t.proxy(integration.get("Uri"), p, "1.0")
		e.streams = streams(integration.get("ResponseTransferMode"))
	case strings.EqualFold(typeName, "MOCK") && e.method == "OPTIONS":
		e.backend = new(backend)
		for _, response := range integration.get("IntegrationResponses").list() {
			a.pathCORS[e.path] = cmp.Or(a.pathCORS[e.path], t.mockCORS(response.get("ResponseParameters"), response.get("ResponseTemplates")))
		}
	default:
		e.backend = t.mappedBackend(a, e.label(), integration, p)
	}
}

// pathOf returns the path of an AWS::ApiGateway::Resource.
func (t *translator) pathOf(id *node) (path string, ok bool) {
	for range maxDepth {
		r := id.referent()
		if r == nil || r.kind == nil {
			return "", false
		} else if r.typeName != "AWS::ApiGateway::Resource" {
			return path, r.api != nil
		}
		path = "/" + r.properties.get("PathPart").text() + path
		id = r.properties.get("ParentId")
	}
	t.note(Refused, id, "the parents of this path form a cycle; fix the template")
	return "", false
}

// methodAuth reads the protection of a method or a route.
func (t *translator) methodAuth(e *endpoint, p *node) {
	if p.get("ApiKeyRequired").flag(false) {
		e.keyRequired = new(true)
	}
	e.scopes = p.get("AuthorizationScopes").texts()
	switch typeName, r := p.get("AuthorizationType").text(), p.get("AuthorizerId").referent(); {
	case typeName == "AWS_IAM":
		e.close(needsIAM)
	case r != nil && r.authorizer != nil:
		e.authorizer = r.authorizer
	case typeName != "" && typeName != "NONE", p.get("AuthorizerId").peek() != "":
		e.close("its authorizer is not in the imported templates")
	}
}

func (t *translator) integration(r *resource) {
	p := r.properties
	r.backend = new(backend)
	a := t.apiOf(p.get("ApiId"), p)
	if a == nil {
		return
	}
	p.get("ConnectionType").accept("INTERNET")
	if typeName := p.get("IntegrationType").text(); typeName != "AWS_PROXY" || p.get("IntegrationSubtype") != nil {
		r.backend = t.mappedBackend(a, r.id, p, p)
	} else {
		t.settle(p, shape{ignored: "PassthroughBehavior ContentHandlingStrategy"}) // they have no effect on a proxy
		r.backend = t.proxy(p.get("IntegrationUri"), p, cmp.Or(p.get("PayloadFormatVersion").text(), "2.0"))
	}
}

func splitRouteKey(key string) (method, path string) {
	if method, path, ok := strings.Cut(key, " "); ok {
		return method, path
	}
	return "ANY", key
}

func (t *translator) routeResource(r *resource) {
	p := r.properties
	a := t.apiOf(p.get("ApiId"), p)
	if a == nil {
		if r.isHandshake() {
			t.closeSockets(r)
		}
		return
	}
	if a.socket != nil {
		t.socketRoute(a, r)
		return
	}
	method, path := splitRouteKey(p.get("RouteKey").text())
	e := a.endpoint(r.raw, method, path)
	e.guards = append(e.guards, p)
	t.methodAuth(e, p)
	if integration := p.get("Target").referent(); integration != nil {
		e.backend = integration.backend
	}
}

// stage makes a stage or a deployment a guard of its API.
func (t *translator) stage(r *resource) {
	p := r.properties
	r.api = t.apiOf(cmp.Or(p.get("RestApiId"), p.get("ApiId")), p)
	if r.api != nil {
		r.api.guards = append(r.api.guards, p)
		r.api.addStage(p.child("StageName").peek())
	}
	t.accessLog(p)
}

// accessLog accounts for the setting among the properties p of an API or a stage.
func (t *translator) accessLog(p *node) {
	if n := anyOf(p, "AccessLogSetting AccessLogSettings"); n != nil {
		t.settle(n, shape{ignored: "DestinationArn|Format"})
		t.note(Differs, n, "Covey writes no access log in this format; `covey invocation list` shows recent requests, and a proxy can log them all")
	}
}

func (t *translator) samDomain(a *api, n *node) {
	if n == nil {
		return
	}
	t.settle(n, shape{ignored: "CertificateArn OwnershipVerificationCertificateArn SecurityPolicy IpAddressType NormalizeBasePath Route53.**"})
	t.endpointTypes(a, n.get("EndpointConfiguration"))
	for _, key := range []string{"MutualTlsAuthentication", "Policy"} {
		t.closeFor(a, n.get(key), "its domain restricts the callers")
	}
	a.hasDomain = true
	bases := n.get("BasePath").list()
	if len(bases) == 0 {
		bases = []*node{nil}
	}
	for _, base := range bases {
		a.site.addDomain(n.get("DomainName"), base)
	}
}

func (t *translator) declareDomain(r *resource) {
	t.domains[t.describeHoles(r.properties.get("DomainName").peek())] = r
}

// domainMapping serves an API on a custom domain. Unless the API has no other address, an unknown domain does not protect it.
func (t *translator) domainMapping(r *resource) {
	t.stage(r)
	a := r.api
	if a == nil {
		return
	}
	p := r.properties
	a.site.addDomain(p.get("DomainName"), anyOf(p, "BasePath ApiMappingKey"))
	if domain := t.domains[t.describeHoles(p.get("DomainName").peek())]; domain != nil {
		a.guards = append(a.guards, domain.properties)
		a.hasDomain = true
	} else {
		a.foreignDomain = true
	}
}
