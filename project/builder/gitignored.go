package builder

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/project"
	"github.com/covey-dev/covey/project/manifest"
	"github.com/covey-dev/covey/project/tool"
)

// This file finds the public files that their owner keeps out of Git. People do that to what is private, and to what a build makes.

// anyFile is a name that only a pattern for every file matches.
const anyFile = "any-file"

var (
	// styleName matches what only browsers have a use for.
	styleName      = regexp.MustCompile(`(?i)\.(css|wasm|woff2?|ttf)$`)
	javaScriptName = regexp.MustCompile(`(?i)\.[cm]?js$`)
	// bundleName matches the path of a script that a bundler or a package manager has written.
	bundleName = regexp.MustCompile(`(?i)(^|/)(dist|build|out|bundles?|node_modules|vendor)/|(^|[/.-])(min|bundle|chunk)\.[^/]*$`)
)

// gitView is what Git makes of a tree. Its methods take the names of the tree's files.
type gitView struct {
	// dir is the tree's path from the top of the repository.
	dir      string
	patterns func(name string) string
	// served has the files that visitors get.
	served map[string]bool
}

// gitViewOf reads the patterns itself, because a project that was copied without its repository still means them.
func (s *Source) gitViewOf(ctx context.Context, t Tree) gitView {
	root := cmp.Or(s.Selection.Root, t.Dir)
	if _, inside := project.Relative(root, t.Dir); !inside {
		root = t.Dir
	}
	top, excludes := repositoryOf(ctx, root)
	patterns := archive.GitIgnored(os.DirFS(top), excludes)
	if name, _ := project.Relative(top, root); name != "." && patterns(name+"/") != "" { // the project is no part of that repository
		top, patterns = root, archive.GitIgnored(os.DirFS(root), "")
	}
	above, _ := project.Relative(top, root)
	below, _ := project.Relative(root, t.Dir)
	g := gitView{dir: path.Join(above, below), patterns: patterns, served: map[string]bool{}}
	for _, f := range t.Files {
		if hidden := strings.Contains("/"+strings.Replace(f.Name, ".well-known/", "", 1), "/."); !hidden || !t.hides {
			g.served[f.Name] = true
		}
	}
	return g
}

// repositoryOf returns the top of the Git repository that has a folder, and the patterns that apply there besides those of
// .gitignore files. Without a repository, the top is the outermost folder with such a file.
func repositoryOf(ctx context.Context, dir string) (top, excludes string) {
	for above := range project.Ancestors(project.RealPath(dir)) {
		if !project.Exists(filepath.Join(above, ".git")) {
			continue
		}
		home, _ := os.UserHomeDir() // without one, the user has no patterns
		config := cmp.Or(os.Getenv("XDG_CONFIG_HOME"), filepath.Join(home, ".config"))
		for _, file := range []string{
			cmp.Or(tool.Git(ctx, above, "config", "--path", "core.excludesFile"), filepath.Join(config, "git/ignore")),
			cmp.Or(tool.Git(ctx, above, "rev-parse", "--git-path", "info/exclude"), ".git/info/exclude"),
		} {
			text, _ := project.ReadText(filepath.Split(project.Resolve(above, file))) // Git also goes on without it
			excludes += text + "\n"
		}
		return above, excludes
	}
	top, _ = project.Outermost(dir, ".gitignore")
	return top, ""
}

// ignoredAs returns the file, or the outermost folder above it, that a pattern matches. It returns "" for none, and for the tree itself.
func (g gitView) ignoredAs(name string) string {
	return strings.TrimPrefix(g.patterns(path.Join(g.dir, name)), g.dir+"/")
}

// isOutput reports whether the patterns cover all that a folder has, or could have. They then say nothing about any one file.
func (g gitView) isOutput(folder string) bool {
	for name := range g.served {
		if g.ignoredAs(name) == "" && !strings.HasPrefix(path.Base(name), ".") { // such as .gitkeep
			return false
		}
	}
	return g.ignoredAs(path.Join(folder, anyFile)) != ""
}

// isBuilt reports whether an ignored file is made for browsers. A script needs evidence, because config.js is where people keep their keys.
func (g gitView) isBuilt(name string) bool {
	if original, isMap := strings.CutSuffix(name, ".map"); isMap {
		return styleName.MatchString(original) || javaScriptName.MatchString(original) && g.served[original]
	} else if !javaScriptName.MatchString(name) {
		return styleName.MatchString(name)
	}
	stem, other := strings.TrimSuffix(name, path.Ext(name)), path.Join(path.Dir(name), anyFile)
	byType := g.ignoredAs(other+path.Ext(name)) != "" && g.ignoredAs(other) == ""
	// If Git ignores dist/config.js but not dist, the folder's name is not the reason.
	ignored := g.ignoredAs(name)
	if ignored == name && g.ignoredAs(other) == "" {
		ignored = path.Base(name)
	}
	return byType || bundleName.MatchString(ignored) || bundleName.MatchString(path.Base(name)) ||
		slices.ContainsFunc([]string{name + ".map", stem + ".ts", stem + ".tsx", stem + ".jsx"}, func(source string) bool { return g.served[source] })
}

// gitIgnoredHazards names those of some files that Git ignores and does not track.
func (s *Source) gitIgnoredHazards(ctx context.Context, t Tree, names []string) (all []manifest.Hazard) {
	if t.Dir == "" {
		return nil
	}
	g := s.gitViewOf(ctx, t)
	names = slices.DeleteFunc(names, func(name string) bool { return !g.served[name] || g.ignoredAs(name) == "" || g.isBuilt(name) })
	if len(names) == 0 || g.isOutput(t.Folder) {
		return nil
	}
	tracked := map[string]bool{}
	for name := range strings.SplitSeq(tool.Git(ctx, t.Dir, "ls-files", "-z", "--recurse-submodules"), "\x00") {
		tracked[name] = true
	}
	seen := map[string]bool{}
	for _, name := range names {
		ignored := g.ignoredAs(name)
		if tracked[name] || seen[ignored] {
			continue
		}
		seen[ignored] = true
		all = append(all, manifest.Hazard{Name: "gitignored:" + s.nameOf(t, ignored), OfPath: true, Reason: fmt.Sprintf(
			"anyone could download %s, although Git ignores it; waive it if the site needs it, or else list it in %s", s.nameOf(t, name), archive.IgnoreFile)})
	}
	return all
}
