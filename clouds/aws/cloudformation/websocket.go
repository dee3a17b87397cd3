package cloudformation

import (
	"cmp"
	"strings"

	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/internal/arn"
)

// This file turns a WebSocket API into one route with websocket: true. A function that the import adds
// chooses among the API's own routes, and invokes their integrations.

const (
	connectKey        = "$connect"
	manageConnections = "execute-api:ManageConnections"
)

// socketAPI is what a WebSocket API has beyond an api.
type socketAPI struct {
	// endpoint is the handshake. All routes protect it.
	endpoint  *endpoint
	selection string
	routes    map[string]socketRoute
	// twoWay holds the routes that have a response, and responses holds those of each integration. The keys are properties.
	twoWay    map[*node]bool
	responses map[*node][]*node
	// unguarded means that the integration of $connect, which may refuse clients, is left out.
	unguarded bool
}

// socketRoute is what integration/websocket.mjs reads.
type socketRoute struct {
	// Function is empty if the route has no integration, or that is left out.
	Function string `json:"function,omitempty"`
	TwoWay   bool   `json:"twoWay,omitempty"`
	// Selection chooses among the Models.
	Selection string            `json:"selection,omitempty"`
	Models    map[string]object `json:"models,omitempty"`
}

func (r *resource) isSocketAPI() bool {
	return r != nil && r.typeName == "AWS::ApiGatewayV2::Api" && r.property("ProtocolType").peek() == "WEBSOCKET"
}

func (t *translator) declareSocketAPI(r *resource) {
	p := r.properties
	p.get("ProtocolType").dismiss()
	p.get("ApiKeySelectionExpression").accept("$request.header.x-api-key")
	r.api.socket = &socketAPI{
		endpoint: r.api.endpoint(r.raw, "GET", "/"), selection: p.get("RouteSelectionExpression").text(),
		routes: map[string]socketRoute{}, twoWay: map[*node]bool{}, responses: map[*node][]*node{},
	}
	r.api.socket.endpoint.name = r.api.name + ".websocket"
}

// socketPart returns the WebSocket API of a resource, and the properties of the resource that its property key refers to.
// It leaves out a resource that lacks either.
func (t *translator) socketPart(r *resource, key string) (*socketAPI, *node) {
	a := t.apiOf(r.properties.get("ApiId"), r.properties)
	if a == nil {
		return nil, nil
	}
	owner := r.properties.get(key).referent()
	if a.socket == nil || owner == nil || owner.kind == nil {
		t.leaveOut(r.properties, "belongs to nothing that is imported from a WebSocket API; import that template too")
		return nil, nil
	}
	return a.socket, owner.properties
}

func (t *translator) routeResponse(r *resource) {
	if s, route := t.socketPart(r, "RouteId"); s != nil {
		s.twoWay[route] = true
	}
}

func (t *translator) integrationResponse(r *resource) {
	if s, integration := t.socketPart(r, "IntegrationId"); s != nil {
		s.responses[integration] = append(s.responses[integration], r.properties)
	}
}

// readSocketParts reads what only the integration n of a WebSocket API has. It returns an obstacle, or "".
func (in *integration) readSocketParts(t *translator, s *socketAPI, n *node) string {
	in.WebSocket = true
	in.Selection = n.get("TemplateSelectionExpression").text()
	for _, p := range s.responses[n] {
		if obstacle := t.obstacleIn(p.get("ResponseTemplates"), nil, nil); obstacle != "" {
			return obstacle
		}
		response := integrationResponse{Selection: p.get("TemplateSelectionExpression").text(), Templates: textsByKey(p.get("ResponseTemplates"))}
		if key := p.get("IntegrationResponseKey").text(); key != "$default" {
			response.Pattern = strings.TrimSuffix(strings.TrimPrefix(key, "/"), "/")
		}
		in.Responses = append(in.Responses, response)
	}
	return ""
}

func (t *translator) socketRoute(a *api, r *resource) {
	p := r.properties
	s := a.socket
	s.endpoint.guards = append(s.endpoint.guards, p)
	t.methodAuth(s.endpoint, p)
	p.get("RouteResponseSelectionExpression").accept("$default")
	key := p.get("RouteKey").text()
	route := socketRoute{TwoWay: s.twoWay[p], Selection: p.get("ModelSelectionExpression").text(), Models: map[string]object{}}
	for _, name := range p.get("RequestModels").entries() {
		if model := t.schemaOf(name, modelNamed(p.get("ApiId").referent(), name)); model != nil {
			route.Models[name.key] = model
		}
	}
	switch integration := p.get("Target").referent(); {
	case integration != nil && integration.backend != nil && integration.backend.function != nil:
		route.Function = integration.backend.function.name
	case p.get("Target") == nil && strings.HasPrefix(key, "$"): // as when $connect only has an authorizer
		return
	case key == connectKey:
		s.unguarded = true
	default:
		t.note(Fails, r.raw, "the route %s has no integration, so its events fail; give it a function", key)
	}
	s.routes[key] = route
}

// addDispatcher adds the function that gets all events of a WebSocket API.
func (t *translator) addDispatcher(a *api) {
	s := a.socket
	s.endpoint.backend = new(backend)
	if s.unguarded {
		t.note(Fails, a.at, "Covey serves none of this API, because its $connect, which may refuse clients, has no integration; give that a function")
		return
	}
	f := t.integrationFunction(t.claim(a.at, "function", a.name, ""), &integration{Type: "websocket", TimeoutMs: gatewayTimeout, Selection: s.selection, Routes: s.routes})
	f.settings.set("handler", "websocket.handler")
	f.at = a.at
	for _, route := range s.routes {
		if route.Function != "" {
			f.allowSend(target{"function", route.Function})
		}
	}
	s.endpoint.backend = &backend{function: f, payload: "2.0"}
	t.note(Differs, a.at, "clients connect to its address, with the last slash; the function %s chooses the route "+
		"of each message, with libraries from npm; see docs/guides/websockets.md for what differs", f.name)
}

// grantOnConnections completes a grant of ManageConnections with the function of the API that an ARN names.
func (t *translator) grantOnConnections(s statement, g grant, resource string) (_ grant, ok bool) {
	parts := strings.SplitN(resource, ":", 6)
	if len(parts) < 6 {
		return g, strings.HasSuffix(resource, "*") && matches(resource, "arn:aws:execute-api:"+arn.Region+":"+arn.Account+":")
	} else if !matches(parts[2], "execute-api") {
		return g, false
	}
	id, path, _ := strings.Cut(parts[5], "/")
	if s.deny { // it has no hole, so only a wildcard can match
		return g, strings.ContainsAny(id, "*?")
	}
	methods := methodsOnConnections(id, path)
	if methods == 0 {
		return g, false
	}
	if id != "*" {
		h, _ := t.soleHole(id)
		if h.resource != nil && h.resource.api != nil && h.resource.api.socket == nil {
			return g, false // it has no connections
		} else if !h.resource.isSocketAPI() || h.resource.api == nil || h.resource.api.socket.endpoint.leftOut() {
			t.note(Fails, s.at, "grants nothing on the API %s, which is not an imported WebSocket API", t.describeHoles(id))
			return g, false
		}
		g.name = h.resource.api.socket.endpoint.function.name
	}
	t.noteAccount(s, parts[4])
	if methods < len(connectionMethods()) {
		t.note(Differs, s.at, "Covey has one permission for connections, so the function may send to them, describe them and close them")
	}
	return g, true
}

func connectionMethods() []string { return []string{"POST", "GET", "DELETE"} }

// methodsOnConnections counts the methods for which the end of an ARN covers the connections of some stage.
func methodsOnConnections(id, path string) (n int) {
	pattern := strings.TrimSuffix(id+"/"+path, "/")
	stage, _, _ := strings.Cut(path, "/")
	for _, method := range connectionMethods() {
		all := id + "/" + stage + "/" + method + "/@connections"
		if matches(pattern, all) || matches(pattern, all+"/{connectionId}") { // AWS documents the one, and its errors name the other
			n++
		}
	}
	return n
}

// closeSockets closes all WebSocket APIs, because a $connect route that may be theirs is left out.
func (t *translator) closeSockets(route *resource) {
	for _, a := range t.apis {
		if a.socket != nil {
			a.close(route.id + " may protect it")
		}
	}
}

func (r *resource) isHandshake() bool {
	return r.typeName == "AWS::ApiGatewayV2::Route" && r.property("RouteKey").peek() == connectKey
}

// withSocketAddresses fills in a value's references to WebSocket APIs and their stages, so that a handler can send to its clients.
func (t *translator) withSocketAddresses(at *node, value string) string {
	return holeSyntax.ReplaceAllStringFunc(value, func(placeholder string) string {
		h, _ := t.soleHole(placeholder)
		r := h.resource
		if r != nil && r.typeName == "AWS::ApiGatewayV2::Stage" && r.property("ApiId").referent().isSocketAPI() {
			return cmp.Or(r.property("StageName").peek(), placeholder)
		} else if !r.isSocketAPI() {
			return placeholder
		}
		t.note(Differs, at, "this reference to %s works only inside functions, to send to clients; clients themselves connect to its address", r.id)
		if strings.HasSuffix(h.name, ".ApiEndpoint") {
			return "wss://" + format.WebSocketHost
		}
		return format.WebSocketAPI
	})
}
