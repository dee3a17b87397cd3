package archive

import (
	"fmt"
	"regexp"
	"strings"
)

// IgnoreFile is the name of the top-level file that lists patterns to exclude.
const IgnoreFile = ".coveyignore"

// alwaysIgnored lists version control data and tool caches. They are excluded unless a
// later pattern includes them again.
var alwaysIgnored = []string{
	".git", ".hg", ".svn", ".DS_Store", "/" + IgnoreFile,
	"__pycache__", "*.pyc", ".venv/", ".pytest_cache/", ".mypy_cache/", "node_modules/.cache",
}

// pattern is one line of an ignore file.
type pattern struct {
	match   *regexp.Regexp // matches paths relative to the root
	negated bool
	dirOnly bool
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
			p.negated, text = true, rest
		}
		if rest, ok := strings.CutSuffix(text, "/"); ok {
			p.dirOnly, text = true, rest
		}
		rest, anchored := strings.CutPrefix(text, "/")
		if rest == "" {
			return nil, fmt.Errorf("%q is not a valid pattern", line)
		}
		if !anchored && !strings.Contains(rest, "/") {
			rest = "**/" + rest
		}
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

// ignored reports whether the path itself is excluded. The caller must skip the
// contents of excluded directories.
func (ps patterns) ignored(name string, isDir bool) bool {
	out := false
	for _, p := range ps {
		if (isDir || !p.dirOnly) && p.match.MatchString(name) {
			out = !p.negated
		}
	}
	return out
}

// covers reports whether the patterns match a file or any of its parent directories.
func (ps patterns) covers(name string) bool {
	for end, c := range name {
		if c == '/' && ps.ignored(name[:end], true) {
			return true
		}
	}
	return ps.ignored(name, false)
}
