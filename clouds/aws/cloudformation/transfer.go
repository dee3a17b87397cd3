package cloudformation

import (
	"slices"
	"strings"

	"github.com/covey-dev/covey/events/route"
)

// This file carries over how an API passes requests and responses between its callers and a function.

// streams reads an InvokeMode or a ResponseTransferMode. SAM's events use the former's value for the latter.
func streams(mode *node) bool {
	return slices.Contains([]string{"RESPONSE_STREAM", "STREAM"}, strings.ToUpper(mode.text()))
}

// addBinaryTypes reads a list of media types, in which a template may write a slash as ~1.
func (a *api) addBinaryTypes(n *node) {
	for _, name := range n.texts() {
		name = strings.ReplaceAll(name, "~1", "/")
		family, subtype, _ := strings.Cut(name, "/")
		if family != "" && subtype != "" && !slices.Contains(a.binaryTypes, name) { // on AWS, the others match nothing
			a.binaryTypes = append(a.binaryTypes, name)
		}
	}
}

// applyGateway makes an endpoint's route behave as its kind of API.
func (a *api) applyGateway(settings *mapping, e *endpoint) {
	switch {
	case e.mapped, a.socket != nil: // the import's own functions expect decoded parameters and bodies
	case a.rest:
		settings.set("gateway", string(route.RESTAPI))
		settings.set("binaryTypes", a.binaryTypes)
	case a.urlOf != nil:
		settings.set("gateway", string(route.FunctionURL))
	default:
		settings.set("gateway", string(route.HTTPAPI))
	}
	if impliedPayload := a.rest && !e.mapped; e.payload != "2.0" && !impliedPayload {
		settings.set("payload", e.payload)
	}
	if e.streams {
		settings.set("streaming", true)
	}
}
