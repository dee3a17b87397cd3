package cloudflare

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/covey-dev/covey/clouds/cloudflare/wrangler"
	"github.com/covey-dev/covey/project"
	"github.com/covey-dev/covey/project/npm"
)

// importsOf returns the paths of the files in a bundle, given esbuild's metafile. It also returns the names of
// the WebAssembly, text and data modules whose files it cannot find.
func importsOf(c *wrangler.Config, meta []byte) (paths, unknown []string) {
	// Wrangler keeps such a module out of the bundle. It lists it as ./SHA1-NAME, unless preserve_file_names is set.
	hashed := regexp.MustCompile(`^\./[0-9a-f]{40}-([^?]+)`)
	gjson.GetBytes(meta, "inputs").ForEach(func(name, input gjson.Result) bool {
		importer := c.Path(name.Str)
		paths = append(paths, importer)
		if npm.IsInstalled(name.Str) {
			return true
		}
		for _, external := range input.Get("imports.#(external==true)#.path").Array() {
			if m := hashed.FindStringSubmatch(external.Str); m != nil {
				found := findModules(importer, m[1])
				if found == nil {
					unknown = append(unknown, m[1])
				}
				paths = append(paths, found...)
			} else if path := resolveImport(importer, external.Str); path != "" {
				paths = append(paths, path)
			}
		}
		return true
	})
	return paths, unknown
}

// findModules returns the files with a base name that the code in the file importer mentions.
func findModules(importer, base string) (paths []string) {
	code, _ := os.ReadFile(importer) // a plugin's virtual file mentions none
	quoted := regexp.MustCompile("[\"'`]([^\"'`\n]*/" + regexp.QuoteMeta(base) + ")[?\"'`]")
	for _, m := range quoted.FindAllSubmatch(code, -1) {
		if path := resolveImport(importer, string(m[1])); path != "" {
			paths = append(paths, path)
		}
	}
	return paths
}

// resolveImport returns the file that an import names by its path or within a package, or "".
func resolveImport(importer, specifier string) string {
	specifier, _, _ = strings.Cut(specifier, "?")
	dir := filepath.Dir(importer)
	if !strings.HasPrefix(specifier, ".") && !filepath.IsAbs(specifier) {
		return npm.FindPackage(dir, specifier)
	}
	if path := project.Resolve(dir, filepath.FromSlash(specifier)); project.Exists(path) {
		return path
	}
	return ""
}
