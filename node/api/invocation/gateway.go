package invocation

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/events/route"
	"github.com/covey-dev/covey/events/schema"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/events/webhook"
	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/node/api/httpserver"
	"github.com/covey-dev/covey/node/api/proxy"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/api/static"
	"github.com/covey-dev/covey/node/api/submission"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/auth/sigv4"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/keys/secrets"
	"github.com/covey-dev/covey/plugins"
)

// routedPrefix precedes the app's name in the paths of user-defined routes.
const routedPrefix = "/app/"

// publicCost is what a request to a public route reserves besides its body.
const publicCost = 12 << 10

// serveApp serves /app/{app}/… from the app's routes that have no domain.
func (s *Handler) serveApp(w http.ResponseWriter, r *http.Request) {
	app := rest.AppOf(r)
	path := rest.PathAfter(r.URL, 2)
	// ServeMux takes %2F for a slash in a path that net/url has to encode anew. The app would then end elsewhere than path begins.
	if prefix, _ := url.PathUnescape(strings.TrimSuffix(rest.PathAfter(r.URL, 0), path)); prefix != routedPrefix+string(app) {
		rest.FailureOf(rest.NotFound("no app is served at this path; the slashes around an app's name cannot be escaped")).Write(w, rest.RequestID(r))
		return
	}
	s.serveRoute(w, r, trigger.Site{App: app}, path)
}

// ServeDomain serves a request from the routes that match a domain. A domain without a name
// stands for the app's host below --apps-domain, which has the routes without domains.
func (s *Handler) ServeDomain(w http.ResponseWriter, r *http.Request, d *clusterpb.Domain) {
	s.serveRoute(w, r, trigger.Site{App: state.AppName(d.GetApp()), Domain: d.GetName()}, rest.PathAfter(r.URL, 0))
}

// serveRoute finds the route before authenticating, because the trigger decides whether a
// token is needed.
func (s *Handler) serveRoute(w http.ResponseWriter, r *http.Request, site trigger.Site, path string) {
	in := exchange{s: s, w: w, r: r, begin: time.Now(), id: rest.RequestID(r), app: site.App, shared: site.Domain == "", path: path}
	defer in.done()
	in.route.View = s.Control.View()
	to, err := s.routes.FindRequest(in.route.View, site, r, path)
	if err != nil {
		err = in.noRoute(err)
		in.fail(rest.FailureOf(err), err)
		return
	}
	path = to.Path
	in.path = path
	if answer, ok := to.Preflight(r, path); ok {
		copyHeader(w.Header(), answer)
		w.WriteHeader(http.StatusNoContent)
		return
	}
	to.AllowOrigin(r.Header, w.Header())
	in.name = state.FunctionName(to.Trigger.GetFunction())
	in.guarded = trigger.NeedsCredentials(to.Trigger)
	if to.Trigger.GetRoute().GetAuthorizer() != nil {
		in.normalize()
		path = in.path
	}
	if to.Trigger.GetRoute().GetWebsocket() {
		in.serveWebSocket(to)
		return
	}
	if err := in.authorize(to, path); err != nil {
		in.fail(rest.FailureOf(err), err)
		return
	}
	if to.Trigger.GetRoute().GetFiles() != nil {
		if err := in.serveFile(to, path); err != nil {
			in.fail(redact(to.Trigger, rest.FailureOf(err)), err)
		}
		return
	}
	if fixed := to.Static; fixed != nil {
		if private(to.Trigger) {
			if _, err := in.admitPrivate(); err != nil {
				in.fail(rest.FailureOf(err), err)
				return
			}
		}
		copyHeader(w.Header(), fixed.Header)
		if in.guarded {
			rest.KeepPrivate(w.Header())
		}
		in.confine(w.Header())
		w.WriteHeader(fixed.Status)
		if r.Method != http.MethodHead {
			_, _ = w.Write(fixed.Body) // fails only if the client disconnected
		}
		return
	}
	in.respondRoute(to, path)
}

// serveFile applies the route's authentication and sends one of its static files.
func (in *exchange) serveFile(to *trigger.Match, path string) (err error) {
	if private(to.Trigger) {
		_, err = in.admitPrivate()
	} else {
		err = in.hold().Assign(budget.Public, string(in.app))
	}
	if err != nil {
		return err
	}
	wanted := static.Request{View: in.route.View, Route: to.Trigger, Name: to.FileName(path)}
	return in.s.Files.Serve(in.w, in.r, wanted, func(suffix string) error { return in.authorizeFile(to, suffix) })
}

// noRoute maps a routing error to an HTTP error.
func (in *exchange) noRoute(err error) error {
	wrong, method := errors.AsType[*trigger.MethodError](err)
	switch {
	case method:
		in.w.Header().Set("Allow", strings.Join(wrong.Allow, ", "))
		return rest.Error(http.StatusMethodNotAllowed, wire.CodeMethod, wrong.Error())
	case errors.Is(err, trigger.ErrNotFound):
		return rest.NotFound("the app " + string(in.app) + " has no route for this path")
	case errors.Is(err, trigger.ErrPath), errors.Is(err, trigger.ErrOverride):
		return rest.BadRequest(err.Error())
	}
	return err
}

func copyHeader(to, from http.Header) {
	for name, values := range from {
		to[name] = append(to[name], values...)
	}
}

// respondRoute calls a route's function and sends its response.
func (in *exchange) respondRoute(to *trigger.Match, path string) {
	view := in.s.Control.View()
	var lambda *lambdaOutput
	if trigger.Format(view, to.Trigger) == "lambda" {
		r := to.Trigger.GetRoute()
		lambda = &lambdaOutput{streaming: r.GetStreaming(), runtimeAPI: trigger.CallsLambda(view, to.Trigger), v1: trigger.Payload(r) == "1.0"}
	}
	resp, err := in.callRoute(to, path, lambda)
	if resp == nil && err == nil {
		return
	}
	if err == nil && resp.FunctionError != nil && !private(to.Trigger) {
		err = resp.FunctionError
		resp.Release()
	}
	if err != nil {
		in.fail(redact(to.Trigger, rest.FailureOf(err)), err)
		return
	}
	if lambda == nil || lambda.streaming || resp.FunctionError != nil {
		in.respond(resp)
		return
	}
	in.respondBuffered(to.Trigger, resp, lambda)
}

// private reports whether a route needs one of Covey's tokens or access keys.
func private(t *clusterpb.Trigger) bool {
	r := t.GetRoute()
	return r.GetAuth() != "public" && r.GetWebhook() == nil && r.GetAuthorizer() == nil
}

// redact hides the function's output and stack trace from the callers of a public
// route.
func redact(t *clusterpb.Trigger, o rest.Failure) rest.Failure {
	if !private(t) && (o.Status >= http.StatusInternalServerError || o.Status == http.StatusTooManyRequests) {
		o.Detail = "the request failed; its id is in the app's logs"
		o.Function = nil
	}
	return o
}

// callRoute authorizes and validates the request, then invokes the function. It returns
// no result if it has already responded, for a web app or a job. lambda is nil for other formats.
func (in *exchange) callRoute(to *trigger.Match, path string, lambda *lambdaOutput) (*plugins.Result, error) {
	web := lambda == nil && in.isWebApp(in.route.View, to.Trigger.GetQualifier())
	// A signature or a schema needs the whole body.
	needsBody := to.Trigger.GetRoute().GetWebhook() != nil || to.Trigger.GetSchema() != ""
	in.streamBody = web && !needsBody && !proxy.Buffered(in.r)
	caller, err := in.admitRoute(to.Trigger)
	if err != nil {
		return nil, err
	}
	if !web && damagesParameter(to, path) {
		return nil, rest.BadRequest("a parameter in the path is not UTF-8; encode it as UTF-8 before you escape it")
	}
	checkedType, err := in.checkBody(to)
	if err != nil {
		return nil, err
	}
	req, err := in.newCall(caller)
	if err != nil {
		return nil, err
	}
	req.Qualifier = to.Trigger.GetQualifier()
	q := in.forwarded(caller, path)
	if checkedType != "" {
		req.ContentType = checkedType
		q.SetContentType(checkedType)
	}
	if in.authorization != nil && lambda == nil {
		header, err := authorizerHeader(in.authorization)
		if err != nil {
			return nil, err
		}
		q.SetAuthorizer(header)
	}
	if !web && lambda == nil {
		req.Attributes = q.Attributes()
		for name, value := range to.Parameters { // the route's author has chosen these names
			req.Assert(asserted.Name(asserted.ParameterPrefix+strings.ToLower(name)), value)
		}
	}
	req.Assert(asserted.Trigger, to.Trigger.GetName())
	if web {
		return nil, in.proxy(q, req)
	}
	if lambda != nil {
		request := in.lambdaRequest(to, &q, path)
		if err := request.CheckBody(); err != nil {
			return nil, rest.Error(http.StatusUnsupportedMediaType, wire.CodeBadRequest, err.Error())
		}
		lambda.request = request
		if lambda.streaming {
			req.Assert(asserted.Streaming, "true")
		}
		if err := in.hold().Take(format.BodyMemory(request, lambda.v1)); err != nil {
			return nil, err
		}
		if len(in.body) > 0 {
			request.Header.Set("Content-Length", strconv.Itoa(len(in.body)))
		}
		req.ContentType = "application/json"
		in.route.Method = in.r.Method
		in.route.Path = path
		in.route.Status = lambda.status
		encode := format.HTTP
		if lambda.v1 {
			encode = format.REST
		}
		if req.Body, err = encode(request); err != nil {
			return nil, err
		}
	}
	return in.invokeRoute(to.Trigger, req)
}

// damagesParameter reports whether routing has replaced bytes of a parameter, so that the function could not tell two paths apart.
func damagesParameter(to *trigger.Match, path string) bool {
	for _, value := range to.Parameters {
		if strings.ContainsRune(value, utf8.RuneError) {
			text, _ := url.PathUnescape(path) // routing has checked the escapes
			return !utf8.ValidString(text)
		}
	}
	return false
}

// lambdaRequest describes the request for Lambda's formats. It has the body once that has been read.
func (in *exchange) lambdaRequest(to *trigger.Match, q *proxy.Request, path string) format.Request {
	key, parameters := eventRoute(to, to.Parameters)
	return format.Request{
		ID: in.id, Route: key, API: string(in.app), Method: in.r.Method, Path: path, Query: in.r.URL.RawQuery,
		Protocol: in.r.Proto, Host: in.r.Host, SourceIP: q.Client, Header: q.Header(), Parameters: parameters,
		Time: in.begin, Body: in.body, Authorization: in.authorization, Connection: in.connection,
		Gateway: route.Gateway(to.Trigger.GetRoute().GetGateway()), BinaryTypes: to.Trigger.GetRoute().GetBinaryTypes(),
		Spellings: func() map[string]string { return httpserver.HeaderSpellings(in.r) },
	}
}

// eventRoute returns the route that a Lambda event names, and what becomes of the trigger's parameters there.
func eventRoute(to *trigger.Match, parameters map[string]string) (string, map[string]string) {
	origin := to.Trigger.GetRoute().GetEventRoute()
	if origin == "" {
		return to.Route, parameters
	}
	seen, _ := route.AsSeenBy(origin, to.Route, parameters) // the trigger was validated
	return origin, seen
}

// checkBody applies the route's schema. It returns the content type under which the function
// reads what the schema has checked, or "" if there is no schema.
func (in *exchange) checkBody(to *trigger.Match) (string, error) {
	if to.Trigger.GetSchema() == "" {
		return "", nil
	}
	label := strings.Join(in.r.Header["Content-Type"], ", ")
	contentType, isJSON := schema.ContentType(label)
	if !isJSON {
		return "", rest.Error(http.StatusUnsupportedMediaType, wire.CodeBadRequest,
			fmt.Sprintf("this route accepts only JSON in UTF-8, not %.100q; send Content-Type: application/json", label))
	}
	if encoding := strings.Join(in.r.Header["Content-Encoding"], ", "); encoding != "" && !strings.EqualFold(encoding, "identity") {
		return "", rest.Error(http.StatusUnsupportedMediaType, wire.CodeBadRequest, "this route accepts only plain JSON; send it without a Content-Encoding")
	}
	err := in.s.routes.Check(in.r.Context(), to.Endpoint, in.body)
	if _, invalid := errors.AsType[*schema.Error](err); invalid {
		return "", rest.BadRequest("invalid request body: " + err.Error())
	}
	return contentType, err
}

// invokeRoute runs a route's call. For a job, and for a webhook to a durable function, it stores the
// call, responds with 202 and returns no result.
func (in *exchange) invokeRoute(t *clusterpb.Trigger, req *plugins.Call) (*plugins.Result, error) {
	if hook := t.GetRoute().GetWebhook(); hook != nil { // its sender would not wait for an execution's end
		req.Detach = true
		if id := webhook.DeliveryID(webhook.Scheme(hook.GetScheme()), in.r.Header, in.body); id != "" {
			req.Execution = dispatch.ExecutionName("webhook "+state.BacklogOf(t)+" "+id, nil)
		}
	}
	resp, err := in.invoke(req)
	if err == nil && req.Detach && resp.Execution != "" {
		in.execution = resp.Execution
		in.accepted(in.id)
		return nil, nil
	} else if !errors.Is(err, plugins.ErrJob) {
		return resp, err
	}
	// The caller may be anonymous, so it does not choose the ID.
	req.RequestID = plugins.NewCall("", "", "", "", nil).RequestID
	err = submission.One(in.r.Context(), in.s.Async, &dispatch.Submission{Call: *req}, wire.CallOptions{})
	if err == nil {
		in.accepted(req.RequestID)
	}
	return nil, err
}

// admitRoute applies the route's authentication and reads the body.
func (in *exchange) admitRoute(t *clusterpb.Trigger) (caller auth.Principal, err error) {
	if private(t) {
		caller, err = in.admitPrivate()
		if err == nil && in.sc == nil { // the check of a signature has read the body
			err = in.readBody()
		}
		return caller, err
	}
	if in.s.Drain.Started() {
		return caller, plugins.ErrDraining
	}
	if err := in.readPublic(); err != nil {
		return caller, err
	}
	if w := t.GetRoute().GetWebhook(); w != nil {
		return caller, in.verify(t, w)
	}
	return caller, nil
}

// admitPrivate admits a request to a private route. It needs a token, or the signature of an access
// key in its header, as AWS's clients make it for API Gateway or for a function URL.
func (in *exchange) admitPrivate() (auth.Principal, error) {
	service := sigv4.Service(in.r)
	forRoute := service == sigv4.ServiceAPIGateway || service == lambdaService
	if !forRoute || rest.Header(in.r, "Authorization") == "" {
		return in.admit()
	}
	caller, err := in.verifySignature(service, nil)
	if err != nil {
		return caller, err
	}
	return caller, in.allow(caller)
}

// readPublic reads a stranger's request. The client's address pays until the body has
// arrived, so unfinished bodies cannot use up the app's share. Even small requests are
// charged, or slow ones could occupy all connections.
func (in *exchange) readPublic() error {
	if in.r.ContentLength != 0 {
		if err := in.hold().Take(publicCost); err != nil {
			return err
		}
	}
	if err := in.readBody(); err != nil {
		return err
	}
	if err := in.hold().Assign(budget.Public, string(in.app)); err != nil {
		return err
	}
	return in.hold().Cover(publicCost)
}

// verify checks the signature of a webhook with the keys in the function's environment.
func (in *exchange) verify(t *clusterpb.Trigger, w *clusterpb.Webhook) error {
	if err := auth.CheckCurrent(in.s.Tokens); err != nil { // a key may have been replaced
		return err
	}
	version, err := in.route.View.Resolve(in.app, in.name, t.GetQualifier(), 0)
	if err != nil {
		return err
	}
	values, err := in.s.Secrets.Open(in.r.Context(), version, secrets.Needs{Variables: w.GetSecrets()})
	if err != nil {
		return err
	}
	cfg := webhook.Config{Scheme: webhook.Scheme(w.GetScheme()), Header: w.GetHeader()}
	for _, name := range w.GetSecrets() {
		if key := values.Env[name]; key != "" {
			cfg.Secrets = append(cfg.Secrets, key)
		}
	}
	if len(cfg.Secrets) == 0 {
		return rest.Error(http.StatusServiceUnavailable, wire.CodeUnavailable, "the webhook secret is not set in the function's environment")
	}
	verifier, err := webhook.New(cfg)
	if err != nil {
		return err
	}
	if err := verifier.Verify(in.r.Header, in.body, in.s.Clock.Now()); err != nil {
		return rest.Error(http.StatusUnauthorized, wire.CodeUnauthenticated, err.Error())
	}
	return nil
}
