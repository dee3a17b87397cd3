package format

import (
	"encoding/json"
	"strings"
)

// Authorization is what an authorizer has said of a request.
type Authorization struct {
	Principal string
	Context   map[string]json.RawMessage
	// JWT means that Context has a token's claims and scopes, for which AWS has places of their own.
	JWT bool
}

// TokenAuthorizer encodes the event of an authorizer that gets only a token.
func TokenAuthorizer(token, methodARN string) ([]byte, error) {
	return encode(map[string]string{"type": "TOKEN", "authorizationToken": token, "methodArn": methodARN})
}

// RequestAuthorizer encodes the event of an authorizer that gets the request, in payload format 2.0, or
// in 1.0 if v1 is set or the request opens a WebSocket. identity holds the values of the route's identity sources.
func RequestAuthorizer(r Request, methodARN string, identity []string, v1 bool) ([]byte, error) {
	r.Body = nil
	if !v1 && r.Connection == nil {
		return encode(struct {
			httpEvent
			Type           string   `json:"type"`
			RouteARN       string   `json:"routeArn"`
			IdentitySource []string `json:"identitySource"`
		}{newHTTPEvent(r), "REQUEST", methodARN, identity})
	}
	e := newRESTEvent(r)
	delete(e, "body")
	delete(e, "isBase64Encoded")
	// An authorizer gets empty maps where a handler gets null.
	for name := range strings.FieldsSeq("pathParameters stageVariables queryStringParameters multiValueQueryStringParameters") {
		if text, _ := json.Marshal(e[name]); string(text) == "null" { // maps of strings always encode
			e[name] = struct{}{}
		}
	}
	if r.Connection != nil {
		e["requestContext"] = connectionContext(r, "CONNECT", "$connect")
	}
	e["type"] = "REQUEST"
	e["methodArn"] = methodARN
	if len(identity) > 0 { // only HTTP APIs send these, and they do no harm to others
		e["identitySource"] = strings.Join(identity, ",")
		e["authorizationToken"] = e["identitySource"]
	}
	return encode(e)
}

// inHTTP returns requestContext.authorizer of payload format 2.0, or nil.
func (a *Authorization) inHTTP() any {
	switch {
	case a == nil:
		return nil
	case a.JWT:
		return map[string]any{"jwt": map[string]any{"claims": a.claims("[", " ", "]"), "scopes": a.Context["scopes"]}}
	}
	return map[string]any{"lambda": a.Context}
}

// inREST returns requestContext.authorizer of payload format 1.0. As in a REST API, numbers and
// booleans become strings. Nested values, which that refuses, stay as they are.
func (a *Authorization) inREST() any {
	if a.JWT {
		return map[string]any{"claims": a.claims("", ",", ""), "scopes": a.Context["scopes"]}
	}
	members := map[string]any{}
	for name, value := range a.Context {
		members[name] = value
		if !strings.ContainsAny(string(value[:1]), "{[n") {
			members[name] = scalar(value)
		}
	}
	members["principalId"] = a.Principal
	return members
}

// claims returns the claims as strings. The two kinds of API write a list differently.
func (a *Authorization) claims(open, separator, end string) map[string]string {
	var claims map[string]json.RawMessage
	_ = json.Unmarshal(a.Context["claims"], &claims) // anything but an object has none
	texts := map[string]string{}
	for name, value := range claims {
		texts[name] = scalar(value)
		var list []json.RawMessage
		if json.Unmarshal(value, &list) != nil || list == nil {
			continue
		}
		var elements []string
		for _, element := range list {
			elements = append(elements, scalar(element))
		}
		texts[name] = open + strings.Join(elements, separator) + end
	}
	return texts
}
