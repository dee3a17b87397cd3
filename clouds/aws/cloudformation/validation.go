package cloudformation

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/covey-dev/covey/events/schema"
)

// This file turns API Gateway's request validation into the schemas of routes.

// modelDraft is the version of JSON Schema in which API Gateway reads every model.
const modelDraft = "http://json-schema.org/draft-04/schema#"

// dropValidation reports a check that a route cannot make. The handler may rely on it, so the owner must waive it.
func (t *translator) dropValidation(n *node, format string, args ...any) {
	if names := t.current.unwaived(n); names != nil {
		t.refuse(n, "%s %s", fmt.Sprintf(format, args...), howToWaive(names))
		return
	}
	t.leaveOut(n, format, args...)
}

// openAPIValidator reports the validator of an OpenAPI document or operation.
func (t *translator) openAPIValidator(n *node) {
	if name := n.child(extension + "request-validator"); name != nil {
		t.dropValidation(name, "%s", noValidation)
	}
}

// requestModel reads the RequestModel among the properties p of a SAM event. It names one of the API's Models.
func (t *translator) requestModel(a *api, e *endpoint, p *node) {
	n := p.get("RequestModel")
	t.settle(n, shape{ignored: "Required"})
	name := n.get("Model").text()
	if n.get("ValidateParameters").flag(false) {
		for _, required := range p.find([]string{"RequestParameters", "*", "Required"}) {
			if required.flag(false) {
				t.requiredParameter(required.parent)
			}
		}
	}
	if n.get("ValidateBody").flag(false) {
		t.useModel(e, n, a.at.child("Models").child(name))
	}
}

// requiredParameter reports a parameter that API Gateway insists on. A route needs those of its path anyway.
func (t *translator) requiredParameter(n *node) {
	if !strings.HasPrefix(n.key, "method.request.path.") {
		t.dropValidation(n, "the handler now gets requests without this parameter too; check it there")
	}
}

// requestValidator reads the validator of an AWS::ApiGateway::Method with the properties p.
func (t *translator) requestValidator(e *endpoint, p *node) {
	id := p.get("RequestValidatorId")
	if id == nil {
		return
	}
	validator := id.referent()
	if validator == nil || validator.kind == nil || validator.typeName != "AWS::ApiGateway::RequestValidator" {
		t.dropValidation(id, "its validator is not in the imported templates, so "+noValidation)
		return
	}
	if validator.properties.get("ValidateRequestParameters").flag(false) {
		for _, parameter := range p.get("RequestParameters").entries() {
			if parameter.flag(false) {
				t.requiredParameter(parameter)
			}
		}
	}
	if !validator.properties.get("ValidateRequestBody").flag(false) {
		return
	}
	models := p.get("RequestModels")
	forJSON := cmp.Or(models.child("application/json"), models.child("$default"))
	for _, name := range models.entries() {
		if name == forJSON {
			t.useModel(e, name, modelNamed(p.get("RestApiId").referent(), name))
		} else {
			t.dropValidation(name, "a route has one schema, for JSON; check other bodies in the handler")
		}
	}
}

// modelNamed returns the schema of the model that n refers to, or that has this name in the API. It may return nil.
func modelNamed(api *resource, n *node) *node {
	isModel := func(r *resource) bool { return r != nil && r.kind != nil && strings.HasSuffix(r.typeName, "::Model") }
	if r := n.referent(); isModel(r) {
		return r.properties.child("Schema")
	}
	for _, r := range api.template.resources {
		if !isModel(r) || r.properties.child("Name").peek() != n.peek() {
			continue
		}
		if anyOf(r.properties, "RestApiId ApiId").referent() == api {
			return r.properties.child("Schema")
		}
	}
	return nil
}

// useModel makes a model the schema of an endpoint.
func (t *translator) useModel(e *endpoint, at, model *node) {
	if document := t.schemaOf(at, model); document != nil {
		e.schema = document
		t.note(Differs, at, "the route refuses every request without a JSON body that fits the model, whatever its content type, and words its own error")
	}
}

// schemaOf returns a model's JSON Schema. If it cannot, it leaves out the node that asks for the model, and returns nil.
func (t *translator) schemaOf(at, model *node) object {
	model = model.document()
	if !model.is(mapForm) {
		t.dropValidation(at, "its model is not in the imported templates, so "+noValidation)
		return nil
	}
	for n := range model.scalars() {
		if !t.spend(nodeCost + len(n.value)) {
			return nil
		}
		if hasHole(n.value) {
			t.dropValidation(at, "its model contains a reference, so "+noValidation)
			return nil
		}
	}
	document := model.plain().(object)
	document["$schema"] = modelDraft
	text, err := json.Marshal(document)
	if err == nil {
		err = schema.Check(string(text))
	}
	if err != nil {
		t.dropValidation(at, "Covey cannot use its model (%v), so "+noValidation, err)
		return nil
	}
	return document
}
