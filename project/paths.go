package project

import (
	"cmp"
	"iter"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/bmatcuk/doublestar/v4"
)

// RealPath returns an absolute path without links, as the tools see it. The parents of a link are not
// its workspace. A path that cannot be resolved stays as it is, and reading it reports why.
func RealPath(path string) string {
	here, _ := os.Getwd()
	if !filepath.IsAbs(path) && here != "" {
		path = here + string(filepath.Separator) + path // Join would drop a link before ".."
	}
	resolved, _ := filepath.EvalSymlinks(path)
	return cmp.Or(resolved, path)
}

// Resolve returns path, interpreted relative to dir.
func Resolve(dir, path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(dir, path)
}

// Exists reports whether a path leads to a file or a folder that this user can see.
func Exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// IsWithin reports whether path is dir, or lies below it. It does not resolve links.
func IsWithin(dir, path string) bool {
	name, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(name)
}

// Ancestors yields dir and the directories above it. Like the tools, it does not stop at a repository's
// root, because a member of a workspace may be a submodule.
func Ancestors(dir string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for at := dir; yield(at) && at != filepath.Dir(at); {
			at = filepath.Dir(at)
			if info, err := os.Stat(at); err == nil && info.Mode()&os.ModeSticky != 0 {
				return // any user can put a project there, as in /tmp
			}
		}
	}
}

// Outermost returns the highest of a folder's ancestors that has a file, or else that folder, and the folder's path from there.
// If the folder is reached by a link, it looks above the link first, and then above its target.
func Outermost(dir, file string) (top, name string) {
	top, name = dir, "."
	for _, start := range []string{filepath.Clean(Resolve(RealPath("."), dir)), RealPath(dir)} {
		for above := range Ancestors(start) {
			if above != start && Exists(filepath.Join(above, file)) {
				top = above
				name, _ = Relative(above, start)
			}
		}
		if name != "." {
			break
		}
	}
	return top, name
}

// IsMember reports whether a workspace's patterns select dir. A later one that begins with '!' overrides an earlier one.
func IsMember(root, dir string, patterns []string) (selected bool) {
	name, _ := filepath.Rel(root, dir) // both are absolute
	for _, pattern := range patterns {
		pattern, negated := strings.CutPrefix(pattern, "!")
		if MatchesGlob(path.Clean(pattern), filepath.ToSlash(name)) {
			selected = !negated
		}
	}
	return selected
}

// MatchesGlob adds to doublestar the groups that npm's globs have: @(a|b) is one of a and b, and
// !(a|b) is any other name. An invalid glob matches nothing.
func MatchesGlob(glob, name string) bool {
	m := regexp.MustCompile(`^(.*?)([@+*?!])\(([^()]*)\)(.*)$`).FindStringSubmatch(glob)
	if m == nil {
		matched, _ := doublestar.Match(glob, name)
		return matched
	}
	before, after := m[1], m[4]
	listed := MatchesGlob(before+"{"+strings.ReplaceAll(m[3], "|", ",")+"}"+after, name)
	if m[2] == "!" {
		return !listed && MatchesGlob(before+"*"+after, name)
	}
	return listed
}
