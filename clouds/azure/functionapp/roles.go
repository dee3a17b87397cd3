package functionapp

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/covey-dev/covey/clouds/azure/host"
)

// maxSiteConfig is far more than Azure accepts.
const maxSiteConfig = 1 << 20

// RoleRule is a rule in a Static Web App's configuration that restricts a route to some roles.
type RoleRule struct {
	// File is the configuration's path, and Name is what the owner waives the rule by.
	File, Name string
}

// FindRoles returns the rules that restrict a function app, from each configuration of a Static Web App.
// That file belongs to the site, so it looks two levels deep beside the function app's folder, and in each folder above.
func FindRoles(dir string) []RoleRule {
	parent := filepath.Join(dir, "..")
	found := rolesIn(parent, "", "*/", "*/*/")
	if absolute, err := filepath.Abs(parent); err == nil {
		parent = absolute
	}
	for parent != filepath.Dir(parent) {
		parent = filepath.Dir(parent)
		found = append(found, rolesIn(parent, "")...)
	}
	return found
}

// rolesIn is [FindRoles] for the folders of parent that match some patterns.
func rolesIn(parent string, folders ...string) (all []RoleRule) {
	files := os.DirFS(parent)
	for _, folder := range folders {
		names, _ := fs.Glob(files, folder+"staticwebapp.config.json") // the pattern is valid
		older, _ := fs.Glob(files, folder+"routes.json")              // its former name
		for _, name := range append(names, older...) {
			if info, err := fs.Stat(files, name); err != nil || !info.Mode().IsRegular() || info.Size() > maxSiteConfig {
				continue
			}
			text, _ := fs.ReadFile(files, name) // an unreadable file is another user's
			for _, rule := range gjson.GetBytes(text, "routes").Array() {
				if !restrictsAPI(rule) {
					continue
				}
				waiver := "allowedRoles:"
				for _, method := range rule.Get("methods").Array() {
					waiver += method.Str + ":"
				}
				all = append(all, RoleRule{File: filepath.Join(parent, name), Name: waiver + rule.Get("route").Str})
			}
		}
	}
	return all
}

// restrictsAPI reports whether a site's rule keeps anonymous visitors from a path below /api.
func restrictsAPI(rule gjson.Result) bool {
	start, _, wildcard := strings.Cut(strings.ToLower(strings.TrimPrefix(rule.Get("route").Str, "/")), "*")
	coversAPI := strings.HasPrefix(start+"/", "api/") || wildcard && strings.HasPrefix("api/", start)
	roles := rule.Get("allowedRoles")
	return coversAPI && roles.Exists() && !roles.Get(`#(=="anonymous")`).Exists()
}

// checkRoles refuses to publish anonymous functions that a Static Web App has guarded.
func (t *translator) checkRoles() {
	var open []string
	for _, f := range t.App.Functions {
		if !f.Disabled && f.Trigger().AuthLevel == host.Anonymous {
			open = append(open, f.Name)
		}
	}
	if open == nil {
		return
	}
	for _, rule := range t.Roles {
		t.refusef(rule.Name, "%s restricts the API to roles that Covey does not check, so anyone could call %s; give them an authLevel that needs a key, "+
			"or waive the rule if an authorizer guards them or they may be public", rule.File, strings.Join(open, ", "))
	}
}
