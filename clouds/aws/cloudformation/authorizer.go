package cloudformation

import (
	"cmp"
	"slices"
	"strings"

	"github.com/covey-dev/covey/events/route"
	"github.com/covey-dev/covey/internal/arn"
)

// AuthorizerFolder is the folder of the function that checks JWTs.
const AuthorizerFolder = inlineFolder + "/jwt-authorizer"

// authorizer is a Lambda, JWT or Cognito authorizer, or the check of API keys or of a resource policy.
type authorizer struct {
	name string
	at   *node
	// kind is request, token or jwt.
	kind     string
	identity []string
	payload  string
	// function is nil until a route uses the authorizer, unless the template has it.
	function *function
	// fromTemplate means that the function was written for AWS, and so may compare the names that it saw there.
	fromTemplate bool
	// issuer and audience are nil for a user pool.
	issuer, audience *node
	// Its scopes are the default of its routes.
	protection
}

// authorizerParts holds the properties that each way to declare an authorizer has under other names.
type authorizerParts struct{ uri, payload, pools, jwt *node }

// authorizerNamed returns an API's authorizer, or one that admits no caller.
func (a *api) authorizerNamed(name string) *authorizer {
	if z := a.authorizers[name]; z != nil {
		return z
	}
	z := &authorizer{name: name}
	if name == "AWS_IAM" {
		z.close(needsIAM)
	}
	z.close("the API does not define its authorizer " + name)
	return z
}

func (t *translator) samAuthorizer(a *api, n *node) *authorizer {
	t.settle(n, shape{ignored: "FunctionInvokeRole DisableFunctionDefaultPermissions EnableFunctionDefaultPermissions EnableSimpleResponses " +
		"Identity.ReauthorizeEvery|Context"})
	z := &authorizer{name: n.key, at: n, kind: "request"}
	if a.rest {
		z.kind = strings.ToLower(cmp.Or(n.get("FunctionPayloadType").text(), "token"))
	}
	z.scopes = n.get("AuthorizationScopes").texts()
	z.setIdentity(n.get("IdentitySource"))
	for _, source := range [][2]string{{"Header", "header:"}, {"Headers", "header:"}, {"QueryStrings", "query:"}} {
		for _, name := range n.get("Identity", source[0]).texts() {
			z.identity = append(z.identity, source[1]+name)
		}
	}
	t.completeAuthorizer(z, a, authorizerParts{
		uri: n.get("FunctionArn"), payload: n.get("AuthorizerPayloadFormatVersion"), pools: n.get("UserPoolArn"), jwt: n.get("JwtConfiguration"),
	})
	return z
}

func (t *translator) authorizerResource(r *resource) {
	p := r.properties
	a := t.apiOf(cmp.Or(p.get("RestApiId"), p.get("ApiId")), p)
	if a == nil {
		return
	}
	z := &authorizer{name: cmp.Or(p.get("Name").text(), r.id), at: r.raw, kind: strings.ToLower(cmp.Or(p.get("Type"), p.get("AuthorizerType")).text())}
	z.guards = []*node{p}
	z.setIdentity(p.get("IdentitySource"))
	t.completeAuthorizer(z, a, authorizerParts{
		uri: p.get("AuthorizerUri"), payload: p.get("AuthorizerPayloadFormatVersion"), pools: p.get("ProviderARNs"), jwt: p.get("JwtConfiguration"),
	})
	r.authorizer = z
}

// setIdentity reads sources such as method.request.header.Authorization or $request.querystring.key.
func (z *authorizer) setIdentity(n *node) {
	for _, source := range splitList(n.texts()...) {
		for _, prefix := range []string{"$", "method.", "route."} {
			source = strings.TrimPrefix(source, prefix)
		}
		if name, ok := strings.CutPrefix(source, "request.header."); ok {
			z.identity = append(z.identity, "header:"+name)
		} else if name, ok := strings.CutPrefix(source, "request.querystring."); ok {
			z.identity = append(z.identity, "query:"+name)
		} else if !strings.HasPrefix(source, "context.") { // that is always present, and only a key for the cache
			z.close("Covey does not have its identity source " + source)
		}
	}
}

func (t *translator) completeAuthorizer(z *authorizer, a *api, parts authorizerParts) {
	z.payload = parts.payload.text()
	if z.payload == "1" || z.payload == "2" {
		z.payload += ".0"
	}
	switch {
	case parts.pools != nil:
		z.kind = "jwt"
		parts.pools.ignore(false)
	case parts.jwt != nil:
		z.kind = "jwt"
		z.issuer = cmp.Or(parts.jwt.get("issuer"), parts.jwt.get("Issuer"))
		z.audience = cmp.Or(parts.jwt.get("audience"), parts.jwt.get("Audience"))
		t.settle(parts.jwt, shape{ignored: "issuer|Issuer|audience|Audience"}) // they are read once a route uses them
	case parts.uri != nil && (z.kind == "request" || z.kind == "token"):
		z.function = t.functionOf(functionIn(parts.uri), parts.uri)
		z.fromTemplate = true
		if z.function == nil {
			z.close("the function of its authorizer " + z.name + " is not imported")
		}
	default:
		z.close("Covey does not know the type of its authorizer " + z.name)
	}
	if a.rest {
		z.payload = "1.0"
	}
}

func (t *translator) applyAuthorizer(settings *mapping, z *authorizer, e *endpoint, a *api) {
	switch {
	case z.function != nil:
	case z == a.keyCheck:
		z.function = t.keyFunction(a)
	case z == a.policyCheck:
		z.function = t.policyFunction(a)
	default:
		z.function = t.jwtFunction(a, z)
	}
	settings.set("authorizer", z.function.name)
	if a.needsKey(e) && z != a.keyCheck {
		if a.keyCheck.function == nil {
			a.keyCheck.function = t.keyFunction(a)
		}
		settings.set("authorizerKeyCheck", a.keyCheck.function.name)
	}
	if z.kind != "request" {
		settings.set("authorizerType", z.kind)
	}
	byDefault := z.kind != "request" && len(z.identity) == 1 && strings.EqualFold(z.identity[0], "header:Authorization")
	if !byDefault {
		settings.set("authorizerIdentity", z.identity)
	}
	if z.kind == "request" && z.payload != e.payload {
		settings.set("authorizerPayload", z.payload)
	}
	if z.fromTemplate {
		t.keepNames(settings, z, a)
	}
	for _, scopes := range [][]string{e.scopes, a.scopes, z.scopes} {
		if len(scopes) > 0 && z.kind == "jwt" {
			settings.set("authorizerScopes", slices.Compact(scopes))
			break
		}
	}
}

// keepNames shows an authorizer the stage and the paths that it saw on AWS, and reports the names that no template has.
func (t *translator) keepNames(settings *mapping, z *authorizer, a *api) {
	if len(a.stages) == 0 {
		t.note(Differs, z.at, "its API has no stage in the templates, so the authorizer sees $default; if it compares the stage, import the template that has that too")
	} else if a.stages[0] != route.Default {
		settings.set("authorizerStage", a.stages[0])
	}
	t.note(Differs, z.at, "the authorizer sees the API's ID as %s, in %s and account %s; check that its code expects no others", t.App, arn.Region, arn.Account)
}

// addNodeFunction adds a function for work that API Gateway does by itself.
func (t *translator) addNodeFunction(name, folder string) *function {
	f := t.addFunction(name)
	f.settings.set("runtime", "nodejs")
	f.settings.set("code", folder)
	f.settings.set("handler", "index.handler")
	f.settings.set("concurrency", 1000)
	return f
}

func (t *translator) addAuthorizerFunction(name, folder string) *function {
	f := t.addNodeFunction(name, folder)
	f.settings.set("idempotent", true)
	return f
}

// jwtFunction adds the function that checks the tokens of one issuer.
func (t *translator) jwtFunction(a *api, z *authorizer) *function {
	f := t.addAuthorizerFunction(t.claim(z.at, "function", a.name+"-"+z.name, ""), AuthorizerFolder)
	t.NeedsAuthorizer = true
	t.note(Differs, z.at, "the function %s checks these JWTs; if it cannot reach the issuer, give it the keys in the variable JWT_JWKS", f.name)
	t.jwtAuthorizers = append(t.jwtAuthorizers, z)
	return f
}

// setIssuers tells each JWT authorizer whose tokens to accept. What a template does not state becomes a secret.
func (t *translator) setIssuers() {
	for _, z := range t.jwtAuthorizers {
		audience := z.audience
		if audience != nil {
			audience = join(audience, ",", audience)
		}
		for _, variable := range []struct {
			name, what string
			value      *node
		}{
			{"JWT_ISSUER", "the URL of the tokens' issuer", z.issuer},
			{"JWT_AUDIENCE", "the client IDs that tokens may be for, separated by commas", audience},
		} {
			if value := variable.value.symbolic(); value != "" && !hasHole(value) {
				z.function.env.set(variable.name, value)
				continue
			}
			t.giveSecret(z.function, variable.name, z.at, ownSecret(z.function, z.at, variable.name, variable.what+", for the authorizer "+z.name))
		}
	}
}
