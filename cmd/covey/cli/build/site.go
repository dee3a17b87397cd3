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

// isServerScript reports whether a file is JavaScript that opens a port.
func (t *target) isServerScript(name string) bool {
	if !slices.Contains(slices.Concat(nodeExtensions, typeScriptExtensions), path.Ext(name)) {
		return false
	}
	text, _ := fs.ReadFile(t.files, name) // packaging reports the error
	return bytes.Contains(text, []byte("Deno.serve(")) || bytes.Contains(text, []byte("Bun.serve(")) ||
		bytes.Contains(text, []byte(".listen(")) && regexp.MustCompile(`(require\(|from\s*)['"](node:)?(http[s2]?|express|fastify|koa)['"]`).Match(text)
}

// site packages the files as they are, for a function that only holds them.
func (s *Source) site(ctx context.Context, t *target, opts Options) (_ *Code, err error) {
	sayf(opts.Output, "serving the files as they are, because there is an index.html and no program")
	code := &Code{Runtime: manifest.Exec, Handler: "true", Static: len(s.Manifest.Triggers) == 0}
	if code.Static { // otherwise the triggers name folders as they are
		code.SinglePage = s.builtSite && len(t.matching(func(f archive.File) bool { return path.Ext(f.Name) == ".html" })) == 1
		root := filepath.Join(opts.Dir, "site")
		for i, f := range t.names {
			if err := copyFile(t.path, filepath.Join(root, SiteDir), f); err != nil {
				return nil, err
			}
			t.names[i].Name = SiteDir + "/" + f.Name
		}
		t.files = os.DirFS(root)
	}
	code.Artifacts, err = t.archives(ctx, nil, opts)
	return code, err
}
