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
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/invoke"
	"github.com/covey-dev/covey/plugins"
)

// authorizerTimeout is how long a request waits for its authorizer, whatever that function's own timeout.
const authorizerTimeout = 30 * time.Second

// authorize asks the route's authorizer, if it has one, before the request's body is read. Unless it
// returns nil, the request must be refused.
func (in *exchange) authorize(to *trigger.Match, path string) error {
	cfg := to.Trigger.GetRoute().GetAuthorizer()
	if cfg == nil {
		return nil
	}
	if len(path) > authorizer.MaxPath {
		return rest.Error(http.StatusRequestURITooLong, wire.CodeBadRequest, fmt.Sprintf("the path of this route can have %d bytes", authorizer.MaxPath))
	}
	if in.s.Drain.Started() {
		return plugins.ErrDraining
	}
	if err := in.hold().Take(publicCost); err != nil {
		return err
	}
	call := authorizer.Call{App: string(in.app), Method: in.r.Method, Overrides: route.Overrides(in.r), Path: path, WebSocket: in.connection != nil}
	event, err := in.authorizerEvent(to, call)
	if err != nil {
		return err
	}
	answer, err := in.askAuthorizer(cfg.GetFunction(), event)
	switch {
	case err != nil:
		return err
	case answer.Unauthorized:
		return rest.Error(http.StatusUnauthorized, wire.CodeUnauthenticated, "the route's authorizer does not accept the request's credentials")
	case !answer.Allows(call):
		return rest.Error(http.StatusForbidden, wire.CodeDenied, "the route's authorizer denies this request")
	case !answer.HasScope(cfg.GetScopes()):
		return rest.Error(http.StatusForbidden, wire.CodeDenied, "the token needs one of these scopes: "+strings.Join(cfg.GetScopes(), ", "))
	}
	in.authorization = &format.Authorization{Principal: answer.Principal, Context: answer.Context, JWT: cfg.GetType() == authorizer.TypeJWT}
	return nil
}

func (in *exchange) authorizerEvent(to *trigger.Match, call authorizer.Call) ([]byte, error) {
	r := to.Trigger.GetRoute()
	q := proxy.NewRequest(in.r, call.Path)
	request := in.lambdaRequest(to, &q, call.Path)
	identity, err := authorizer.Identify(r.GetAuthorizer().GetIdentity(), request.Header, request.Query)
	if err != nil {
		return nil, rest.Error(http.StatusUnauthorized, wire.CodeUnauthenticated, err.Error())
	}
	if r.GetAuthorizer().GetType() != authorizer.TypeRequest {
		return format.TokenAuthorizer(identity[0], call.ARN())
	}
	return format.RequestAuthorizer(request, call.ARN(), identity, cmp.Or(r.GetAuthorizer().GetPayload(), r.GetPayload()) == "1.0")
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
