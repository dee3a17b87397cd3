package functionapp

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

func TestRolesOfAStaticWebAppMustBeWaived(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		folder, rule string
		refused      bool
	}{
		{"", `"route": "/api/orders/*", "allowedRoles": ["admin"]`, true},
		{"site/public/", `"route": "/*", "allowedRoles": ["authenticated"]`, true},
		{"site/", `"route": "API*", "allowedRoles": ["admin"]`, true},
		{"", `"route": "/api/*", "allowedRoles": ["admin", "anonymous"]`, false},
		{"", `"route": "/api/*", "methods": ["GET"]`, false},
		{"", `"route": "/admin/*", "allowedRoles": ["admin"]`, false},
		{"", `"route": "/", "allowedRoles": ["admin"]`, false},
	} {
		root := t.TempDir()
		site := fstest.MapFS{"api/host.json": {}, c.folder + "staticwebapp.config.json": {Data: []byte("\ufeff" + `{"routes": [{` + c.rule + `}]}`)}}
		if err := os.CopyFS(root, site); err != nil {
			t.Fatal(err)
		}
		in := inputOf(request("orders", "anonymous"), request("keyed", "function"))
		in.Roles = FindRoles(filepath.Join(root, "api"))
		if _, err := Translate(in); (err != nil) != c.refused || err != nil && !strings.Contains(err.Error(), "could call orders;") {
			t.Errorf("%s: got %v", c.rule, err)
		}
		for _, rule := range in.Roles {
			in.Manifest.Waive = append(in.Manifest.Waive, rule.Name)
		}
		translate(t, in)
		in.Roles = append(in.Roles, RoleRule{Name: "allowedRoles:/api/later"})
		if _, err := Translate(in); err == nil {
			t.Errorf("%s: its waiver covers a later rule", c.rule)
		}
	}
}

func TestRolesAreFoundAboveANestedAPI(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	site := fstest.MapFS{
		"src/api/host.json":        {},
		"src/routes.json":          {Data: []byte(`{"routes": [{"route": "/api/old", "allowedRoles": ["admin"]}]}`)},
		"staticwebapp.config.json": {Data: []byte(`{"routes": [{"route": "/api/*", "allowedRoles": ["admin"]}]}`)},
	}
	if err := os.CopyFS(root, site); err != nil {
		t.Fatal(err)
	}
	if got := FindRoles(filepath.Join(root, "src", "api")); len(got) != 2 || got[1] != (RoleRule{filepath.Join(root, "staticwebapp.config.json"), "allowedRoles:/api/*"}) {
		t.Errorf("got %q", got)
	}
}
