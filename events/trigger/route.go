package trigger

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/authorizer"
	"github.com/covey-dev/covey/events/route"
	"github.com/covey-dev/covey/events/webhook"
	"github.com/covey-dev/covey/internal/setting"
)

// routeKind has no queue: the API finds the trigger with a Router and calls the function
// while the client waits.
func routeKind() Kind {
	return Kind{
		Name:      "route",
		Summary:   "serve HTTP requests with a function",
		Example:   "GET /orders/{id}",
		trigger:   routeSettings,
		normalize: normalizeRoute,
		validate:  validateRoute,
	}
}

func routeSettings(t *clusterpb.Trigger) setting.List {
	r := cmp.Or(t.GetRoute(), new(clusterpb.Route))
	t.From = &clusterpb.Trigger_Route{Route: r}
	r.Webhook = cmp.Or(r.Webhook, new(clusterpb.Webhook))
	r.Authorizer = cmp.Or(r.Authorizer, new(clusterpb.Authorizer))
	r.Cors = cmp.Or(r.Cors, new(clusterpb.Cors))
	r.Response = cmp.Or(r.Response, new(clusterpb.StaticResponse))
	r.Files = cmp.Or(r.Files, new(clusterpb.StaticFiles))
	return setting.List{
		{Name: "route", Value: methodAndPath(r), Help: "requests to serve: [METHOD ]PATH, or $default for all that match no other route"},
		{Name: "domains", Value: &r.Domains, Validate: state.CheckDomainName, Help: "host names to serve routes on, instead of under /app/APP"},
		{Name: "auth", Value: &r.Auth, Default: "private", Choices: []string{"private", "public", "webhook", "authorizer"}, Help: "how requests are authorized: private needs a token, public nothing, webhook a signature, and authorizer asks a function"},
		{Name: "authorizer", Value: &r.Authorizer.Function, Validate: checkFunctionRef, Help: "function that allows or denies each request, as NAME or NAME:ALIAS"},
		{
			Name: "authorizerType", Value: &r.Authorizer.Type, Choices: []string{authorizer.TypeRequest, authorizer.TypeToken, authorizer.TypeJWT},
			Help: "what the authorizer gets: the whole request (the default), only a token, or a JWT whose claims it returns",
		},
		{
			Name: "authorizerIdentity", Value: &r.Authorizer.Identity, Validate: authorizer.CheckIdentity,
			Help: "where a request must carry credentials, or else it gets 401; each is header:NAME or query:NAME, and the default for a token is header:Authorization",
		},
		{Name: "authorizerPayload", Value: &r.Authorizer.Payload, Choices: []string{"1.0", "2.0"}, Help: "version of the event format that the authorizer gets; by default the same as the payload setting"},
		{Name: "authorizerScopes", Value: &r.Authorizer.Scopes, Help: "accepted scopes; a JWT must have at least one of them"},
		{Name: "authorizerStage", Value: &r.Authorizer.Stage, Validate: authorizer.CheckStage, Help: "stage that the authorizer sees, as it did on AWS (default $default)"},
		{Name: "authorizerPrefix", Value: &r.Authorizer.Prefix, Help: "first segments of the route's path, to hide from an authorizer that was written without them"},
		{Name: "authorizerKeyCheck", Value: &r.Authorizer.KeyCheck, Validate: checkFunctionRef, Help: "function that must accept the API key in the header x-api-key, as a token, before the authorizer is asked"},
		{Name: "webhook", Value: &r.Webhook.Scheme, Choices: []string{"github", "stripe", "slack", "hmac"}, Help: "signature scheme of the webhook"},
		{Name: "webhookSecret", Value: &r.Webhook.Secrets, Help: "environment variables of the function that hold the signing keys"},
		{Name: "webhookHeader", Value: &r.Webhook.Header, Help: "header that carries an hmac signature"},
		{Name: "websocket", Value: &r.Websocket, Help: "accept WebSockets, and call the function when one opens, sends a message or closes; a web app serves its own without this"},
		{Name: "cors", Value: &r.Cors.Origins, Help: "origins that may send cross-origin requests, or * for all"},
		{Name: "corsMethods", Value: &r.Cors.Methods, Help: "methods allowed in cross-origin requests"},
		{Name: "corsHeaders", Value: &r.Cors.Headers, Help: "headers allowed in cross-origin requests"},
		{Name: "corsExpose", Value: &r.Cors.Expose, Help: "response headers that other origins may read"},
		{Name: "corsCredentials", Value: &r.Cors.Credentials, Help: "allow credentials in cross-origin requests"},
		{Name: "corsMaxAge", Value: duration(&r.Cors.MaxAgeMs), Min: setting.Second, Max: 365 * setting.Day, Help: "how long browsers may cache a preflight response"},
		{Name: "staticDir", Value: &r.Files.Dir, Validate: checkSubpath, Help: "folder of the function's package to serve files from, instead of calling it"},
		{Name: "staticBucket", Value: &r.Files.Bucket, Validate: checkBucketPath, Help: "bucket to serve files from, as NAME or NAME/PREFIX"},
		{Name: "staticIndex", Value: &r.Files.Index, Validate: checkFileName, Help: "file to serve for a folder (default index.html)"},
		{Name: "staticFallback", Value: &r.Files.Fallback, Validate: checkFileName, Help: "file to serve instead of a 404, for single-page apps"},
		{Name: "staticMaxAge", Value: duration(&r.Files.MaxAgeMs), Min: setting.Second, Max: 365 * setting.Day, Help: "how long clients may cache a file without revalidating it"},
		// A trigger in covey.yaml always has a function, so it cannot have a static response.
		{Name: "responseStatus", Value: &r.Response.Status, Min: 200, Max: 599, NoFile: true, Help: "status of a static response, sent instead of calling a function"},
		{Name: "responseHeaders", Value: &r.Response.Headers, Max: maxBody, NoFile: true, Help: "headers of the static response"},
		{Name: "responseBody", Value: &r.Response.Body, Max: maxBody, NoFile: true, Help: "body of the static response"},
		formatSetting(t),
		{Name: "payload", Value: &r.Payload, Choices: []string{"1.0", "2.0"}, Help: "version of the lambda format; by default 1.0 with gateway rest, and otherwise 2.0"},
		{
			Name: "gateway", Value: &r.Gateway, Choices: []string{string(route.RESTAPI), string(route.HTTPAPI), string(route.FunctionURL)},
			Help: "treat paths, cookies and bodies as this AWS front end does: a REST API, an HTTP API or a function URL",
		},
		{Name: "binaryTypes", Value: &r.BinaryTypes, Validate: checkMediaType, Help: "media types, such as image/* or */*, whose bodies travel in Base64 with gateway rest"},
		{Name: "eventRoute", Value: &r.EventRoute, Help: "route to report in Lambda events instead of this one, with its path parameters, as METHOD PATH or $default"},
		{Name: "streaming", Value: &r.Streaming, Help: "forward a Lambda function's output as it arrives, instead of reading it as a JSON response"},
	}
}

func methodAndPath(r *clusterpb.Route) setting.Text {
	return setting.Text{
		Get: func() string { return strings.TrimSpace(r.GetMethod() + " " + r.GetPath()) },
		Set: func(text string) error {
			r.Method = ""
			r.Path = text
			if method, path, ok := strings.Cut(text, " "); ok {
				r.Method = strings.ToUpper(method)
				r.Path = strings.TrimSpace(path)
			}
			return nil
		},
	}
}

// normalizeRoute removes the messages that stayed empty, because the presence of each one
// enables a feature.
func normalizeRoute(t *clusterpb.Trigger) {
	r := t.GetRoute()
	if proto.Size(r.Webhook) == 0 {
		r.Webhook = nil
	} else {
		r.Auth = cmp.Or(r.Auth, "webhook")
	}
	if a := r.Authorizer; proto.Size(a) == 0 {
		r.Authorizer = nil
	} else {
		r.Auth = cmp.Or(r.Auth, "authorizer")
		a.Type = cmp.Or(a.Type, authorizer.TypeRequest)
		if a.GetType() != authorizer.TypeRequest && len(a.GetIdentity()) == 0 {
			a.Identity = []string{authorizer.DefaultIdentity}
		}
	}
	if proto.Size(r.Files) == 0 {
		r.Files = nil
	}
	if proto.Size(r.Cors) == 0 {
		r.Cors = nil
	}
	if proto.Size(r.Response) == 0 {
		r.Response = nil
	} else {
		r.Response.Status = cmp.Or(r.Response.Status, http.StatusOK)
	}
}

func validateRoute(t *clusterpb.Trigger) error {
	r := t.GetRoute()
	_, pathErr := route.New([]route.Route{routeOf(t)}, corsOf(r))
	var err error
	switch w := r.GetWebhook(); {
	case (r.GetAuth() == "webhook") != (w != nil):
		err = errors.New(`the webhook settings and auth "webhook" must be used together`)
	case w != nil && r.GetResponse() != nil:
		err = errors.New("a webhook cannot have a static response")
	case w != nil:
		// The names stand in for the secrets, which may arrive with a later version.
		_, err = webhook.New(webhook.Config{Scheme: webhook.Scheme(w.GetScheme()), Header: w.GetHeader(), Secrets: w.GetSecrets()})
	}
	return errors.Join(pathErr, err, validateAuthorizer(r), validateFiles(r), validateWebSocket(t), validateGateway(t), validateEventRoute(t))
}

func validateEventRoute(t *clusterpb.Trigger) error {
	origin := t.GetRoute().GetEventRoute()
	if origin == "" {
		return nil
	}
	own := routeOf(t)
	if _, ok := route.AsSeenBy(origin, own.String(), nil); !ok {
		return fmt.Errorf("eventRoute %.200q must match all requests of %s; write it as METHOD PATH, or as $default", origin, &own)
	}
	return nil
}

func validateGateway(t *clusterpb.Trigger) error {
	r := t.GetRoute()
	gateway := route.Gateway(r.GetGateway())
	switch {
	case len(r.GetBinaryTypes()) > 0 && gateway != route.RESTAPI:
		return errors.New("binaryTypes needs gateway rest; the others choose by the body's type")
	case gateway == "" && !r.GetStreaming():
	case r.GetWebsocket(), r.GetFiles() != nil, r.GetResponse() != nil:
		return errors.New("a WebSocket, static files and a static response have neither gateway nor streaming; remove those")
	case t.GetFormat() != "auto" && t.GetFormat() != "lambda":
		return fmt.Errorf("gateway and streaming need the format lambda, not %s; remove format", t.GetFormat())
	case gateway == route.RESTAPI && r.GetPayload() == "2.0", gateway == route.FunctionURL && r.GetPayload() == "1.0":
		return fmt.Errorf("gateway %s has no payload %s; remove payload", gateway, r.GetPayload())
	}
	return nil
}

func checkMediaType(text string) error {
	family, subtype, _ := strings.Cut(text, "/")
	if family == "" || subtype == "" || len(text) > 255 {
		return fmt.Errorf("%.100q must be a media type, such as image/png, image/* or */*", text)
	}
	return nil
}

func validateAuthorizer(r *clusterpb.Route) error {
	switch a := r.GetAuthorizer(); {
	case a == nil && r.GetAuth() != "authorizer":
	case a.GetFunction() == "":
		return errors.New("set authorizer to the function that allows or denies requests")
	case r.GetAuth() != "authorizer":
		return fmt.Errorf("a route with an authorizer cannot have auth %q; remove auth", r.GetAuth())
	case a.GetType() != authorizer.TypeRequest && len(a.GetIdentity()) > 1:
		return fmt.Errorf("an authorizer of type %s has one identity source", a.GetType())
	case a.GetType() != authorizer.TypeJWT && len(a.GetScopes()) > 0:
		return errors.New("authorizerScopes needs authorizerType jwt")
	case a.GetPrefix() != "" && !beginsWith(r.GetPath(), a.GetPrefix()):
		return fmt.Errorf("authorizerPrefix %q must be the first segments of the route's path, such as /api, without parameters or characters that need escaping", a.GetPrefix())
	}
	return nil
}

// beginsWith reports whether a route's path begins with literal segments that have only one normal spelling.
func beginsWith(path, prefix string) bool {
	literal := strings.ReplaceAll(prefix, "/", "")
	return url.QueryEscape(literal) == literal && !strings.HasSuffix(prefix, "/") && strings.HasPrefix(path+"/", prefix+"/")
}

func validateWebSocket(t *clusterpb.Trigger) error {
	switch r := t.GetRoute(); {
	case !r.GetWebsocket():
	case r.GetMethod() != http.MethodGet:
		return errors.New("a WebSocket opens with GET; write its route as GET /PATH")
	case r.GetWebhook() != nil, r.GetResponse() != nil, r.GetFiles() != nil, t.GetSchema() != "":
		return errors.New("a WebSocket route cannot be a webhook, or have static files, a static response or a schema")
	case r.GetPayload() != "", t.GetFormat() != "auto" && t.GetFormat() != "lambda":
		return errors.New("the events of a WebSocket have one format; remove format and payload")
	}
	return nil
}

func checkFunctionRef(text string) error {
	name, _, _ := strings.Cut(text, ":")
	return state.CheckFunctionName(state.FunctionName(name))
}

// CheckAuthorizer returns an error if a trigger has an authorizer that could never allow a request.
func CheckAuthorizer(view *state.View, t *clusterpb.Trigger) error {
	a := t.GetRoute().GetAuthorizer()
	return errors.Join(checkAuthorizerFunction(view, t, a.GetFunction()), checkAuthorizerFunction(view, t, a.GetKeyCheck()))
}

func checkAuthorizerFunction(view *state.View, t *clusterpb.Trigger, function string) error {
	if function == "" {
		return nil
	}
	name, qualifier, _ := strings.Cut(function, ":")
	v, err := view.Resolve(state.AppName(t.GetApp()), state.FunctionName(name), qualifier, 0)
	switch {
	case errors.Is(err, state.ErrNoFunction):
		return fmt.Errorf("authorizer %s: %w; if the app has a covey.yaml, list it there under functions", function, err)
	case err != nil:
		return fmt.Errorf("authorizer %s: %w", function, err)
	case v.IsJob() || v.Config.GetDurable():
		return fmt.Errorf("authorizer %s must answer at once, so it cannot be a job or durable", function)
	}
	return nil
}

func validateFiles(r *clusterpb.Route) error {
	switch f := r.GetFiles(); {
	case f == nil:
	case (f.GetDir() == "") == (f.GetBucket() == ""):
		return errors.New("static files need either a folder (staticDir) or a bucket (staticBucket)")
	case r.GetWebhook() != nil || r.GetResponse() != nil:
		return errors.New("a route with static files cannot be a webhook or have a static response")
	}
	return nil
}

// checkSubpath refuses the package's root too, which holds its source and covey.yaml.
func checkSubpath(name string) error {
	if checkFileName(path.Clean(name)) != nil || strings.Contains("/"+name+"/", "/../") {
		return fmt.Errorf("%q must be a subfolder, such as public", name)
	}
	return nil
}

func checkFileName(name string) error {
	if name == "." || !fs.ValidPath(name) {
		return fmt.Errorf("%q must be a relative path, such as index.html", name)
	}
	return nil
}

func checkBucketPath(text string) error {
	name, _, _ := strings.Cut(text, "/")
	if err := state.CheckSourceName(name); err != nil {
		return err
	}
	return checkSubpath(text)
}

// hostsOf returns the domains that a route matches, where "" stands for /app/APP.
func hostsOf(t *clusterpb.Trigger) []string {
	if domains := t.GetRoute().GetDomains(); len(domains) > 0 {
		return domains
	}
	return []string{""}
}

// checkRoute reports whether another route matches the same requests as t.
func checkRoute(view *state.View, t *clusterpb.Trigger) error {
	for _, host := range hostsOf(t) {
		routes := []route.Route{routeOf(t)}
		for other := range view.Routes(state.AppName(t.GetApp())) {
			bothActive := !other.GetPaused() && !t.GetPaused()
			if other.GetName() != t.GetName() && bothActive && slices.Contains(hostsOf(other), host) {
				routes = append(routes, routeOf(other))
			}
		}
		if _, err := route.New(routes, nil); err != nil {
			return fmt.Errorf("%w on %s; see `covey trigger list`", err, cmp.Or(host, "/app/"+t.GetApp()))
		}
	}
	return nil
}

// NeedsCredentials reports whether t is a route that checks a token or a signature, or asks an authorizer.
func NeedsCredentials(t *clusterpb.Trigger) bool {
	r := t.GetRoute()
	return r != nil && (r.GetAuth() != "public" || r.GetWebhook() != nil)
}

// routeOf converts a trigger to a route whose target is the trigger's name.
func routeOf(t *clusterpb.Trigger) route.Route {
	r := t.GetRoute()
	out := route.Route{Method: r.GetMethod(), Path: r.GetPath(), Target: t.GetName(), Gateway: route.Gateway(r.GetGateway())}
	out.Files = r.GetFiles() != nil
	if a := r.GetResponse(); a != nil {
		out.Static = &route.Static{Status: int(a.GetStatus()), Header: http.Header{}, Body: []byte(a.GetBody())}
		for name, value := range a.GetHeaders() {
			out.Static.Header.Set(name, value)
		}
	}
	return out
}

// corsOf returns a route's CORS configuration, or nil.
func corsOf(r *clusterpb.Route) *route.CORS {
	c := r.GetCors()
	if c == nil {
		return nil
	}
	return &route.CORS{
		Origins: c.GetOrigins(), Methods: c.GetMethods(), Headers: c.GetHeaders(), Expose: c.GetExpose(),
		Credentials: c.GetCredentials(), MaxAge: millis(c.GetMaxAgeMs()),
	}
}
