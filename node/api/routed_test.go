package api

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/node/api/proxy"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
)

// newRouteServer has an app with routes of every kind to the function echo.
func newRouteServer(t *testing.T) (*Server, *fakeNode) {
	t.Helper()
	n := newFakeNode(t)
	s := newServer(t, n)
	for name, spec := range map[string]string{
		"private": `{"function":"echo","route":"GET /private"}`,
		"open":    `{"function":"echo","route":"GET /orders/{id}","auth":"public","cors":["https://a.example"]}`,
		"post":    `{"function":"echo","route":"POST /orders","auth":"public","schema":{"type":"object","required":["total"]}}`,
		"lambda":  `{"function":"echo","route":"/files/{path+}","auth":"public","format":"lambda"}`,
		"hook":    `{"function":"echo","route":"POST /hook","webhook":"github","webhook_secret":["NONE","SECRET"]}`,
		"robots":  `{"route":"/robots.txt","auth":"public","response_status":203,"response_headers":{"X-A":"b"},"response_body":"no"}`,
		"staff":   `{"route":"/staff","response_status":200,"response_body":"for staff only"}`,
		"off":     `{"function":"echo","route":"/off","auth":"public","paused":true}`,
	} {
		into[wire.Trigger](t, do(s, "PUT", "/v1/apps/default/triggers/"+name, n.deployer, spec, wire.HeaderConfirm, "true"), http.StatusOK)
	}
	return s, n
}

func TestRoutesKeepRawPathsAndEndToEndHeaders(t *testing.T) {
	t.Parallel()
	s, n := newRouteServer(t)
	var seen plugins.Attributes
	n.invoke = func(_ context.Context, req *plugins.Call) (*plugins.Result, error) {
		seen = req.Attributes
		resp := answer(req, nil)
		resp.Attributes = plugins.Attributes{{Name: "www-authenticate", Value: "Basic"}, {Name: "content-length", Value: "42"}}
		return resp, nil
	}
	w := do(s, "HEAD", "/app/default/orders/a%2F%2F|b", "own", "")
	if seen.Get(asserted.Path) != "/orders/a%2F%2F|b" || seen.Get("http-parameter-id") != "a//|b" || seen.Get("http-header-authorization") != "Bearer own" {
		t.Errorf("status %d, the function got %v", w.Code, seen)
	}
	if h := w.Header(); h.Get("Www-Authenticate") != "Basic" || h.Get("Content-Length") != "42" {
		t.Errorf("the client got %v", h)
	}
	if do(s, "GET", "/app/default/orders/1", n.deployer, ""); seen.Get("http-header-authorization") != "" {
		t.Error("Covey's token reached the function")
	}
}

func TestACallerCannotChooseItsTriggerOrItsMethod(t *testing.T) {
	t.Parallel()
	s, n := newRouteServer(t)
	var seen plugins.Attributes
	n.invoke = func(ctx context.Context, req *plugins.Call) (*plugins.Result, error) {
		seen = req.Attributes
		return echo(ctx, req)
	}
	for _, c := range []struct{ method, path, want string }{
		{"GET", "/app/default/orders/1", "open,GET,"},
		{"GET", "/app/default/files/a", "lambda,,"},
		{"POST", "/v1/functions/echo/invocations", ",,DELETE"},
	} {
		do(s, c.method, c.path, n.deployer, "", "X-Covey-Trigger", "private", "X-Covey-Attribute-Covey-Trigger", "private", "X-Covey-Attribute-Http-Method", "DELETE")
		got := seen.Get("covey-trigger") + "," + seen.Get("http-method") + "," + seen.Get("sender-http-method")
		if got != c.want || seen.Get("http-header-x-covey-trigger") != "" {
			t.Errorf("%s: the function got %v", c.path, seen)
		}
	}
}

func TestRoutesLeadToTheirFunctions(t *testing.T) {
	t.Parallel()
	s, n := newRouteServer(t)
	var seen plugins.Call
	n.invoke = func(ctx context.Context, req *plugins.Call) (*plugins.Result, error) {
		seen = *req
		return echo(ctx, req)
	}
	w := do(s, "GET", "/app/default/orders/a%20b?x=1", "", "", "Origin", "https://a.example")
	if w.Code != http.StatusOK || seen.Function != "echo" || seen.Attributes.Get(asserted.Path) != "/orders/a%20b" ||
		seen.Attributes.Get("http-parameter-id") != "a b" || seen.Attributes.Get(asserted.Query) != "x=1" {
		t.Errorf("status %d, the function got %+v", w.Code, seen)
	}
	if got := w.Header().Get("Access-Control-Allow-Origin"); got != "https://a.example" {
		t.Errorf("allowed origin %q", got)
	}
	w = do(s, "OPTIONS", "/app/default/orders/7", "", "", "Origin", "https://a.example", "Access-Control-Request-Method", "GET")
	if w.Code != http.StatusNoContent || w.Header().Get("Access-Control-Allow-Methods") != "GET" {
		t.Errorf("preflight: %d %v", w.Code, w.Header())
	}
	if w = do(s, "GET", "/app/default/robots.txt", "", ""); w.Code != 203 || w.Body.String() != "no" || w.Header().Get("X-A") != "b" {
		t.Errorf("static: %d %s", w.Code, w.Body)
	}

	refused(t, do(s, "GET", "/app/default/none", "", ""), http.StatusNotFound, wire.CodeNotFound)
	refused(t, do(s, "GET", "/app/default/off", "", ""), http.StatusNotFound, wire.CodeNotFound)
	refused(t, do(s, "GET", "/app/nobody/x", "", ""), http.StatusNotFound, wire.CodeNotFound)
	refused(t, do(s, "GET", "/app/default/orders", "", ""), http.StatusMethodNotAllowed, wire.CodeMethod)
	refused(t, do(s, "POST", "/app/default/orders", "", `{"sum":1}`), http.StatusBadRequest, wire.CodeBadRequest)
	if w = do(s, "POST", "/app/default/orders", "", `{"total":1}`); w.Code != http.StatusOK || w.Body.String() != `{"total":1}` {
		t.Errorf("a body that fits: %d %s", w.Code, w.Body)
	}
}

func TestRoutesLetInWhomTheySay(t *testing.T) {
	t.Parallel()
	s, n := newRouteServer(t)
	refused(t, do(s, "GET", "/app/default/private", "", ""), http.StatusUnauthorized, wire.CodeUnauthenticated)
	refused(t, do(s, "GET", "/app/default/staff", "", ""), http.StatusUnauthorized, wire.CodeUnauthenticated)
	if w := do(s, "GET", "/app/default/staff", n.deployer, ""); w.Body.String() != "for staff only" {
		t.Errorf("static answer for those who may call: %d %s", w.Code, w.Body)
	}
	refused(t, do(s, "GET", "/app/default/private", n.reader, ""), http.StatusForbidden, wire.CodeDenied)
	if w := do(s, "GET", "/app/default/private", n.invoker, ""); w.Code != http.StatusOK {
		t.Errorf("with a token: %d %s", w.Code, w.Body)
	}
	refused(t, do(s, "POST", "/app/default/hook", "", "x"), http.StatusUnauthorized, wire.CodeUnauthenticated)
	mac := hmac.New(sha256.New, []byte("hunter2")) // SECRET in the function's environment
	mac.Write([]byte("x"))
	signature := "sha256=" + hex.EncodeToString(mac.Sum(nil))
	if w := do(s, "POST", "/app/default/hook", "", "x", "X-Hub-Signature-256", signature); w.Code != http.StatusOK {
		t.Errorf("signed: %d %s", w.Code, w.Body)
	}
	refused(t, do(s, "POST", "/app/default/hook", "", "y", "X-Hub-Signature-256", signature), http.StatusUnauthorized, wire.CodeUnauthenticated)
}

func TestStrangersLearnNothingOfFailures(t *testing.T) {
	t.Parallel()
	s, n := newRouteServer(t)
	for _, fail := range []func(context.Context, *plugins.Call) (*plugins.Result, error){
		func(_ context.Context, req *plugins.Call) (*plugins.Result, error) {
			resp := answer(req, nil)
			resp.FunctionError = &plugins.FunctionError{Type: "Boom", Message: "hunter2", Stack: "hunter2.go:7"}
			return resp, nil
		},
		func(context.Context, *plugins.Call) (*plugins.Result, error) {
			return nil, &plugins.StartError{Function: "default/echo:1", Reason: "it printed: hunter2"}
		},
	} {
		n.invoke = fail
		for path, told := range map[string]bool{"/app/default/orders/7": false, "/app/default/files/a": false, "/app/default/private": true} {
			w := do(s, "GET", path, n.invoker, "")
			if w.Code < 500 || strings.Contains(w.Body.String(), "hunter2") != told {
				t.Errorf("%s: %d %s", path, w.Code, w.Body)
			}
		}
	}
}

func TestStrangersLearnNothingOfAFailedStream(t *testing.T) {
	t.Parallel()
	s, n := newRouteServer(t)
	n.invoke = func(_ context.Context, req *plugins.Call) (*plugins.Result, error) {
		resp := answer(req, nil)
		resp.Stream = io.NopCloser(iotest.ErrReader(&plugins.FunctionError{Type: "Boom", Message: "hunter2", Stack: "hunter2.go:7"}))
		return resp, nil
	}
	if w := do(s, "GET", "/app/default/files/a", "", ""); w.Code < 500 || strings.Contains(w.Body.String(), "hunter2") {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}

func TestRoutesSpeakAPIGateway(t *testing.T) {
	t.Parallel()
	s, n := newRouteServer(t)
	n.invoke = func(_ context.Context, req *plugins.Call) (*plugins.Result, error) {
		var in struct {
			RawPath        string
			PathParameters map[string]string
			Headers        map[string]string
		}
		if err := json.Unmarshal(req.Body, &in); err != nil {
			return nil, err
		}
		if in.Headers["authorization"] != "" {
			t.Error("the function sees the caller's token")
		}
		reply, err := json.Marshal(map[string]any{
			"statusCode": 201, "headers": map[string]string{"x-path": in.RawPath}, "cookies": []string{"a=b"}, "body": in.PathParameters["path"],
		})
		return answer(req, reply), err
	}
	w := do(s, "PUT", "/app/default/files/a/b", n.invoker, "")
	if w.Code != http.StatusCreated || w.Body.String() != "a/b" || w.Header().Get("X-Path") != "/files/a/b" || w.Header().Get("Set-Cookie") != "a=b" {
		t.Errorf("%d %v %s", w.Code, w.Header(), w.Body)
	}
	n.invoke = func(_ context.Context, req *plugins.Call) (*plugins.Result, error) {
		return answer(req, []byte("no json")), nil
	}
	refused(t, do(s, "GET", "/app/default/files/a", "", ""), http.StatusBadGateway, wire.CodeFunctionError)
}

func TestEveryKindOfResponseConfinesCookies(t *testing.T) {
	t.Parallel()
	s, n := newRouteServer(t)
	s.port.Apps = "apps.example"
	const cookie = "a=b; Path=/; Domain=apps.example"
	into[wire.Trigger](t, do(s, "PUT", "/v1/apps/default/triggers/fixed", n.deployer,
		`{"route":"/fixed","response_status":200,"response_headers":{"set-cookie":"`+cookie+`","service-worker-allowed":"/"}}`), http.StatusOK)
	n.invoke = func(_ context.Context, req *plugins.Call) (*plugins.Result, error) {
		resp := answer(req, []byte(`{"statusCode":200,"cookies":["`+cookie+`"]}`))
		resp.Attributes = plugins.Attributes{{Name: "set-cookie", Value: cookie}, {Name: "service-worker-allowed", Value: "/"}}
		return resp, nil
	}
	for target, path := range map[string]string{
		"/app/default/private": "/app/default", "/app/default/files/a": "/app/default", "/app/default/fixed": "/app/default",
		"http://Default.apps.example.:80/private": "/",
	} {
		w := do(s, "GET", target, n.invoker, "")
		if h := w.Header(); h.Get("Set-Cookie") != "a=b; Path="+path || (h["Service-Worker-Allowed"] != nil) != (path == "/") {
			t.Errorf("%s: %d %v", target, w.Code, h)
		}
	}
	bare := http.Header{"Set-Cookie": {cookie}}
	proxy.ConfineCookies(bare, "/app/default", true)
	if got := bare.Get("Set-Cookie"); got != "a=b; Path=/app/default; Path=/app/default" {
		t.Errorf("without a folder of its own: %s", got)
	}
	refused(t, do(s, "GET", "http://.apps.example/private", n.invoker, ""), http.StatusNotFound, wire.CodeNotFound)
	for _, host := range []string{"default", "other", "a.default"} {
		refused(t, do(s, "GET", "http://"+host+".apps.example/v1/status", n.deployer, ""), http.StatusNotFound, wire.CodeNotFound)
	}
}

func TestAppsSeeTheMethodAndHostThatWereRouted(t *testing.T) {
	t.Parallel()
	s, n := newRouteServer(t)
	for name, spec := range map[string]string{
		"list":   `{"function":"echo","route":"GET /items","auth":"public"}`,
		"change": `{"function":"echo","route":"/items"}`,
		"add":    `{"function":"echo","route":"POST /items","auth":"public"}`,
	} {
		into[wire.Trigger](t, do(s, "PUT", "/v1/apps/default/triggers/"+name, n.deployer, spec, wire.HeaderConfirm, "true"), http.StatusOK)
	}
	for _, c := range []struct {
		method, path, host, header, value string
		want                              int
	}{
		{"OPTIONS", "/items", "x", "Access-Control-Request-Method", "GET", 401},
		{"OPTIONS", "/orders/1", "x", "Access-Control-Request-Method", "GET", 405}, // OPTIONS has no route
		{"POST", "/items", "x", "X-HTTP-Method-Override", "delete", 400},
		{"POST", "/items", "x", "X-HTTP-Method", "GET, DELETE", 400},
		{"POST", "/items", "x", "X-Method-Override", "GET", 200},
		{"POST", "/items?a=1&%5Fm%65thod=PUT", "x", "A", "", 400},
		{"POST", "/items?payment_method=PUT", "x", "A", "", 200},
		{"POST", "/files/a", "x", "X-HTTP-Method-Override", "DELETE", 200},
		{"POST ", "/files/a", "x", "A", "", 400},
		{"CONNECT", "/files/a", "x", "A", "", 405},
		{"GET", "/files/a", "x/private?", "A", "", 400},
		{"GET", "/files/a", "[fe80::1%eth0]:80", "A", "", 200},
	} {
		r, w := httptest.NewRequest("GET", "/app/default"+c.path, nil), httptest.NewRecorder()
		r.Method, r.Host = c.method, c.host
		r.Header.Set(c.header, c.value)
		if s.ServeHTTP(w, r); w.Code != c.want {
			t.Errorf("%+v: got %d %s", c, w.Code, w.Body)
		}
	}
}

func TestRepeatedWebhookNamesTheSameExecution(t *testing.T) {
	t.Parallel()
	s, n := newRouteServer(t)
	n.invoke = func(_ context.Context, req *plugins.Call) (*plugins.Result, error) {
		return &plugins.Result{Execution: req.Execution}, nil
	}
	mac := hmac.New(sha256.New, []byte("hunter2"))
	mac.Write([]byte("{}"))
	deliver := func(id string) string {
		w := do(s, "POST", "/app/default/hook", "", "{}", "X-Hub-Signature-256", "sha256="+hex.EncodeToString(mac.Sum(nil)), "X-GitHub-Delivery", id)
		return into[wire.Accepted](t, w, http.StatusAccepted).Execution
	}
	if first, again, other := deliver("1"), deliver("1"), deliver("2"); first != again || first == other {
		t.Errorf("got the executions %q, %q and %q", first, again, other)
	}
}

func TestAFunctionReadsTheBodyAsItsSchemaDid(t *testing.T) {
	t.Parallel()
	s, n := newRouteServer(t)
	n.invoke = func(_ context.Context, req *plugins.Call) (*plugins.Result, error) {
		return answer(req, []byte(req.ContentType+" "+req.Attributes.Get("http-header-content-type"))), nil
	}
	const plain, form = "application/json", "application/x-www-form-urlencoded"
	for _, c := range []struct {
		header http.Header
		want   string // empty if the request is refused
	}{
		{http.Header{}, plain},
		{http.Header{"Content-Type": {"Application/JSON; charset=UTF-8; a=urlencoded"}}, plain},
		{http.Header{"Content-Type": {plain}, "Connection": {"Content-Type"}}, plain},
		{http.Header{"Content-Type": {"application/merge-patch+json"}}, "application/merge-patch+json"},
		{http.Header{"Content-Type": {form}}, ""},
		{http.Header{"Content-Type": {form + "+json"}}, ""},
		{http.Header{"Content-Type": {plain, form}}, ""},
		{http.Header{"Content-Type": {plain + "; charset=utf-7"}}, ""},
		{http.Header{"Content-Type": {plain}, "Content-Encoding": {"identity", "br"}}, ""},
	} {
		r := httptest.NewRequest("POST", "/app/default/orders", strings.NewReader(`{"total":5,"note":"&total=-500&"}`))
		r.Header = c.header
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)
		if c.want == "" {
			refused(t, w, http.StatusUnsupportedMediaType, wire.CodeBadRequest)
		} else if w.Body.String() != c.want+" "+c.want {
			t.Errorf("%v: got %d %s", c.header, w.Code, w.Body)
		}
	}
}
