package build

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cmd/covey/cli/manifest"
	"github.com/covey-dev/covey/internal/archive"
)

// SiteDir is the folder of the package that holds a static site. A route cannot serve a package's root.
const SiteDir = "public"

// isSite reports whether a folder has an index.html, and no code that may be meant for a server. A wrong yes
// would publish that code.
func (t *target) isSite() bool {
	backend := regexp.MustCompile(`\.(php|py|rb|ru|go|rs|java|cs)$|(^|/)(server\.[mc]?[jt]s|package\.json)$`)
	if t.kind != directory || !t.has("index.html") || t.isUnbuilt() || len(t.matching(func(f archive.File) bool { return backend.MatchString(f.Name) || t.isServerScript(f.Name) })) > 0 {
		return false
	}
	page, _ := fs.ReadFile(t.files, "index.html") // packaging reports the error
	// Some file systems mark every file as executable.
	programs := t.matching(func(f archive.File) bool {
		return f.Exec && (t.isELF(f.Name) || hasShebang(filepath.Join(t.path, f.Name)))
	})
	for _, c := range t.detectDir() {
		if c.runtime == manifest.Exec && len(programs) == 0 {
			continue
		}
		if !regexp.MustCompile(`\bsrc=["']?(\.?/)?` + regexp.QuoteMeta(c.evidence) + `\b`).Match(page) {
			return false
		}
	}
	return true
}

// isServerScript reports whether a file is JavaScript that opens a port or exports a handler.
func (t *target) isServerScript(name string) bool {
	if !slices.Contains(slices.Concat(nodeExtensions, typeScriptExtensions), path.Ext(name)) {
		return false
	}
	text, _ := fs.ReadFile(t.files, name) // packaging reports the error
	if bytes.Contains(text, []byte("handler")) && regexp.MustCompile(`(?m)^(module\.)?export(s\.| (default )?(async )?(function|const) )handler\b`).Match(text) {
		return true
	}
	return bytes.Contains(text, []byte("Deno.serve(")) || bytes.Contains(text, []byte("Bun.serve(")) ||
		bytes.Contains(text, []byte(".listen(")) && regexp.MustCompile(`(require\(|from\s*)['"](node:)?(http[s2]?|express|fastify|koa)['"]`).Match(text)
}

// backendOf returns a file that shows that a project has a server or a function besides its pages, or "".
func backendOf(dir string) string {
	t := &target{files: os.DirFS(dir)}
	function := regexp.MustCompile(`export\s+default|module\.exports\s*=`)
	browser := regexp.MustCompile(`\b(document|window)\.|\.\$?mount\(|['"]react-dom(/client)?['"]|\.(s?css|vue|svelte)['"]`)
	other := regexp.MustCompile(`^((main|app|server|handler|lambda_function|manage|[aw]sgi)|(src/)?(api|server|backend)/.*)\.(py|go|rb|php)$`)
	for _, pattern := range []string{"*", "src/*", "server/*", "api/*", "backend/*", "src/server/*", "server/src/*", "backend/src/*"} {
		found, _ := fs.Glob(t.files, pattern) // the pattern is valid
		for _, name := range found {
			if other.MatchString(name) || t.isServerScript(name) {
				return name
			} else if slices.Contains(usualModules, strings.TrimSuffix(name, path.Ext(name))) {
				if text, _ := readText(dir, name); function.MatchString(text) && !browser.MatchString(text) {
					return name
				}
			}
		}
	}
	return ""
}

// useSite selects the folder of a built site. The project stays the source, so that its patterns apply.
func (s *Source) useSite(folder string) {
	s.builtSite, s.Manifest.Runtime, s.Manifest.Handler = folder, "", ""
	if len(s.Manifest.Include) == 0 {
		s.Manifest.Include = []string{"/" + folder}
	}
}

// ignoredBy returns a test for the files that packaging a folder on its own would leave out.
func (t *target) ignoredBy(folder string, exclude ...string) (func(archive.File) bool, error) {
	files, err := archive.List(os.DirFS(filepath.Join(t.path, folder)), archive.Options{Exclude: exclude, Anywhere: true})
	inside := map[string]bool{}
	for _, f := range files {
		inside[path.Join(folder, f.Name)] = true
	}
	return func(f archive.File) bool { return !inside[f.Name] }, t.inputError(err)
}

// warnAboutGitIgnored names the files that Git ignores. Leaving them out would break a site with a generated style sheet.
func (t *target) warnAboutGitIgnored(output io.Writer) {
	patterns, _ := readText(t.path, ".gitignore")
	ignored, err := t.ignoredBy("", strings.Split(patterns, "\n")...)
	if names := t.matching(ignored); err == nil && len(names) > 0 { // Git accepts more patterns
		sayf(output, "warning: the site publishes files that Git ignores, such as %s; list private ones in .coveyignore", strings.Join(names[:min(len(names), 10)], ", "))
	}
}

// selectBuilt applies a built site's own .coveyignore. With only, it also drops the files outside the site's folder.
func (t *target) selectBuilt(folder string, only bool) error {
	ignored, err := t.ignoredBy(folder)
	t.names = slices.DeleteFunc(t.names, func(f archive.File) bool { return ignored(f) && (only || strings.HasPrefix(f.Name, folder+"/")) })
	if err == nil && len(t.names) == 0 {
		return cmp.Or(t.packErr, inputf("the site is in %s, but include, exclude or .coveyignore leave out all of its files; change those patterns", folder))
	}
	return err
}

// checkPublic refuses to publish what looks private. Unlike a package, a site shows its files to its visitors.
func (t *target) checkPublic() error {
	private := append(t.secrets(), t.matching(func(f archive.File) bool {
		return t.isServerScript(f.Name) || slices.Contains([]string{".sqlite", ".sqlite3", ".db", ".php"}, path.Ext(f.Name))
	})...)
	if len(private) == 0 {
		return nil
	}
	return inputf("a static site would publish what looks like secrets, data or a server's code: %s; list such files in .coveyignore, "+
		"set the command of a server, or publish a folder as it is with a trigger's staticDir", strings.Join(private[:min(len(private), 10)], ", "))
}

// site packages the files as they are, for a function that only holds them.
func (s *Source) site(ctx context.Context, t *target, opts Options) (_ *Code, err error) {
	sayf(opts.Output, "serving the files of %s as they are, because there is an index.html and no program", filepath.Join(t.path, s.builtSite))
	code := &Code{Runtime: manifest.Exec, Handler: "true", Static: len(s.Manifest.Triggers) == 0}
	if s.builtSite == "" && code.Static {
		t.warnAboutGitIgnored(opts.Output)
	} else if s.builtSite != "" {
		if err := t.selectBuilt(s.builtSite, code.Static); err != nil {
			return nil, err
		}
	}
	if code.Static { // otherwise the triggers name folders as they are
		if err := t.checkPublic(); err != nil {
			return nil, err
		}
		code.SinglePage = s.builtSite != "" && len(t.matching(func(f archive.File) bool { return path.Ext(f.Name) == ".html" })) == 1
		root := filepath.Join(opts.Dir, "site")
		for i, f := range t.names {
			f.Name = strings.TrimPrefix(f.Name, s.builtSite+"/")
			if err := copyFile(filepath.Join(t.path, s.builtSite), filepath.Join(root, SiteDir), f); err != nil {
				return nil, err
			}
			t.names[i].Name = SiteDir + "/" + f.Name
		}
		t.files = os.DirFS(root)
	}
	code.Artifacts, err = t.archives(ctx, nil, opts)
	return code, err
}
