package builder

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/internal/filekind"
	"github.com/covey-dev/covey/project"
	"github.com/covey-dev/covey/project/manifest"
)

// This file has a deploy's check of every folder that a public route serves. The node that serves a file checks it again.

// PublishWaiver begins the waivers that let anyone download a file that looks private.
const PublishWaiver = "publish:"

// openRule matches what keeps nobody out: Apache's open rules, and Azure's error pages.
var openRule = regexp.MustCompile(`(?im)^\s*(Require\s+all\s+granted|AuthType\s+None)\s*$|"responseOverrides"\s*:\s*\{([^{}]|\{[^{}]*\})*\}`)

// Tree is a set of files that a package takes from one place.
type Tree struct {
	// Dir is that folder on this machine, or "" for an archive.
	Dir   string
	FS    fs.FS
	Files []archive.File
	// Folder is the path in FS below which all Files lie. It is empty for the top.
	Folder string
	// hides means that the server withholds files whose names begin with a dot.
	hides bool
}

// tree returns the target's own files.
func (t *target) tree() Tree {
	tree := Tree{FS: t.files, Files: t.names}
	if t.kind == directory {
		tree.Dir = t.path
	}
	return tree
}

// below returns the files that a route serves from one of the tree's folders, which may be a link.
func (t Tree) below(folder string) Tree {
	folder = path.Clean(folder)
	if t.Dir != "" {
		if name, inside := project.Relative(project.RealPath(t.Dir), project.RealPath(filepath.Join(t.Dir, folder))); inside {
			folder = name
		}
	}
	t.Folder = folder
	t.hides = true
	t.Files = slices.DeleteFunc(slices.Clone(t.Files), func(f archive.File) bool { return folder != "." && !strings.HasPrefix(f.Name, folder+"/") })
	return t
}

// PublicHazards returns what a public route should not serve of a tree's files.
func (s *Source) PublicHazards(ctx context.Context, t Tree) (all []manifest.Hazard) {
	var ordinary []string
	for _, f := range t.Files {
		kind := privateKind(t.FS, f.Name)
		if kind == "" {
			ordinary = append(ordinary, f.Name)
			continue
		}
		name := s.nameOf(t, f.Name)
		all = append(all, manifest.Hazard{Name: PublishWaiver + name, OfPath: true, Reason: fmt.Sprintf(
			"anyone could download %s, which looks like %s; list it in %s", name, kind, archive.IgnoreFile)})
	}
	return slices.Concat(all, s.accessRuleHazards(t), s.gitIgnoredHazards(ctx, t, ordinary))
}

// PackagedHazards is [Source.PublicHazards] for a folder of a package that has been deployed.
func PackagedHazards(ctx context.Context, zipFile, folder string) ([]manifest.Hazard, error) {
	t := &target{path: zipFile, close: func() {}}
	defer func() { t.close() }()
	if err := t.openZip(zipFile); err != nil {
		return nil, err
	}
	return new(Source).PublicHazards(ctx, t.tree().below(folder)), nil
}

// privateKind describes a file that visitors should not get, or returns "".
func privateKind(files fs.FS, name string) string {
	var content io.Reader = strings.NewReader("")
	if f, err := files.Open(name); err == nil {
		defer f.Close() // read-only
		content = f
	}
	kind, _ := filekind.Private(name, content) // packing reports a file that cannot be read
	return kind
}

// publishPatterns returns the patterns of the manifest's publish waivers. They start in the function's folder.
func (s *Source) publishPatterns() (patterns []string) {
	for _, waiver := range s.Manifest.Waive {
		if pattern, ok := strings.CutPrefix(waiver, PublishWaiver); ok {
			patterns = append(patterns, pattern)
		}
	}
	return patterns
}

// published restates those patterns for nodes, which know only the paths in the package. For a site with `code: dist`,
// dist/*.sql becomes public/*.sql.
func (s *Source) published(t *target) (patterns []string) {
	waived := s.publishPatterns()
	tree := t.tree()
	top := ""
	if dir := s.nameOf(tree, "."); dir != "." {
		top = dir + "/"
	}
	for _, pattern := range waived {
		if rest, below := strings.CutPrefix(pattern, top); below || strings.HasPrefix(pattern, "**/") {
			patterns = append(patterns, t.into+rest)
		}
	}
	// A pattern such as */a.sql has no such translation, so the files that need it are listed.
	for _, f := range t.names {
		missing := filekind.Listed(waived, top+f.Name) && !filekind.Listed(patterns, t.into+f.Name)
		if missing && privateKind(t.files, f.Name) != "" {
			patterns = append(patterns, t.into+f.Name)
		}
	}
	return patterns
}

// accessRules maps the files from which other web servers learn who may see a path to what such a rule looks like.
// They are those of Azure's Static Web Apps, Apache, IIS and Netlify.
func accessRules() map[string]string {
	return map[string]string{
		"staticwebapp.config.json": `"allowedRoles"|"allowedIpRanges"|"forwardingGateway"|"statusCode"\s*:\s*"?40[134]`,
		"routes.json":              `"allowedRoles"`,
		".htaccess":                `(?m)^\s*(AuthType|Require|Deny)\s`,
		"web.config":               `<(authorization|ipSecurity|hiddenSegments)`,
		"_headers":                 `Basic-Auth\s*:`,
		"_redirects":               `Role=`,
		"netlify.toml":             `Basic-Auth["']?\s*=|\bRole\s*=`,
	}
}

// accessRuleHazards names the files that have kept visitors from parts of a folder elsewhere. They may be in that folder
// or above it, up to the top of the function. Leaving such a file out of the package protects nothing, so it still counts.
func (s *Source) accessRuleHazards(t Tree) (all []manifest.Hazard) {
	rules := accessRules()
	found := map[string]bool{}
	search := func(in Tree, dir string) {
		entries, _ := fs.ReadDir(in.FS, dir) // a folder that is missing has no rules
		for _, e := range entries {
			rule := rules[strings.ToLower(e.Name())]
			if rule == "" || e.IsDir() {
				continue
			}
			name := path.Join(dir, e.Name())
			text, _ := archive.ReadText(in.FS, name) // the rules are ASCII, which survives any encoding error
			if regexp.MustCompile("(?i)" + rule).MatchString(openRule.ReplaceAllString(text, "")) {
				found[s.nameOf(in, name)] = true
			}
		}
	}
	searched := map[string]bool{}
	for _, f := range t.Files {
		for dir := path.Dir(f.Name); !searched[dir]; dir = path.Dir(dir) {
			searched[dir] = true
			search(t, dir)
		}
	}
	if dir, inside := project.Relative(s.Dir, t.Dir); inside && t.Dir != "" {
		for dir != "." {
			dir = path.Dir(dir)
			search(Tree{Dir: s.Dir, FS: os.DirFS(s.Dir)}, dir)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(found)) {
		all = append(all, manifest.Hazard{Name: "rules:" + name, OfPath: true, Reason: fmt.Sprintf(
			"Covey does not apply the access rules in %s, so anyone could get what they guard; list those files in %s and waive the rules, or give the route an authorizer",
			name, archive.IgnoreFile)})
	}
	return all
}
