package archive

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"

	"github.com/covey-dev/covey/internal/textfile"
)

// IgnoreFile is the name of the files that list patterns to exclude. As in Git, each applies from its own folder downwards.
const IgnoreFile = ".coveyignore"

// alwaysIgnored lists what belongs to the developer's machine. It is excluded unless a
// later pattern includes it again.
var alwaysIgnored = []string{
	".git", ".hg", ".svn", ".DS_Store", IgnoreFile,
	"__pycache__", "*.pyc", ".venv/", ".pytest_cache/", ".mypy_cache/", "node_modules/.cache",
	".ruff_cache/", ".tox/", ".nox/", ".ipynb_checkpoints/", ".coverage", ".next/cache/", ".direnv/", "/.covey/",
	".idea/", ".vscode/", "*.swp", "*~", ".#*", "._*", "Thumbs.db",
	".aws-sam/", ".serverless/", ".wrangler/", ".terraform/",
	".env", ".env.*", ".envrc", ".dev.vars", ".dev.vars.*", "local.settings.json", ".npmrc", ".pypirc", ".netrc", ".git-credentials", ".ssh/", ".aws/",
}

// pattern is one line of an ignore file.
type pattern struct {
	glob     string // matches paths relative to the root
	baseOnly bool   // glob applies to the last element instead
	negated  bool
	dirOnly  bool
}

func (p pattern) applies(name string, isDir bool) bool {
	if p.baseOnly {
		name = path.Base(name)
	}
	return (isDir || !p.dirOnly) && doublestar.MatchUnvalidated(p.glob, name)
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
		if strings.Contains(rest, "[:") && strings.Contains(rest, ":]") { // doublestar would take it for other characters
			return nil, fmt.Errorf("%q is not a valid pattern: use a range such as [0-9] instead of a named class", line)
		}
		p.glob = fromGitignore(rest)
		if !doublestar.ValidatePattern(p.glob) {
			return nil, fmt.Errorf("%q is not a valid pattern", line)
		}
		all = append(all, p)
	}
	return all, nil
}

// fromGitignore converts a glob of git to one of doublestar. Braces and an unclosed bracket are
// ordinary characters here, and a final /** matches only what is inside a directory.
func fromGitignore(glob string) string {
	glob = strings.NewReplacer(`\\`, `\\`, `\{`, `\{`, `\}`, `\}`, "{", `\{`, "}", `\}`).Replace(glob)
	if !strings.Contains(glob, "]") {
		glob = strings.NewReplacer(`\\`, `\\`, `\[`, `\[`, "[", `\[`).Replace(glob)
	}
	if strings.HasSuffix(glob, "/**") {
		glob += "/*"
	}
	return glob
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

// IgnoredByDefault reports whether a file is packed only if a pattern with '!' asks for it.
func IgnoredByDefault(name string) bool {
	defaults, _ := parsePatterns(alwaysIgnored) // they are valid
	return defaults.covers(name)
}

// isVirtualEnv recognizes a Python environment, whatever its name.
func isVirtualEnv(root fs.FS, dir string) bool {
	_, err := fs.Stat(root, dir+"/pyvenv.cfg")
	return err == nil
}

// ReadText returns a text file as UTF-8 with LF as its line ends, or "" if it does not exist. If the file
// has another encoding, it returns the text as well as the error; see [textfile.Decode].
func ReadText(root fs.FS, name string) (string, error) {
	raw, err := fs.ReadFile(root, name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	text, err := textfile.Decode(raw)
	if err != nil {
		err = &fs.PathError{Op: "read", Path: name, Err: err}
	}
	return textfile.WithLF(text), err
}

// Matcher returns a function that reports whether the text of a .gitignore ignores a file or a folder above it.
// As in git, an invalid line matches nothing.
func Matcher(text string) func(name string) bool { return validPatterns(text).covers }

// validPatterns parses the text of a .gitignore, and skips its invalid lines.
func validPatterns(text string) (all patterns) {
	for line := range strings.SplitSeq(text, "\n") {
		parsed, _ := parsePatterns([]string{line})
		all = append(all, parsed...)
	}
	return all
}
