package cloudformation

import (
	"cmp"
	_ "embed"
)

// This file turns the API keys of a REST API into an authorizer, so that its callers can keep their keys.

//go:embed apikey.mjs
var apiKeyCode string

const noUsagePlans = "Covey has no limits per API key; set rate and burst on the functions"

// setKeySource reads where an API finds the key of a request.
func (a *api) setKeySource(n *node) {
	if n != nil && !n.accept("HEADER") {
		n.dismiss()
		a.keyCheck.close("it needs an API key that is not in a header")
	}
}

func (a *api) needsKey(e *endpoint) bool {
	required := cmp.Or(e.keyRequired, a.keyRequired)
	return required != nil && *required
}

// keyFunction adds the function that checks the keys of one API.
func (t *translator) keyFunction(a *api) *function {
	name := t.claim(a.at, "function", a.keyCheck.name, "")
	f := t.addAuthorizerFunction(name, t.addCode(name, "index.mjs", apiKeyCode))
	t.giveSecret(f, "API_KEYS", a.at, ownSecret(f, a.at, "API_KEYS", "the enabled API keys of "+a.name+", separated by commas"))
	t.note(Differs, a.at, "the function %s checks the API keys; a request without one may get 401 instead of 403, "+
		"and handlers find the key in the header x-api-key, not in requestContext", f.name)
	return f
}
