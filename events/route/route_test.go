package route_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/google/go-cmp/cmp"

	"github.com/covey-dev/covey/events/route"
)

func table(t testing.TB, cors *route.CORS, routes ...string) *route.Table {
	t.Helper()
	var all []route.Route
	for _, r := range routes {
		method, p, ok := strings.Cut(r, " ")
		if !ok {
			method, p = "", r
		}
		all = append(all, route.Route{Method: method, Path: p, Target: r})
	}
	found, err := route.New(all, cors)
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func ExampleTable_Match() {
	t, err := route.New([]route.Route{
		{Method: "GET", Path: "/orders/{id}", Target: "show-order"},
		{Path: "/{path+}", Target: "site"},
	}, nil)
	if err != nil {
		fmt.Println(err)
		return
	}
	m, err := t.Match("GET", "/orders/a%20b")
	fmt.Println(m.Route, m.Route.Target, m.Parameter("id"), err)
	m, err = t.Match("POST", "/orders/7")
	fmt.Println(m.Route, m.Route.Target, m.Parameter("path"), err)
	// Output:
	// GET /orders/{id} show-order a b <nil>
	// ANY /{path+} site orders/7 <nil>
}

func TestMostSpecificRouteWins(t *testing.T) {
	t.Parallel()
	tab := table(t, nil, "GET /", "GET /orders", "POST /orders", "GET /orders/", "GET /orders/{id}", "/orders/{id}", "GET /orders/new",
		"GET /orders/{id}/items/{item}", "GET /orders/new/items/all", "DELETE /orders/{any}/items/{other}", "GET /files/{path+}", "PUT /files/{name}", "GET /käse")
	for _, c := range []struct {
		request, route string
		parameters     map[string]string
	}{
		{"GET /", "GET /", nil},
		{"GET /orders", "GET /orders", nil},
		{"HEAD /orders", "GET /orders", nil},
		{"GET /orders/", "GET /orders/", nil},
		{"GET /orders/new", "GET /orders/new", nil},
		{"POST /orders/new", "/orders/{id}", map[string]string{"id": "new"}},
		{"GET /orders/7", "GET /orders/{id}", map[string]string{"id": "7"}},
		{"HEAD /orders/7", "GET /orders/{id}", map[string]string{"id": "7"}},
		{"PATCH /orders/%C3%A4%25", "/orders/{id}", map[string]string{"id": "ä%"}},
		{"GET /orders/new/items/all", "GET /orders/new/items/all", nil},
		{"GET /orders/new/items/3", "GET /orders/{id}/items/{item}", map[string]string{"id": "new", "item": "3"}},
		{"DELETE /orders/7/items/3", "DELETE /orders/{any}/items/{other}", map[string]string{"any": "7", "other": "3"}},
		{"GET /files/a/b%20c.png", "GET /files/{path+}", map[string]string{"path": "a/b c.png"}},
		{"GET /files/a", "GET /files/{path+}", map[string]string{"path": "a"}},
		{"PUT /files/a", "PUT /files/{name}", map[string]string{"name": "a"}},
		{"GET /k%C3%A4se", "GET /käse", nil},
	} {
		method, p, _ := strings.Cut(c.request, " ")
		m, err := tab.Match(method, p)
		if err != nil {
			t.Errorf("%s: %v", c.request, err)
			continue
		}
		if diff := cmp.Diff(c.parameters, m.Parameters()); diff != "" || m.Route.Target != c.route {
			t.Errorf("%s went to %s\n%s", c.request, m.Route.Target, diff)
		}
	}
}

func TestStarParameterMatchesItsParentPath(t *testing.T) {
	t.Parallel()
	tab := table(t, nil, "/site/{path*}", "GET /site/{page}", "/users/{id}/{path*}", "POST /{path*}")
	for _, c := range []struct {
		request, route string
		parameters     map[string]string
	}{
		{"GET /site", "/site/{path*}", nil},
		{"GET /site/", "/site/{path*}", nil},
		{"GET /site/a", "GET /site/{page}", map[string]string{"page": "a"}},
		{"GET /site/a/b", "/site/{path*}", map[string]string{"path": "a/b"}},
		{"GET /users/7", "/users/{id}/{path*}", map[string]string{"id": "7"}},
		{"PUT /users/7/a", "/users/{id}/{path*}", map[string]string{"id": "7", "path": "a"}},
		{"POST /", "POST /{path*}", nil},
		{"POST /else", "POST /{path*}", map[string]string{"path": "else"}},
	} {
		method, p, _ := strings.Cut(c.request, " ")
		m, err := tab.Match(method, p)
		if err != nil {
			t.Errorf("%s: %v", c.request, err)
			continue
		}
		if diff := cmp.Diff(c.parameters, m.Parameters()); diff != "" || m.Route.Target != c.route {
			t.Errorf("%s went to %s\n%s", c.request, m.Route.Target, diff)
		}
	}
}

func TestPathsWithoutARouteSayWhy(t *testing.T) {
	t.Parallel()
	tab := table(t, nil, "GET /orders/{id}", "DELETE /orders/{id}", "POST /orders/new", "GET /files/{path+}")
	for _, p := range []string{"/", "/orders", "/orders/", "/orders/1/", "/files", "/files/"} {
		if _, err := tab.Match("GET", p); !errors.Is(err, route.ErrNotFound) {
			t.Errorf("%s: got %v, want ErrNotFound", p, err)
		}
	}
	_, err := tab.Match("PUT", "/orders/new")
	var method *route.MethodError
	if !errors.As(err, &method) {
		t.Fatalf("got %v, want a *MethodError", err)
	}
	if diff := cmp.Diff([]string{"DELETE", "GET", "HEAD", "POST"}, method.Allow); diff != "" {
		t.Error(diff)
	}
	m, err := table(t, nil, "GET /a", "$default").Match("PUT", "/a")
	if err != nil || m.Route.String() != route.Default {
		t.Errorf("got %v, %v, want $default", m.Route, err)
	}
}

func TestPathTricksAreRefused(t *testing.T) {
	t.Parallel()
	tab := table(t, nil, "GET /{path+}", "$default")
	for _, p := range []string{
		"", "a", "*", "/a/../b", "/a/%2e%2E/b", "/.%2e", "/./a", "/a/..", "/..;x/a", "/a%2f..%2fb", "/..%5Cb", `/a\..`, "/a%00", "/a\x00b", "/.%0a.", "/a b",
		"/%", "/%zz",
	} {
		if m, err := tab.Match("GET", p); !errors.Is(err, route.ErrPath) {
			t.Errorf("%q: got %v, %v, want ErrPath", p, m.Route, err)
		}
	}
	for _, p := range []string{"/a.b", "/...", "/.well-known/x", "/a%252fb", "/a;b", "/ä", "/a/", "/a//b", "//a", "/a%2fb", "/a%5Cb", "/%0a", "/%ff"} {
		if _, err := tab.Match("GET", p); err != nil {
			t.Errorf("%q: %v", p, err)
		}
	}
}

func TestOtherSpellingsDoNotBypassAGuardedRoute(t *testing.T) {
	t.Parallel()
	tab, err := route.New([]route.Route{
		{Path: "/{path*}"},
		{Path: "/admin/{path*}", Guard: "token"},
		{Path: "/admin/login"},
		{Path: "/payHook", Guard: "token"},
		{Path: "/docs", Guard: "token"},
		{Path: "/docs/"},
		{Path: "/api/{path*}", Guard: "schema"},
		{Path: "/api/purge", Guard: "token"},
	}, nil)
	if err != nil {
		t.Fatal(err)
	}
	for p, want := range map[string]error{
		"//admin": route.ErrPath, "/admin%2Fa": route.ErrPath, "/%2fadmin/": route.ErrPath, `/admin\a`: route.ErrPath, "/admin%0A": route.ErrPath,
		"/admin//a%2Fb": nil, "/a%2Fadmin": nil, "/admin/login": nil, "/admin/LOGIN/": nil, "/docs/": nil, "/A;b/%25/": nil, "/": nil,
		"/ADMIN/a": route.ErrPath, "/admin;a/b": route.ErrPath, "/;/admin": route.ErrPath, "/admin#": route.ErrPath,
		"/payHook/": route.ErrPath, "/payhook": route.ErrPath, "/DOCS": route.ErrPath,
		"/admin/%6Cogin": route.ErrPath, "/ADMIN/login/": route.ErrPath, "/adm%C4%B1n": route.ErrPath,
		"/api/PURGE": route.ErrPath, "/api/purge/": route.ErrPath, "/api/Other/": nil, "/get/https:%2F%2Fa.example%2Fb%3Bc=1//d%20e": nil,
	} {
		if _, err := tab.Match("GET", p); !errors.Is(err, want) {
			t.Errorf("%q: got %v, want %v", p, err, want)
		}
	}
}

func TestAGuardCoversFormatSuffixes(t *testing.T) {
	t.Parallel()
	routes := []route.Route{
		{Path: "/customers/{rest*}", Guard: "token"},
		{Path: "/customers.css"},
		{Path: "/report.csv", Guard: "token"},
		{Path: "/users/{id}"},
		{Path: "/users/me", Guard: "token"},
		{Path: "/teams/{id}/keys", Guard: "token"},
		{Method: "POST", Path: "/orders", Guard: "token"},
		{Path: "/site/{path*}", Files: true},
		{Path: "/site/admin", Guard: "token"},
		{Path: "/site/plans", Guard: "token", Files: true},
		{Path: "/inner/{path*}", Guard: "token"},
		{Path: "/inner/logo.png"},
		{Path: "/inner/files/{name}"},
		{Path: "/inner/keys", Guard: "token"},
	}
	for _, rest := range []string{"/{path*}", "/{path+}", route.Default} {
		tab, err := route.New(append(routes, route.Route{Path: rest}), nil)
		if err != nil {
			t.Fatal(err)
		}
		for want, paths := range map[error]string{
			route.ErrPath: `/customers.json /customers.any /Customers.JSON /customers.json/ /customers.en.json /customers%2Ejson /customers. /customers.json;v=1
				//customers.xml /report.csv.gz /users/me.json /teams/a.b/keys.json /site/plans.html`,
			nil: `/customers.css /customers/1.json /customers-old.json /customers.d/a /app.js /report.pdf /users/ann.lee /orders.json /site/admin.js
				/inner/logo.png /inner/files/a.txt /inner/files/.profile /inner/keys.json /.well-known`,
		} {
			for path := range strings.FieldsSeq(paths) {
				if _, err := tab.Match("GET", path); !errors.Is(err, want) {
					t.Errorf("%s beside %s: got %v, want %v", path, rest, err, want)
				}
			}
		}
		if _, err := tab.Match("POST", "/orders.json"); !errors.Is(err, route.ErrPath) {
			t.Errorf("POST /orders.json beside %s: got %v", rest, err)
		}
	}
}

func TestNewReportsEveryInvalidRoute(t *testing.T) {
	t.Parallel()
	_, err := route.New([]route.Route{
		{Method: "GET", Path: "/a/{x}"},
		{Method: "GET", Path: "/a/{y}"},
		{Method: "get", Path: "/b"},
		{Path: "b"},
		{Path: "/a/{x+}/b"},
		{Path: "/{x}/{x}"},
		{Path: "/a{x}"},
		{Path: "/{x"},
		{Path: "/a//b"},
		{Path: "/%61"},
		{Path: "/1/2/3" + strings.Repeat("/{p}", 9)},
		{Path: "$default"},
		{Path: "$default"},
		{Path: "/s", Static: &route.Static{Status: 99}},
	}, &route.CORS{Credentials: true, Origins: []string{"*", "example.com"}, Headers: []string{"a,b"}, MaxAge: -1})
	for _, want := range []string{
		"GET /a/{y}: matches the same requests as GET /a/{x}", "uppercase", "ANY b: the path does not start", "{x+} must be the last", "parameter x appears twice", `segment "a{x}"`,
		"{x is neither", "empty segment", "must not be encoded", "$default: is defined twice", "status 99", "instead of *", `origin "example.com"`, `"a,b"`, "max age",
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q is missing in:\n%v", want, err)
		}
	}
}

func TestCORSHeaders(t *testing.T) {
	t.Parallel()
	cors := &route.CORS{Origins: []string{"https://shop.example", "https://*.example.com"}, Credentials: true, MaxAge: time.Hour, Expose: []string{"X-Id"}}
	tab := table(t, cors, "GET /orders/{id}", "PUT /orders/{id}", "/any")
	ask := func(origin, method string) http.Header {
		return http.Header{"Origin": {origin}, "Access-Control-Request-Method": {method}, "Access-Control-Request-Headers": {"x-a, x-b"}}
	}
	vary := []string{"Origin, Access-Control-Request-Method, Access-Control-Request-Headers"}
	for _, c := range []struct {
		name, path string
		request    http.Header
		want       http.Header
	}{
		{"allowed", "/orders/7", ask("https://shop.example", "PUT"), http.Header{
			"Access-Control-Allow-Origin": {"https://shop.example"}, "Access-Control-Allow-Credentials": {"true"}, "Access-Control-Allow-Methods": {"PUT"},
			"Access-Control-Allow-Headers": {"x-a, x-b"}, "Access-Control-Max-Age": {"3600"}, "Vary": vary,
		}},
		{"other method", "/orders/7", ask("https://a.b.example.com", "DELETE"), http.Header{
			"Access-Control-Allow-Origin": {"https://a.b.example.com"}, "Access-Control-Allow-Credentials": {"true"}, "Access-Control-Allow-Methods": {"GET, HEAD, PUT"},
			"Access-Control-Allow-Headers": {"x-a, x-b"}, "Access-Control-Max-Age": {"3600"}, "Vary": vary,
		}},
		{"other site", "/orders/7", ask("https://example.com", "PUT"), http.Header{"Vary": vary}},
		{"site with a similar name", "/orders/7", ask("https://shop.example.evil", "PUT"), http.Header{"Vary": vary}},
	} {
		got, ok := tab.Preflight("OPTIONS", c.path, c.request)
		if diff := cmp.Diff(c.want, got); diff != "" || !ok {
			t.Errorf("%s: %v\n%s", c.name, ok, diff)
		}
	}
	if _, ok := tab.Preflight("OPTIONS", "/any", http.Header{"Origin": {"https://shop.example"}}); ok {
		t.Error("a plain OPTIONS request was treated as a preflight")
	}
	response := http.Header{"Access-Control-Allow-Origin": {"*"}, "Vary": {"Accept"}}
	tab.AllowOrigin(ask("https://shop.example", "GET"), response)
	want := http.Header{
		"Access-Control-Allow-Origin": {"https://shop.example"}, "Access-Control-Allow-Credentials": {"true"}, "Access-Control-Expose-Headers": {"X-Id"}, "Vary": {"Accept", "Origin"},
	}
	if diff := cmp.Diff(want, response); diff != "" {
		t.Error(diff)
	}
}

func TestMatchAllocatesNothing(t *testing.T) {
	tab := table(t, nil, "GET /orders/{id}/items/{item}", "GET /orders/new", "/{path+}")
	if n := testing.AllocsPerRun(100, func() {
		if m, err := tab.Match("GET", "/orders/7/items/3"); err != nil || m.Parameter("item") != "3" {
			t.Error(m, err)
		}
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func FuzzMatch(f *testing.F) {
	f.Add("/orders/%C3%A4")
	f.Add("/a/b%2f../c")
	f.Add("/..;/")
	f.Fuzz(func(t *testing.T, p string) {
		m, err := table(t, nil, "GET /{path+}").Match("GET", p)
		if err != nil {
			return
		}
		// An accepted path must have no dot segments when decoded.
		text, err := url.PathUnescape(p)
		if err != nil {
			t.Fatalf("%q was accepted: %v", p, err)
		}
		if clean := path.Clean(text); clean != "/"+strings.Join(strings.FieldsFunc(text, func(c rune) bool { return c == '/' }), "/") {
			t.Errorf("%q decodes to %q but cleans to %q", p, text, clean)
		}
		if "/"+m.Parameter("path") != text && utf8.ValidString(text) {
			t.Errorf("%q became %q", p, m.Parameter("path"))
		}
	})
}

func BenchmarkMatch(b *testing.B) {
	tab := table(b, nil, "GET /orders/{id}/items/{item}", "GET /orders/new", "/{path+}")
	b.ReportAllocs()
	for b.Loop() {
		if _, err := tab.Match("GET", "/orders/7/items/3"); err != nil {
			b.Fatal(err)
		}
	}
}
