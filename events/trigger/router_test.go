package trigger_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/events/route"
	"github.com/covey-dev/covey/events/trigger"
)

func post(name, path string, change func(*clusterpb.Trigger)) *clusterpb.Trigger {
	t := &clusterpb.Trigger{
		App: "shop", Name: name, Function: "pack",
		From: &clusterpb.Trigger_Route{Route: &clusterpb.Route{Method: "POST", Path: path, Auth: "public"}},
	}
	if change != nil {
		change(t)
	}
	return t
}

func TestRoutesFollowTheDefinitions(t *testing.T) {
	t.Parallel()
	store := statetest.New(t)
	store.Node("n")
	store.Deploy("shop", "pack", nil)
	var router trigger.Router
	if _, err := router.Find(store.View(), trigger.Site{App: "shop"}, "POST", "/orders/7"); !errors.Is(err, route.ErrNotFound) {
		t.Errorf("no routes: %v", err)
	}

	store.Trigger(post("order", "/orders/{id}", nil))
	m, err := router.Find(store.View(), trigger.Site{App: "shop"}, "POST", "/orders/7")
	if err != nil {
		t.Fatal(err)
	}
	if m.Trigger.GetName() != "order" || m.Route != "POST /orders/{id}" || m.Parameters["id"] != "7" {
		t.Errorf("found %s, %s, %v", m.Trigger.GetName(), m.Route, m.Parameters)
	}
	if method := (*route.MethodError)(nil); !errors.As(lookup(&router, store, "shop", "GET"), &method) {
		t.Error("the wrong method did not return a MethodError")
	}
	if err := lookup(&router, store, "bank", "POST"); !errors.Is(err, route.ErrNotFound) {
		t.Errorf("another app: %v", err)
	}

	store.Trigger(post("order", "/orders/{id}", func(t *clusterpb.Trigger) { t.Paused = true }))
	if err := lookup(&router, store, "shop", "POST"); !errors.Is(err, route.ErrNotFound) {
		t.Errorf("a paused route: %v", err)
	}
}

func lookup(router *trigger.Router, store *statetest.Cluster, app state.AppName, method string) error {
	_, err := router.Find(store.View(), trigger.Site{App: app}, method, "/orders/7")
	return err
}

func TestEachRouteHasItsOwnCORS(t *testing.T) {
	t.Parallel()
	store := statetest.New(t)
	store.Node("n")
	store.Deploy("shop", "pack", nil)
	store.Trigger(post("shared", "/shared", func(t *clusterpb.Trigger) {
		t.GetRoute().Cors = &clusterpb.Cors{Origins: []string{"https://a.example"}}
	}))
	store.Trigger(post("own", "/own", nil))
	var router trigger.Router
	for path, allowed := range map[string]string{"/shared": "https://a.example", "/own": ""} {
		m, err := router.Find(store.View(), trigger.Site{App: "shop"}, "POST", path)
		if err != nil {
			t.Fatal(err)
		}
		response := http.Header{}
		m.AllowOrigin(http.Header{"Origin": {"https://a.example"}}, response)
		if got := response.Get("Access-Control-Allow-Origin"); got != allowed {
			t.Errorf("%s allows %q, want %q", path, got, allowed)
		}
	}
}

func TestBodiesMeetTheSchema(t *testing.T) {
	t.Parallel()
	store := statetest.New(t)
	store.Node("n")
	store.Deploy("shop", "pack", nil)
	store.Trigger(post("order", "/orders/{id}", func(t *clusterpb.Trigger) { t.Schema = `{"required":["total"]}` }))
	var router trigger.Router
	m, err := router.Find(store.View(), trigger.Site{App: "shop"}, "POST", "/orders/7")
	if err != nil {
		t.Fatal(err)
	}
	if err := router.Check(t.Context(), m.Endpoint, []byte(`{"total":1}`)); err != nil {
		t.Error(err)
	}
	if router.Check(t.Context(), m.Endpoint, []byte(`{}`)) == nil {
		t.Error("a body without a required field was accepted")
	}
}

// routed returns a trigger for a route, such as "GET /a" or "ANY /a".
func routed(name, key, auth string) *clusterpb.Trigger {
	method, path, _ := strings.Cut(key, " ")
	return post(name, path, func(t *clusterpb.Trigger) { t.GetRoute().Method, t.GetRoute().Auth = method, auth })
}

func TestOneRouteDoesNotOpenAnother(t *testing.T) {
	t.Parallel()
	store := statetest.New(t)
	store.Node("n")
	store.Deploy("shop", "pack", nil)
	api := routed("api", "POST /api/{path*}", "public")
	api.Schema = "{}"
	paused, replaced := routed("paused", "POST /api/paused", "private"), routed("before", "POST /api/moved", "private")
	for _, r := range []*clusterpb.Trigger{paused, replaced} {
		r.Paused, r.PausedByHand = true, true
	}
	undone := routed("undone", "POST /api/undone", "private")
	undone.Paused = true
	checked := routed("checked", "PUT /kv/{key}/value", "private")
	checked.Schema = "{}"
	files := routed("files", "GET /files/{path*}", "public")
	files.GetRoute().Files = &clusterpb.StaticFiles{Dir: "public"}
	for _, r := range []*clusterpb.Trigger{
		api, paused, replaced, undone, files, routed("moved", "POST /api/moved", "public"), routed("purge", "POST /api/purge", "private"),
		checked, routed("store", "PUT /kv/{path*}", "private"), routed("site", "DELETE /{path*}", "public"),
		routed("drop", "DELETE /api/all", "private"), routed("staff", "GET /files/staff/index.html", "private"),
	} {
		store.Trigger(r)
	}
	var router trigger.Router
	for request, want := range map[string]error{
		"POST /api/orders":              nil,
		"DELETE //x/api/all":            trigger.ErrPath,
		"PUT /kv/a%3Bb/value":           nil,
		"PUT /kv/a/VALUE":               trigger.ErrPath,
		"POST /api/PURGE":               trigger.ErrPath,
		"POST /api/purge/":              trigger.ErrPath,
		"POST /api/paused":              trigger.ErrNotFound,
		"POST /api/PAUSED":              trigger.ErrPath,
		"POST /api/moved":               nil,
		"POST /api/undone":              nil,
		"POST /api/one?_method=DELETE":  nil,
		"POST /api/ALL?_method=DELETE":  trigger.ErrOverride,
		"POST /api/all?+_method=DELETE": trigger.ErrOverride,
		"GET /files/":                   nil,
		"GET /files/staff/":             trigger.ErrPath,
		"GET /files/staff%2F":           trigger.ErrPath,
	} {
		method, target, _ := strings.Cut(request, " ")
		r := httptest.NewRequest(method, target, nil)
		if _, err := router.FindRequest(store.View(), trigger.Site{App: "shop"}, r, r.URL.EscapedPath()); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", request, err, want)
		}
	}
}

func TestAnnouncedMethodLeadsOnlyToAPreflightThatCoveyAnswers(t *testing.T) {
	t.Parallel()
	store := statetest.New(t)
	store.Node("n")
	store.Deploy("shop", "pack", nil)
	store.Trigger(post("own", "/own", nil))
	store.Trigger(post("shared", "/shared", func(t *clusterpb.Trigger) { t.GetRoute().Cors = &clusterpb.Cors{Origins: []string{"*"}} }))
	for request, found := range map[string]bool{"/own": false, "/own https://a.example": false, "/shared": false, "/shared https://a.example": true} {
		path, origin, _ := strings.Cut(request, " ")
		r := httptest.NewRequest("OPTIONS", path, nil)
		r.Header = http.Header{"Access-Control-Request-Method": {"POST"}, "Origin": {origin}}
		if _, err := new(trigger.Router).FindRequest(store.View(), trigger.Site{App: "shop"}, r, path); (err == nil) != found {
			t.Errorf("%s: %v", request, err)
		}
	}
}

func TestPrivateRouteBelowAPublicOneOfAWebAppGetsAWarning(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ runtime, public, private, domain, want string }{
		{"http", "ANY /{path*}", "POST /admin", "", "lies below"},
		{"http", "ANY $default", "ANY /admin/{path*}", "", "lies below"},
		{"http", "GET /users/{id}", "GET /users/all", "", "lies below"},
		{"http", "GET /docs/", "GET /docs", "", "lies below"},
		{"http", "GET /assets/{path*}", "ANY /{path*}", "", ""},
		{"http", "GET /{path*}", "POST /admin", "", ""},
		{"go", "ANY /{path*}", "POST /admin", "", ""},
	} {
		store := statetest.New(t)
		store.Node("n")
		cfg := &clusterpb.VersionConfig{Runtime: c.runtime}
		if c.runtime == "http" {
			cfg.Command = "server"
		}
		store.Deploy("shop", "pack", cfg)
		store.Trigger(routed("public", c.public, "public"))
		private := routed("private", c.private, "private")
		private.GetRoute().Domains = strings.Fields(c.domain)
		got := strings.Join(trigger.Warnings(store.View(), private), "")
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestAGuardedPathOfAWebAppMustBeGuardedOnEachHost(t *testing.T) {
	t.Parallel()
	store := statetest.New(t)
	store.Node("n")
	store.Deploy("shop", "pack", &clusterpb.VersionConfig{Runtime: "http", Command: "server"})
	store.Trigger(routed("public", "ANY /{path*}", "public"))
	onDomain := func(pattern string) *clusterpb.Trigger {
		private := routed("private", pattern, "private")
		private.GetRoute().Domains = []string{"shop.example"}
		return private
	}
	if err := trigger.CheckNew(store.View(), onDomain("POST /admin")); err == nil || !strings.Contains(err.Error(), "does not apply on /app/shop") {
		t.Errorf("a path that is open on the app's own address: %v", err)
	}
	if err := trigger.CheckNew(store.View(), onDomain("ANY /{path*}")); err != nil {
		t.Errorf("a whole host: %v", err)
	}
	store.Trigger(routed("own", "POST /admin", "private"))
	if err := trigger.CheckNew(store.View(), onDomain("POST /admin")); err != nil {
		t.Errorf("a path that another route guards there: %v", err)
	}
}
