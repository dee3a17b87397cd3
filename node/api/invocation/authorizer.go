package invocation

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
	"unicode/utf16"

	"github.com/covey-dev/covey/events/authorizer"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/events/route"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/node/api/proxy"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/invoke"
	"github.com/covey-dev/covey/plugins"
)

// authorizerTimeout is how long a request waits for its authorizer, whatever that function's own timeout.
const authorizerTimeout = 30 * time.Second

// normalize gives the request's path and host the spelling by which the router has matched them. An authorizer
// compares them as text, and the route's function must get what that has seen.
func (in *exchange) normalize() {
	path := route.Normalize(in.path)
	host := strings.TrimSuffix(strings.Replace(strings.ToLower(in.r.Host), ".:", ":", 1), ".")
	if path == in.path && host == in.r.Host {
		return
	}
	r := *in.r
	r.Host = host
	r.URL = new(*r.URL)
	r.URL.RawPath = strings.TrimSuffix(rest.PathAfter(r.URL, 0), in.path) + path
	in.r = &r
	in.path = path
}

// authorize asks the route's authorizer, if it has one, before the request's body is read. That must allow every
// reading of the request, of which most have one. Unless authorize returns nil, the request must be refused.
func (in *exchange) authorize(to *trigger.Match, path string) error {
	cfg := to.Trigger.GetRoute().GetAuthorizer()
	if cfg == nil {
		return nil
	}
	if len(path) > authorizer.MaxPath {
		return rest.Error(http.StatusRequestURITooLong, wire.CodeBadRequest, fmt.Sprintf("the path of this route can have %d bytes", authorizer.MaxPath))
	}
	if err := auth.CheckCurrent(in.s.Tokens); err != nil { // the authorizer or its keys may have been replaced
		return err
	}
	if in.s.Drain.Started() {
		return plugins.ErrDraining
	}
	if err := in.hold().Take(publicCost); err != nil {
		return err
	}
	readings, err := to.Readings(in.r, path)
	if err != nil {
		return in.noRoute(err)
	}
	answer, err := in.authorizeReading(to, readings[0])
	if err != nil {
		return err
	}
	for _, other := range readings[1:] {
		if _, err := in.authorizeReading(to, other); err != nil {
			return err
		}
	}
	to.Parameters = readings[0].Parameters // a REST API's are escaped, and must be spelled as the authorizer saw them
	in.authorization = &format.Authorization{Principal: answer.Principal, Context: answer.Context, JWT: cfg.GetType() == authorizer.TypeJWT}
	return nil
}

// authorizeFile asks the route's authorizer, if it has one, about the file whose name is the request's path and a suffix.
func (in *exchange) authorizeFile(to *trigger.Match, suffix string) error {
	if in.authorization == nil {
		return nil
	}
	reading, ok := to.FileReading(in.path, suffix)
	if !ok {
		return nil
	}
	_, err := in.authorizeReading(to, reading)
	return err
}

// authorizeReading returns the authorizer's answer if that allows one reading of the request.
func (in *exchange) authorizeReading(to *trigger.Match, reading route.Reading) (*authorizer.Answer, error) {
	cfg := to.Trigger.GetRoute().GetAuthorizer()
	call := authorizer.Call{
		App: string(in.app), Stage: cfg.GetStage(), Method: reading.Method, Path: below(cfg.GetPrefix(), reading.Path), WebSocket: in.connection != nil,
	}
	if err := in.checkKey(cfg.GetKeyCheck(), call); err != nil {
		return nil, err
	}
	event, err := in.authorizerEvent(to, call, reading.Parameters)
	if err != nil {
		return nil, err
	}
	answer, err := in.askAuthorizer(cfg.GetFunction(), event)
	switch {
	case err != nil:
		return nil, err
	case answer.Unauthorized:
		return nil, rest.Error(http.StatusUnauthorized, wire.CodeUnauthenticated, "the route's authorizer does not accept the request's credentials")
	case !answer.Allows(call):
		detail := "the route's authorizer denies this request"
		if reading.Method != in.r.Method || reading.Path != in.path {
			detail += fmt.Sprintf(", which can be read as %.20s %s", reading.Method, reading.Path)
		}
		return nil, rest.Error(http.StatusForbidden, wire.CodeDenied, detail)
	case !answer.HasScope(cfg.GetScopes()):
		return nil, rest.Error(http.StatusForbidden, wire.CodeDenied, "the token needs one of these scopes: "+strings.Join(cfg.GetScopes(), ", "))
	}
	return answer, nil
}

// checkKey asks a function, unless its name is empty, whether the request has a valid API key.
func (in *exchange) checkKey(function string, call authorizer.Call) error {
	if function == "" {
		return nil
	}
	refusal := rest.Error(http.StatusForbidden, wire.CodeDenied, "the route needs a valid API key in the header x-api-key")
	key, err := authorizer.Identify([]string{"header:x-api-key"}, in.r.Header, "")
	if err != nil {
		return refusal
	}
	event, err := format.TokenAuthorizer(key[0], call.ARN())
	if err != nil {
		return err
	}
	answer, err := in.askAuthorizer(function, event)
	if err != nil {
		return err
	}
	if answer.Unauthorized || !answer.Allows(call) {
		return refusal
	}
	return nil
}

func below(prefix, path string) string { return cmp.Or(strings.TrimPrefix(path, prefix), "/") }

func (in *exchange) authorizerEvent(to *trigger.Match, call authorizer.Call, parameters map[string]string) ([]byte, error) {
	r := to.Trigger.GetRoute()
	q := proxy.NewRequest(in.r, in.path)
	request := in.lambdaRequest(to, &q, call.Path)
	request.Method = call.Method
	request.Stage = call.Stage
	request.Route, request.Parameters = eventRoute(to, parameters)
	request.Authorization = nil // of an earlier reading
	if method, path, ok := strings.Cut(request.Route, " "); ok {
		request.Route = method + " " + below(r.GetAuthorizer().GetPrefix(), path)
	}
	identity, err := authorizer.Identify(r.GetAuthorizer().GetIdentity(), request.Header, request.Query)
	if err != nil {
		return nil, rest.Error(http.StatusUnauthorized, wire.CodeUnauthenticated, err.Error())
	}
	if r.GetAuthorizer().GetType() != authorizer.TypeRequest {
		return format.TokenAuthorizer(identity[0], call.ARN())
	}
	return format.RequestAuthorizer(request, call.ARN(), identity, cmp.Or(r.GetAuthorizer().GetPayload(), trigger.Payload(r)) == "1.0")
}

// askAuthorizer calls a function that is named as NAME[:QUALIFIER]. Its errors are fit for strangers.
func (in *exchange) askAuthorizer(function string, event []byte) (*authorizer.Answer, error) {
	name, qualifier, _ := strings.Cut(function, ":")
	call := plugins.NewCall("", string(in.app), name, "application/json", event)
	call.Qualifier = qualifier
	call.Trace = traceparent(in.r)
	call.Deadline = in.begin.Add(authorizerTimeout)
	failed := "the route's authorizer failed; see invocation " + call.RequestID + " in the app's logs"

	result, err := in.s.Invoker.InvokeRoute(in.r.Context(), &call, invoke.Route{View: in.route.View})
	if err != nil {
		status := rest.FailureOf(err).Status
		if status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable {
			return nil, rest.Error(status, wire.CodeOverloaded, failed)
		}
		return nil, rest.Error(http.StatusInternalServerError, wire.CodeFunctionError, failed)
	}
	defer result.Release()
	output := result.Body
	if result.Stream != nil {
		output, err = io.ReadAll(io.LimitReader(result.Stream, authorizer.MaxAnswer+1))
	}
	if result.FunctionError != nil {
		err = result.FunctionError
	}
	if e, ok := errors.AsType[*plugins.FunctionError](err); ok && e.Message == authorizer.Unauthorized {
		return &authorizer.Answer{Unauthorized: true}, nil
	} else if err != nil {
		return nil, rest.Error(http.StatusInternalServerError, wire.CodeFunctionError, failed)
	}
	answer, err := authorizer.Parse(output)
	if err != nil {
		return nil, rest.Error(http.StatusInternalServerError, wire.CodeFunctionError, err.Error())
	}
	return answer, nil
}

// authorizerHeader returns the context and the principal as one line of JSON in ASCII, for a function
// that does not get Lambda's events.
func authorizerHeader(a *format.Authorization) (string, error) {
	members := map[string]any{}
	for name, value := range a.Context {
		members[name] = value
	}
	if a.Principal != "" {
		members["principalId"] = a.Principal
	}
	text, err := json.Marshal(members)
	var line strings.Builder
	for _, c := range string(text) {
		if c < 0x7f {
			line.WriteRune(c)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, c) {
			fmt.Fprintf(&line, `\u%04x`, unit)
		}
	}
	return line.String(), err
}
