package functionapp

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/covey-dev/covey/cmd/covey/manifest"
	"github.com/covey-dev/covey/plugins/runtime/azure"
)

const (
	// rolesFeature is the name by which an owner waives the roles of Static Web Apps.
	rolesFeature = "allowedRoles"
	// maxSiteConfig is far more than Azure accepts.
	maxSiteConfig = 1 << 20
)

// FindRoles returns the path of a Static Web App's configuration that restricts its API to some roles, or "".
// That file belongs to the site, so it looks two levels deep beside the function app's folder, and in each folder above.
func FindRoles(dir string) string {
	parent := filepath.Join(dir, "..")
	found := rolesIn(parent, "", "*/", "*/*/")
	if absolute, err := filepath.Abs(parent); err == nil {
		parent = absolute
	}
	for found == "" && parent != filepath.Dir(parent) {
		parent = filepath.Dir(parent)
		found = rolesIn(parent, "")
	}
	return found
}

// rolesIn is [FindRoles] for the folders of parent that match some patterns.
func rolesIn(parent string, folders ...string) string {
	files := os.DirFS(parent)
	for _, folder := range folders {
		names, _ := fs.Glob(files, folder+"staticwebapp.config.json") // the pattern is valid
		for _, name := range names {
			if info, err := fs.Stat(files, name); err != nil || !info.Mode().IsRegular() || info.Size() > maxSiteConfig {
				continue
			}
			text, err := fs.ReadFile(files, name)
			if err == nil && slices.ContainsFunc(gjson.GetBytes(text, "routes").Array(), restrictsAPI) {
				return filepath.Join(parent, name)
			}
		}
	}
	return ""
}

// restrictsAPI reports whether a site's rule keeps anonymous visitors from a path below /api.
func restrictsAPI(rule gjson.Result) bool {
	start, _, wildcard := strings.Cut(strings.ToLower(strings.TrimPrefix(rule.Get("route").Str, "/")), "*")
	coversAPI := strings.HasPrefix(start+"/", "api/") || wildcard && strings.HasPrefix("api/", start)
	roles := rule.Get("allowedRoles")
	return coversAPI && roles.Exists() && !roles.Get(`#(=="anonymous")`).Exists()
}

// checkRoles refuses to publish anonymous functions that a Static Web App has guarded.
func (t *translator) checkRoles() error {
	if t.RolesFile == "" || slices.Contains(t.Manifest.Waive, rolesFeature) {
		return nil
	}
	var open []string
	for _, f := range t.App.Functions {
		if !f.Disabled && f.Trigger().AuthLevel == azure.Anonymous {
			open = append(open, f.Name)
		}
	}
	if open == nil {
		return nil
	}
	return fmt.Errorf("%s restricts the API to roles that Covey does not check, so anyone could call %s; give them an authLevel that needs a key, "+
		"or, if an authorizer guards them or they may be public, add to %s: waive: [%s]", t.RolesFile, strings.Join(open, ", "), manifest.FileName, rolesFeature)
}
