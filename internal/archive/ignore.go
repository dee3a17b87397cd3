package archive

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// IgnoreFile is the name of the top-level file that lists patterns to exclude.
const IgnoreFile = ".coveyignore"

// alwaysIgnored lists what belongs to the developer's machine. It is excluded unless a
// later pattern includes it again.
var alwaysIgnored = []string{
	".git", ".hg", ".svn", ".DS_Store", "/" + IgnoreFile,
	"__pycache__", "*.pyc", ".venv/", ".pytest_cache/", ".mypy_cache/", "node_modules/.cache",
	".ruff_cache/", ".tox/", ".nox/", ".ipynb_checkpoints/", ".coverage", ".next/cache/", ".direnv/", "/.covey/",
	".idea/", ".vscode/", "*.swp", "*~", ".#*", "._*", "Thumbs.db",
	".aws-sam/", ".serverless/", ".wrangler/", ".terraform/",
	".env", ".env.*", ".envrc", ".dev.vars", ".npmrc", ".pypirc", ".netrc", ".git-credentials", ".ssh/", ".aws/",
}

// pattern is one line of an ignore file.
type pattern struct {
	match    *regexp.Regexp // matches paths relative to the root
	baseOnly bool           // match applies to the last element instead
	negated  bool
	dirOnly  bool
}

func (p pattern) applies(name string, isDir bool) bool {
	if p.baseOnly {
		name = path.Base(name)
	}
	return (isDir || !p.dirOnly) && p.match.MatchString(name)
}

// patterns is an ordered list in which the last match wins.
type patterns []pattern

// parsePatterns parses gitignore syntax. '#' starts a comment and '!' negates. A
// trailing '/' matches only directories, and any other '/' anchors the pattern to the
// root. '*', '?' and '[…]' match within one path element, and '**' matches across them.
// Files in an excluded directory cannot be included again.
func parsePatterns(lines []string) (patterns, error) {
	var all patterns
	for _, line := range lines {
		text := strings.TrimRight(line, " \t\r")
		if text == "" || strings.HasPrefix(text, "#") {
			continue
		}
		var p pattern
		if rest, ok := strings.CutPrefix(text, "!"); ok {
			p.negated = true
			text = rest
		}
		if rest, ok := strings.CutSuffix(text, "/"); ok {
			p.dirOnly = true
			text = rest
		}
		rest, anchored := strings.CutPrefix(text, "/")
		if rest == "" {
			return nil, fmt.Errorf("%q is not a valid pattern", line)
		}
		p.baseOnly = !anchored && !strings.Contains(rest, "/")
		re, err := regexp.Compile(globToRegexp(rest))
		if err != nil {
			return nil, fmt.Errorf("%q is not a valid pattern: %w", line, err)
		}
		p.match = re
		all = append(all, p)
	}
	return all, nil
}

// globToRegexp converts a glob to a regular expression.
func globToRegexp(glob string) string {
	var b strings.Builder
	b.WriteString("^")
	for glob != "" {
		switch {
		case strings.HasPrefix(glob, "**/"):
			b.WriteString("(?:[^/]+/)*")
			glob = glob[3:]
		case glob == "**":
			b.WriteString(".+")
			glob = ""
		case glob[0] == '*':
			b.WriteString("[^/]*")
			glob = strings.TrimLeft(glob, "*")
		case glob[0] == '?':
			b.WriteString("[^/]")
			glob = glob[1:]
		case glob[0] == '[' && len(glob) > 2 && strings.Contains(glob[2:], "]"):
			end := strings.IndexByte(glob[2:], ']') + 2
			class := strings.ReplaceAll(glob[1:end], `\`, `\\`)
			if rest, ok := strings.CutPrefix(class, "!"); ok {
				class = "^" + rest
			}
			b.WriteString("[" + class + "]")
			glob = glob[end+1:]
		case glob[0] == '\\' && len(glob) > 1:
			b.WriteString(regexp.QuoteMeta(glob[1:2]))
			glob = glob[2:]
		default:
			b.WriteString(regexp.QuoteMeta(glob[:1]))
			glob = glob[1:]
		}
	}
	return b.String() + "$"
}

// match reports whether the patterns select the path itself. If none applies, it returns
// otherwise.
func (ps patterns) match(name string, isDir, otherwise bool) bool {
	for _, p := range slices.Backward(ps) {
		if p.applies(name, isDir) {
			return !p.negated
		}
	}
	return otherwise
}

// covers reports whether the last pattern that matches a file, or any of its parent
// directories, selects it.
func (ps patterns) covers(name string) bool {
	for _, p := range slices.Backward(ps) {
		for at := name; at != "."; at = path.Dir(at) {
			if p.applies(at, at != name) {
				return !p.negated
			}
		}
	}
	return false
}

// isVirtualEnv recognizes a Python environment, whatever its name.
func isVirtualEnv(root fs.FS, dir string) bool {
	_, err := fs.Stat(root, dir+"/pyvenv.cfg")
	return err == nil
}

// ReadText returns a text file as UTF-8, or "" if it does not exist. It honors the byte
// order marks that Windows tools write.
func ReadText(root fs.FS, name string) (string, error) {
	text, err := fs.ReadFile(root, name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	text, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), text)
	return string(text), err
}

// Selects reports whether globs, such as those of a workspace, select a directory. They start at
// the root, and a later one that begins with '!' overrides an earlier one.
func Selects(globs []string, name string) (selected bool) {
	for _, glob := range globs {
		glob, negated := strings.CutPrefix(glob, "!")
		if matched, _ := regexp.MatchString(globToRegexp(path.Clean(glob)), name); matched { // an invalid glob selects nothing
			selected = !negated
		}
	}
	return selected
}

// Matcher returns a function that reports whether the text of a .gitignore ignores a file or a folder above it.
func Matcher(text string) (func(name string) bool, error) {
	ps, err := parsePatterns(strings.Split(text, "\n"))
	return ps.covers, err
}
