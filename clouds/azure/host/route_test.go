package host

import (
	"fmt"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
)

func TestTheMostSpecificRouteWins(t *testing.T) {
	t.Parallel()
	var functions []string
	for name, route := range map[string]string{
		"all": "{*rest}", "byName": "users/{name}", "byNumber": "users/{id:int:min(1)}", "me": "users/me", "list": "users",
		"file": "files/{name}.{type:alpha}", "page": "pages/{n:range(1,9)=1}/{part?}", "zip": `zip/{code:regex(^\d{{2}}(a|b:c)$):length(3,5)}`,
	} {
		functions = append(functions, fmt.Sprintf(`%s {"type": "httpTrigger", "route": %q, "methods": ["get"]}`, name, route))
	}
	routes := routesOf(appOf(t, nil, functions...))
	for path, want := range map[string]string{
		"/api":                "all map[]",
		"/API/Users/":         "list map[]",
		"/api/users/%4De":     "me map[]",
		"/api/users/7":        "byNumber map[id:7]",
		"/api/users/0":        "byName map[name:0]",
		"/api/users/a%2fb%20": "byName map[name:a%2Fb ]",
		"/api/users/7/x":      "all map[rest:users/7/x]",
		"/api/files/a.b.txt":  "file map[name:a.b type:txt]",
		"/api/files/a.7":      "all map[rest:files/a.7]",
		"/api/pages":          "page map[n:1]",
		"/api/pages/2/top":    "page map[n:2 part:top]",
		"/api/zip/12b:c":      "zip map[code:12b:c]",
		"/api/zip/123":        "all map[rest:zip/123]",
		"/api//users":         "",
		"/api/x/%2e%2e/users": "",
		"/api/%zz":            "",
		"/users":              "",
	} {
		got := ""
		if f, values := find(routes, "GET", path); f != nil {
			got = fmt.Sprint(f.Name, " ", values)
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", path, got, want)
		}
	}
	if f, _ := find(routes, "POST", "/api/users"); f != nil {
		t.Errorf("POST has reached %s", f.Name)
	}
}

func TestAKeyOpensOnlyWhatItIsFor(t *testing.T) {
	t.Parallel()
	app := appOf(t, nil, `a {"type": "httpTrigger"}`, `b {"type": "httpTrigger", "authLevel": "FUNCTION"}`,
		`c {"type": "httpTrigger", "authLevel": "admin"}`, `d {"type": "httpTrigger", "authLevel": "anonymus"}`)
	all, err := parseKeys("host==,\nA:own, c:weak", " master\n")
	none, blank := parseKeys("", " ")
	if err != nil || blank != nil {
		t.Fatal(err, blank)
	}
	for _, text := range [][2]string{{"a: own"}, {"a:"}, {":own"}, {"correct horse"}, {`["own"]`}, {"", "{\n\"masterKey\":\"x\"\n}"}, {"", "a:own"}} {
		if _, err := parseKeys(text[0], text[1]); err == nil || strings.Contains(err.Error(), "own") {
			t.Errorf("%q: %v", text, err)
		}
	}
	for given, want := range map[string]string{"host==": "ab", "own": "a", "master": "abcd", "weak": "", "": "", "host": "", "A:own": "", "stray": "", "HOST==": ""} {
		got := ""
		for _, f := range app.Functions {
			if all.open(f, given) {
				got += f.Name
			}
			if none.open(f, given) {
				t.Errorf("%q opens %s without any key", given, f.Name)
			}
		}
		if got != want {
			t.Errorf("%q opens %q, want %q", given, got, want)
		}
	}
}

func TestThePlaceOfAKeyIsNoKey(t *testing.T) {
	t.Parallel()
	file := t.TempDir() + "/key"
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for text, valid := range map[string]bool{file: false, "@Microsoft.KeyVault(VaultName=shop;SecretName=key)": false, "$(KEY)": false, "<KEY>": false, "/a+b/c==": true} {
		if _, err := parseKeys(text, ""); valid != (err == nil) {
			t.Errorf("%s: got %v", text, err)
		}
	}
}

func TestASenderCannotSupplyWhatTheHostChecks(t *testing.T) {
	t.Parallel()
	f := appOf(t, nil, `a {"type": "httpTrigger", "route": "{User}/{id:int?}"}`).Functions[0]
	d := &httpData{Params: map[string]string{"User": "ann"}, Query: map[string]string{"id": "x", "user": "eve", "page": "2"}}
	d.Body = binaryData([]byte(`{"headers": {"x-name": "eve"}, "item": {"n": 1}}`))
	values := d.values(f.route)
	for template, want := range map[string]string{"{user}": "ann", "{page}/{item.n}": "2/1", "{id}": "", "{headers.x-name}": ""} {
		if got, err := values.expand(template, "a"); got != want || (err != nil) != (want == "") {
			t.Errorf("%s: got %q, %v, want %q", template, got, err, want)
		}
	}
	if got, want := string(encode(values.merged())), `{"Headers":{},"Query":{"id":"x","page":"2","user":"eve"},"User":"ann","item":{"n":1},"page":"2"}`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func FuzzRoute(f *testing.F) {
	f.Add("a/{b:int=3}/{c}.{d?}/{*e:regex(x)}", "/a/1/b.c/x")
	f.Add("{:}/{a:}/{a:(}/{}", "/%2F")
	f.Add("{a}{b}/{{", "/")
	f.Fuzz(func(_ *testing.T, template, path string) {
		if r, err := parseRoute(template); err == nil {
			segments, _ := splitPath(path)
			r.match(segments)
		}
	})
}

func TestRequestKeepsEveryParameterAndByte(t *testing.T) {
	t.Parallel()
	r := httptest.NewRequest("GET", "/?owner=ann;bob&off=10%", nil)
	r.Header.Set("Name", "caf\xe9")
	if d := describeRequest(r, nil); d.Query["owner"] != "ann;bob" || d.Query["off"] != "10%" || d.Headers["name"] != "café" {
		t.Errorf("got %q and %q", d.Query, d.Headers)
	}
}
