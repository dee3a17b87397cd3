package build

import (
	"bytes"
	"context"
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
	for _, pattern := range []string{"*", "src/*", "server/*", "api/*"} {
		found, _ := fs.Glob(t.files, pattern) // the pattern is valid
		for _, name := range found {
			if slices.Contains([]string{"main.py", "app.py", "handler.py", "lambda_function.py", "manage.py", "main.go"}, name) || t.isServerScript(name) {
				return name
			} else if slices.Contains(usualModules, strings.TrimSuffix(name, path.Ext(name))) {
				if text, _ := readText(dir, name); regexp.MustCompile(`export\s+default|module\.exports\s*=`).MatchString(text) {
					return name
				}
			}
		}
	}
	return ""
}

// useSite selects the folder of a built site. The project stays the source, so that its .coveyignore applies.
func (s *Source) useSite(folder string) {
	s.builtSite, s.Manifest.Include, s.Manifest.Runtime, s.Manifest.Handler = folder, []string{"/" + folder}, "", ""
}

// checkPublic refuses to publish what looks private. Unlike a package, a site shows its files to its visitors.
func (t *target) checkPublic() error {
	private := append(t.secrets(), t.matching(func(f archive.File) bool {
		return t.isServerScript(f.Name) || slices.Contains([]string{".sqlite", ".sqlite3", ".db"}, path.Ext(f.Name))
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
