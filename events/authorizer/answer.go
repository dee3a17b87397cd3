// Package authorizer interprets the answers of API Gateway's Lambda authorizers. It does no I/O.
//
// An answer is an IAM policy, or says isAuthorized. Whatever this package does not understand in a
// policy counts against the request.
package authorizer

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/covey-dev/covey/events/route"
	"github.com/covey-dev/covey/internal/arn"
)

// The types of authorizers.
const (
	// TypeRequest gets the request without its body.
	TypeRequest = "request"
	// TypeToken gets only the value of one header.
	TypeToken = "token"
	// TypeJWT is like TypeToken, and its context has a token's claims and scopes.
	TypeJWT = "jwt"
)

// MaxAnswer limits an answer, in bytes. Its context travels with the request.
const MaxAnswer = 64 << 10

// Unauthorized is the error message by which an authorizer asks for status 401.
const Unauthorized = "Unauthorized"

// ErrAnswer is wrapped by the errors of [Parse]. They quote nothing of the answer.
var ErrAnswer = errors.New("the route's authorizer returned an invalid answer")

// Answer is an authorizer's decision.
type Answer struct {
	// Unauthorized means that the request lacks valid credentials.
	Unauthorized bool
	// Principal and Context are for the route's function. Both may be empty.
	Principal string
	Context   map[string]json.RawMessage

	simple     *bool
	statements []statement // nil without a policy
}

// statement holds a policy's statement. Any other member makes its effect uncertain.
type statement struct {
	effect             string
	actions, resources []string
	uncertain          bool
}

// oneOrMany is a member that IAM accepts as a list or as its only element.
type oneOrMany[T any] []T

// UnmarshalJSON implements [json.Unmarshaler].
func (l *oneOrMany[T]) UnmarshalJSON(data []byte) error {
	if bytes.HasPrefix(data, []byte("[")) || string(data) == "null" {
		return json.Unmarshal(data, (*[]T)(l))
	}
	*l = make([]T, 1)
	return json.Unmarshal(data, &(*l)[0])
}

// Parse decodes an authorizer's output.
func Parse(output []byte) (*Answer, error) {
	if len(output) > MaxAnswer {
		return nil, fmt.Errorf("%w: it has more than %d KiB", ErrAnswer, MaxAnswer>>10)
	}
	var in struct {
		IsAuthorized   *bool
		ErrorMessage   string
		PrincipalID    json.RawMessage
		Context        map[string]json.RawMessage
		PolicyDocument *struct {
			Statement oneOrMany[map[string]json.RawMessage]
		}
	}
	malformed := fmt.Errorf(`%w: return {"isAuthorized": true or false}, or a policyDocument with statements; context must be an object`, ErrAnswer)
	if json.Unmarshal(output, &in) != nil {
		return nil, malformed
	}
	if ambiguous(output) {
		return nil, fmt.Errorf("%w: it repeats a member, or has text that is not Unicode; write it with a JSON library", ErrAnswer)
	}
	a := &Answer{Unauthorized: in.ErrorMessage == Unauthorized, Context: in.Context, simple: in.IsAuthorized}
	if json.Unmarshal(in.PrincipalID, &a.Principal) != nil {
		a.Principal = string(in.PrincipalID) // a number keeps its digits
	}
	if in.PolicyDocument == nil {
		if a.simple == nil && !a.Unauthorized {
			return nil, malformed
		}
		return a, nil
	}
	a.statements = []statement{}
	for _, members := range in.PolicyDocument.Statement {
		s, err := parseStatement(members)
		if err != nil || repeatsName(members) {
			return nil, malformed
		}
		a.statements = append(a.statements, s)
	}
	return a, nil
}

// ambiguous reports whether decoding an answer would drop a member, or make two texts equal.
func ambiguous(output []byte) bool {
	var top map[string]json.RawMessage
	var nested struct{ PolicyDocument map[string]json.RawMessage }
	_ = json.Unmarshal(output, &top) // Parse has checked both shapes
	_ = json.Unmarshal(output, &nested)
	return !jsontext.Value(output).IsValid() || repeatsName(top) || repeatsName(nested.PolicyDocument)
}

// repeatsName reports whether two names differ only in case, which Parse ignores outside the context.
func repeatsName(members map[string]json.RawMessage) bool {
	folded := map[string]bool{}
	for name := range members {
		folded[route.FoldCase(name)] = true
	}
	return len(folded) < len(members)
}

func parseStatement(members map[string]json.RawMessage) (s statement, err error) {
	for _, name := range slices.Sorted(maps.Keys(members)) {
		value := members[name]
		switch strings.ToLower(name) { // some serializers change the case
		case "sid":
		case "effect":
			err = json.Unmarshal(value, &s.effect)
		case "action":
			err = json.Unmarshal(value, (*oneOrMany[string])(&s.actions))
		case "resource":
			err = json.Unmarshal(value, (*oneOrMany[string])(&s.resources))
		default: // such as Condition or NotResource
			s.uncertain = s.uncertain || !slices.Contains([]string{"null", "{}", "[]"}, string(value))
		}
		if err != nil {
			return s, err
		}
	}
	return s, nil
}

// Call is a request as a policy sees it.
type Call struct {
	App, Method string
	// Stage is $default if empty.
	Stage string
	// Path is escaped, and has passed a route.Table.
	Path string
	// WebSocket means that the request opens one. Policies name such a call $connect.
	WebSocket bool
}

// ARN returns the name of the call in an authorizer's event, with the path decoded.
func (c Call) ARN() string {
	path, _ := url.PathUnescape(c.Path) // the table has checked it
	return c.arn(c.Method, path)
}

func (c Call) arn(method, path string) string {
	stage := arn.New("execute-api", c.App+"/"+cmp.Or(c.Stage, route.Default))
	if c.WebSocket {
		return stage + "/$connect"
	}
	return stage + "/" + method + "/" + strings.TrimPrefix(path, "/")
}

// CheckStage validates the name of a stage.
func CheckStage(name string) error {
	const longest = 128 // as in API Gateway
	if name != route.Default && (len(name) > longest || url.QueryEscape(name) != name) {
		return fmt.Errorf("%.100q is not the name of a stage, such as prod", name)
	}
	return nil
}

// Allows reports whether the answer lets the call through. If it has both forms, both must.
func (a *Answer) Allows(c Call) bool {
	refused := a.Unauthorized || a.simple != nil && !*a.simple
	if refused || a.statements == nil {
		return !refused
	}
	name := c.ARN()
	return slices.ContainsFunc(a.statements, func(s statement) bool { return s.allows(name) }) && !a.denies(c)
}

func (s statement) allows(name string) bool {
	return s.effect == "Allow" && !s.uncertain && s.invokes() && slices.ContainsFunc(s.resources, func(pattern string) bool { return matches(pattern, name) })
}

func (s statement) invokes() bool {
	return slices.ContainsFunc(s.actions, func(pattern string) bool { return matches(strings.ToLower(pattern), "execute-api:invoke") })
}

// denies reports whether a statement forbids anything that the route's function could take the call for.
func (a *Answer) denies(c Call) bool {
	var patterns []string
	for _, s := range a.statements {
		switch {
		case s.effect == "Allow":
		case s.uncertain || s.effect != "Deny":
			return true
		case s.invokes():
			for _, pattern := range s.resources {
				patterns = append(patterns, pattern, c.localize(pattern))
			}
		}
	}
	if len(patterns) == 0 {
		return false
	}
	paths, complete := route.Spellings(c.Path)
	if !complete {
		return true
	}
	methods := []string{c.Method}
	if c.Method == http.MethodHead {
		methods = append(methods, http.MethodGet)
	}
	for _, method := range methods {
		for _, path := range paths {
			name := route.FoldCase(c.arn(method, path))
			if slices.ContainsFunc(patterns, func(pattern string) bool { return matches(route.FoldCase(pattern), name) }) {
				return true
			}
		}
	}
	return false
}

// localize replaces the names in a pattern that Covey cannot know with those of the call: the partition, region,
// account and ID that the API had on AWS. A Deny that spells them out would otherwise never apply.
func (c Call) localize(pattern string) string {
	api, _, _ := strings.Cut(pattern, "/")
	switch {
	case !strings.Contains(api, ":execute-api:"):
		return pattern
	case strings.HasSuffix(api, "*"): // it may cover further segments
		return "*" + pattern[len(api):]
	}
	return arn.New("execute-api", c.App) + pattern[len(api):]
}

// matches applies IAM's wildcards: * for any text, and ? for one character. It backtracks only to the
// last *, so it takes at most len(pattern) × len(text) steps.
func matches(pattern, text string) bool {
	p := []rune(pattern)
	t := []rune(text)
	star := -1
	resume := 0
	i, j := 0, 0
	for j < len(t) {
		switch {
		case i < len(p) && p[i] == '*':
			star = i
			resume = j
			i++
		case i < len(p) && (p[i] == '?' || p[i] == t[j]):
			i++
			j++
		case star >= 0:
			resume++
			i = star + 1
			j = resume
		default:
			return false
		}
	}
	return strings.Trim(string(p[i:]), "*") == ""
}

// HasScope reports whether the context of a JWT authorizer lists one of the scopes, or none is wanted.
func (a *Answer) HasScope(wanted []string) bool {
	var scopes []string
	_ = json.Unmarshal(a.Context["scopes"], &scopes) // anything but a list of names has none
	return len(wanted) == 0 || slices.ContainsFunc(scopes, func(scope string) bool { return slices.Contains(wanted, scope) })
}
