package cloudformation

import (
	"cmp"
	"slices"
	"strings"
)

const extension = "x-amazon-apigateway-"

func openAPIShape() shape {
	return shape{
		ignored: "openapi swagger host basePath schemes consumes produces info|tags|servers|externalDocs|definitions|parameters|responses.** " +
			"components.schemas|responses|parameters|examples|requestBodies|headers.** paths.*.summary|description|parameters.** " +
			extension + "importexport-version|" +
			extension + "minimum-compression-size " + extension + "documentation|" + extension + "request-validators.**",
		reported: map[string]string{extension + "request-validator": noValidation, extension + "gateway-responses": noGatewayResponses},
	}
}

func operationShape() shape {
	return shape{
		ignored: "summary description operationId tags consumes produces deprecated isDefaultRoute parameters|requestBody|responses|externalDocs.** " +
			extension + "integration.httpMethod|credentials|passthroughBehavior|timeoutInMillis|contentHandling|cacheNamespace|cacheKeyParameters|responseTransferMode " +
			extension + "integration.responses|requestTemplates.**",
		reported: map[string]string{
			extension + "request-validator":                noValidation,
			extension + "integration.integrationResponses": "only a method's resource has this key; in OpenAPI, write responses",
		},
	}
}

// openAPI reads the document of an API. It is part of the API's properties, so anything unknown in it closes all routes.
func (t *translator) openAPI(r *resource, document *node) {
	document = document.document()
	if document == nil {
		return
	}
	a := r.api
	t.openAPIValidator(document)
	t.settle(document, openAPIShape())
	t.apiPolicy(a, document.get(extension+"policy"), "Statement")
	a.setKeySource(document.get(extension + "api-key-source"))
	a.addBinaryTypes(document.get(extension + "binary-media-types"))
	if cors := document.get(extension + "cors"); cors != nil {
		a.cors = t.corsConfiguration(cors)
	}
	for _, scheme := range cmp.Or(document.get("components", "securitySchemes"), document.get("securityDefinitions")).entries() {
		a.authorizers[scheme.key] = t.securityScheme(a, scheme)
	}
	for _, server := range document.child("servers").list() {
		t.closeFor(a, server.child(extension+"endpoint-configuration"), "the document restricts the API's endpoint")
	}
	t.security(a, &a.protection, document.get("security"))
	methods := []string{"get", "put", "post", "delete", "options", "head", "patch", extension + "any-method"}
	for _, path := range document.get("paths").entries() {
		for _, operation := range path.entries() {
			if slices.Contains(methods, operation.key) {
				t.operation(a, a.endpoint(operation, operation.key, path.key), operation)
			}
		}
	}
}

func (t *translator) operation(a *api, e *endpoint, n *node) {
	t.security(a, &e.protection, n.get("security"))
	if auth := n.get(extension+"auth", "type"); auth != nil && auth.text() != "NONE" {
		e.close(needsIAM)
	}
	integration := n.get(extension + "integration")
	integration.get("connectionType").accept("INTERNET")
	switch typeName := strings.ToLower(integration.get("type").text()); {
	case integration == nil: // a SAM event may supply the function
	case typeName == "aws_proxy" && integration.get("integrationSubtype") == nil:
		payload := cmp.Or(integration.get("payloadFormatVersion").text(), "2.0")
		if a.rest {
			payload = "1.0"
		}
		e.backend = t.proxy(integration.get("uri"), n, payload)
		e.streams = streams(integration.get("responseTransferMode"))
	case typeName == "mock" && e.method == "OPTIONS":
		e.backend = new(backend)
		for _, response := range integration.get("responses").entries() {
			a.pathCORS[e.path] = cmp.Or(a.pathCORS[e.path], t.mockCORS(response.get("responseParameters"), response.get("responseTemplates")))
		}
	default:
		e.backend = t.mappedBackend(a, e.label(), integration, n)
	}
	t.openAPIValidator(n)
	t.settle(n, operationShape())
}

// security applies a list of requirements. Covey can check one.
func (t *translator) security(a *api, p *protection, n *node) {
	for _, requirement := range n.list() {
		for _, scheme := range requirement.entries() {
			p.require(a.authorizerNamed(scheme.key))
			p.scopes = append(p.scopes, scheme.texts()...)
		}
	}
}

func (t *translator) securityScheme(a *api, scheme *node) *authorizer {
	n := scheme.get(extension + "authorizer")
	t.settle(scheme, shape{ignored: "type name in description scheme bearerFormat flows.** " + extension + "authtype " +
		extension + "authorizer.authorizerCredentials|authorizerResultTtlInSeconds|enableSimpleResponses"})
	z := &authorizer{name: scheme.key, at: scheme, kind: strings.ToLower(n.get("type").text())}
	if n == nil {
		z.close("it needs an API key or IAM's signature")
		return z
	}
	z.setIdentity(n.get("identitySource"))
	if header := scheme.get("name").text(); z.kind != "request" && len(z.identity) == 0 && header != "" {
		z.identity = []string{"header:" + header}
	}
	t.completeAuthorizer(z, a, authorizerParts{
		uri: n.get("authorizerUri"), payload: n.get("authorizerPayloadFormatVersion"), pools: n.get("providerARNs"), jwt: n.get("jwtConfiguration"),
	})
	return z
}
