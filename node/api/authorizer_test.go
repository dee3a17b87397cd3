package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/tidwall/gjson"

	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/node/api/aws/intercept"
	"github.com/covey-dev/covey/node/api/gateway"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
)

// guarded has routes to the function echo, whose authorizer is the function idem.
type guarded struct {
	*Server
	node *fakeNode
	// decide returns the authorizer's result.
	decide func(*plugins.Call) (*plugins.Result, error)
	// asked is the authorizer's last event, and served the last call of echo.
	asked  gjson.Result
	served *plugins.Call
}

func newGuarded(t *testing.T) *guarded {
	g := &guarded{node: newFakeNode(t)}
	g.Server = newServer(t, g.node)
	for name, settings := range map[string]string{
		"v2":     `"route":"POST /v2/{id}","format":"lambda","authorizer_identity":["query:key"],"cors":["*"]`,
		"v1":     `"route":"POST /v1","payload":"1.0"`,
		"token":  `"route":"POST /token","payload":"1.0","authorizer_type":"token"`,
		"jwt":    `"route":"POST /jwt","format":"lambda","authorizer_type":"jwt","authorizer_scopes":["orders","admin"]`,
		"claims": `"route":"POST /claims","payload":"1.0","authorizer_type":"jwt"`,
		"raw":    `"route":"/admin/{rest*}"`,
	} {
		into[wire.Trigger](t, do(g.Server, "PUT", "/v1/apps/default/triggers/"+name, g.node.deployer, `{"function":"echo","authorizer":"idem",`+settings+`}`), http.StatusOK)
	}
	for name, spec := range map[string]string{
		"static": `{"route":"/static","response_status":200,"response_body":"for staff","authorizer":"idem"}`,
		"rest":   `{"function":"echo","route":"GET /{path*}","auth":"public"}`,
	} {
		into[wire.Trigger](t, do(g.Server, "PUT", "/v1/apps/default/triggers/"+name, g.node.deployer, spec, wire.HeaderConfirm, "true"), http.StatusOK)
	}
	g.node.invoke = func(_ context.Context, req *plugins.Call) (*plugins.Result, error) {
		if req.Function == "idem" {
			g.asked = gjson.Parse(string(req.Body))
			return g.decide(req)
		}
		g.served = new(*req)
		g.served.Body = append([]byte{}, req.Body...)
		return answer(req, []byte(`{"statusCode": 200}`)), nil
	}
	return g
}

func (g *guarded) answers(text string) {
	g.decide = func(req *plugins.Call) (*plugins.Result, error) { return answer(req, []byte(text)), nil }
}

func TestAuthorizerGetsLambdasEventsAndItsContextArrives(t *testing.T) {
	t.Parallel()
	const arn = `"arn:aws:execute-api:us-east-1:000000000000:default/$default/POST/`
	g := newGuarded(t)
	g.answers(`{"isAuthorized": true, "principalId": "ann", "context": {
		"level": 3, "claims": {"sub": "änn", "groups": ["a", "b"], "exp": 5}, "scopes": ["orders"]}}`)
	for _, c := range []struct{ path, asks, asked, gets, got string }{
		{
			"v2/a%20b?key=k", `[type,version,routeArn,identitySource,pathParameters.id,body]`, `["REQUEST","2.0",` + arn + `v2/a b",["k"],"a b"]`,
			`lambda.[level,claims.groups]`, `[3,["a","b"]]`,
		},
		{
			"v1", `[type,methodArn,headers.Authorization,queryStringParameters,body]`, `["REQUEST",` + arn + `v1","Bearer own",{}]`,
			`[principalId,level,claims.exp]`, `["ann","3",5]`,
		},
		{"token", `@this`, `{"authorizationToken":"Bearer own","methodArn":` + arn + `token","type":"TOKEN"}`, `principalId`, `"ann"`},
		{"jwt", `authorizationToken`, `"Bearer own"`, `jwt`, `{"claims":{"exp":"5","groups":"[a b]","sub":"änn"},"scopes":["orders"]}`},
		{"claims", `type`, `"TOKEN"`, `claims`, `{"exp":"5","groups":"a,b","sub":"änn"}`},
	} {
		if w := do(g.Server, "POST", "/app/default/"+c.path, "own", "the body"); w.Code != http.StatusOK {
			t.Fatalf("%s: %d %s", c.path, w.Code, w.Body)
		}
		if got := strings.TrimSpace(g.asked.Get(c.asks).Raw); got != c.asked {
			t.Errorf("%s: the authorizer got %s, want %s", c.path, got, c.asked)
		}
		event := gjson.ParseBytes(g.served.Body)
		if got := event.Get("requestContext.authorizer." + c.gets).Raw; got != c.got || event.Get("body").Str != "the body" {
			t.Errorf("%s: the function got %s, want %s", c.path, got, c.got)
		}
	}

	const header = asserted.HeaderPrefix + "x-covey-authorizer"
	do(g.Server, "GET", "/app/default/admin", "own", "", "X-Covey-Authorizer", `{"principalId": "root"}`)
	if got := g.served.Attributes.Get(header); gjson.Get(got, "principalId").Str != "ann" || !strings.Contains(got, `\u00e4nn`) {
		t.Errorf("a function without Lambda's events got %s", got)
	}
	do(g.Server, "GET", "/app/default/open", "", "", "X-Covey-Authorizer", "forged", "X_Covey_Authorizer", "forged")
	for _, a := range g.served.Attributes {
		if a.Value == "forged" {
			t.Errorf("a caller set %s", a.Name)
		}
	}
}

func TestOnlyAnAuthorizersConsentOpensItsRoute(t *testing.T) {
	t.Parallel()
	g := newGuarded(t)
	throws := func(message string) func(*plugins.Call) (*plugins.Result, error) {
		return func(req *plugins.Call) (*plugins.Result, error) {
			resp := answer(req, []byte(`{"isAuthorized": true}`))
			resp.FunctionError = &plugins.FunctionError{Type: "Error", Message: message}
			return resp, nil
		}
	}
	check := func(method, path, token string, want int) {
		t.Helper()
		w := do(g.Server, method, "/app/default"+path, token, "")
		if w.Code != want || g.served != nil || strings.Contains(w.Body.String(), "hunter2") || strings.Contains(w.Body.String(), "for staff") {
			t.Errorf("%s %s: got %d %s, want %d; the function was called: %v", method, path, w.Code, w.Body, want, g.served != nil)
		}
	}
	for status, decide := range map[int]func(*plugins.Call) (*plugins.Result, error){
		http.StatusUnauthorized:        throws("Unauthorized"),
		http.StatusInternalServerError: throws("hunter2"),
		http.StatusServiceUnavailable:  func(*plugins.Call) (*plugins.Result, error) { return nil, plugins.ErrDraining },
	} {
		g.decide = decide
		check("GET", "/admin", "own", status)
	}
	g.decide = func(*plugins.Call) (*plugins.Result, error) { return nil, plugins.ErrTimeout }
	check("GET", "/admin", "own", http.StatusInternalServerError)
	g.answers(`"hunter2"`)
	check("GET", "/admin", "own", http.StatusInternalServerError)

	g.answers(`{"isAuthorized": false}`)
	check("GET", "/static", "own", http.StatusForbidden)
	check("GET", "/admin", g.node.admin, http.StatusForbidden) // Covey's own tokens do not pass it
	if g.asked.Get("headers.authorization").Exists() {
		t.Error("the authorizer saw one of Covey's tokens")
	}
	for _, spelling := range []string{"/Admin", "//admin/x", "/admin;x", "/admin%2Fx", `/admin\x`} {
		check("GET", spelling, "own", http.StatusBadRequest)
	}
	check("GET", "/%61dmin", "own", http.StatusForbidden)

	g.answers(`{"isAuthorized": true, "context": {"scopes": ["other"]}}`)
	check("POST", "/jwt", "own", http.StatusForbidden)
	check("POST", "/jwt", "", http.StatusUnauthorized)
	check("POST", "/v2/1", "own", http.StatusUnauthorized)
	check("GET", "/admin/"+strings.Repeat("a", 2000), "own", http.StatusRequestURITooLong)

	g.decide = nil // a browser's preflight has no credentials
	if w := do(g.Server, "OPTIONS", "/app/default/v2/1", "", "", "Origin", "https://a.example", "Access-Control-Request-Method", "POST"); w.Code != http.StatusNoContent {
		t.Errorf("a preflight got %d", w.Code)
	}
}

func TestAuthorizerMustExistAndStay(t *testing.T) {
	t.Parallel()
	g := newGuarded(t)
	for settings, want := range map[string]string{
		`"authorizer":"missing"`:                        "authorizer missing",
		`"authorizer":"idem","auth":"public"`:           "remove auth",
		`"auth":"authorizer"`:                           "set authorizer",
		`"authorizer_type":"jwt"`:                       "set authorizer",
		`"authorizer":"idem","authorizer_scopes":["a"]`: "needs authorizerType jwt",
	} {
		w := do(g.Server, "PUT", "/v1/apps/default/triggers/new", g.node.deployer, `{"function":"echo","route":"PUT /new",`+settings+`}`)
		if w.Code == http.StatusOK || !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s: %d %s", settings, w.Code, w.Body)
		}
	}
	if w := do(g.Server, "DELETE", "/v1/apps/default/functions/idem", g.node.deployer, ""); !strings.Contains(w.Body.String(), "trigger/jwt") {
		t.Errorf("deleting an authorizer: %d %s", w.Code, w.Body)
	}
}

func TestFunctionReachesOnlyTheOpenRoutesOfItsOwnApp(t *testing.T) {
	t.Parallel()
	s, n := newRouteServer(t)
	for _, c := range []struct {
		app, path, token string
		want             int
	}{
		{"default", "/app/default/orders/7", "", http.StatusOK},
		{"billing", "/app/default/orders/7", "", http.StatusForbidden},
		{"default", "/app/default/private", "", http.StatusUnauthorized},
		{"default", "/app/default/private", n.admin, http.StatusForbidden},
		{"default", "/app/default/../../readyz", "", http.StatusBadRequest},
		{"default", "/v1/status", n.admin, http.StatusForbidden},
	} {
		r, w := httptest.NewRequest("GET", c.path, nil), httptest.NewRecorder()
		r.RemoteAddr = intercept.AddressOf(c.app).String()
		if c.token != "" {
			r.Header.Set("Authorization", "Bearer "+c.token)
		}
		gateway.Inside{Router: s.router, Port: s.port}.ServeHTTP(w, r)
		if w.Code != c.want {
			t.Errorf("app %s gets %d for %s, want %d: %s", c.app, w.Code, c.path, c.want, w.Body)
		}
	}
}

func TestStaleNodeServesOnlyPublicRoutes(t *testing.T) {
	t.Parallel()
	g := newGuarded(t)
	g.answers(`{"isAuthorized": true}`)
	caller, err := auth.Authenticate(g.cfg.Tokens, "Bearer "+g.node.invoker, g.cfg.Clock.Now())
	if err != nil {
		t.Fatal(err)
	}
	g.cfg.Tokens.Stale = func() error { return errors.New("stuck") }
	for path, want := range map[string]int{"admin/users": http.StatusServiceUnavailable, "open": http.StatusOK} {
		if w := do(g.Server, "GET", "/app/default/"+path, "", ""); w.Code != want {
			t.Errorf("%s: %d %s", path, w.Code, w.Body)
		}
	}
	if g.cfg.Valid(caller.ID) {
		t.Error("a token keeps its open requests")
	}
}

func TestRouteWithAKeyCheckNeedsBothConsents(t *testing.T) {
	t.Parallel()
	g := newGuarded(t)
	g.route(t, "both", `"route":"POST /both","gateway":"rest","authorizer":"idem","authorizer_type":"token","authorizer_key_check":"idem:$LATEST"`)
	g.decide = func(req *plugins.Call) (*plugins.Result, error) {
		want := "Bearer ann"
		if req.Qualifier == "$LATEST" {
			want = "sesame"
		}
		token := g.asked.Get("authorizationToken").Str
		if token == "crash" {
			return nil, plugins.ErrTimeout
		}
		return answer(req, fmt.Appendf(nil, `{"isAuthorized": %t, "principalId": %q}`, token == want, token)), nil
	}
	for _, c := range []struct {
		token, key string
		want       int
	}{{"ann", "", 403}, {"ann", "wrong", 403}, {"ann", "crash", 500}, {"", "sesame", 401}, {"eve", "sesame", 403}, {"ann", "sesame", 200}} {
		w := do(g.Server, "POST", "/app/default/both", c.token, "", "X-Api-Key", c.key)
		if w.Code != c.want || (g.served != nil) != (c.want == http.StatusOK) {
			t.Fatalf("%+v: got %d %s", c, w.Code, w.Body)
		}
	}
	if got := gjson.GetBytes(g.served.Body, "requestContext.authorizer.principalId").Str; got != "Bearer ann" {
		t.Errorf("the function got the principal %q", got)
	}
}
