package archive

import (
	"fmt"
	"io/fs"
	"path"
	"strings"
)

// ignoreTree applies the ignore files in the folders of a tree. As in Git, a deeper file overrides those above it.
// It is not safe for concurrent use.
type ignoreTree struct {
	// read returns the patterns of a folder, whose path is empty or ends with a slash.
	read  func(dir string) (patterns, error)
	byDir map[string]patterns
}

// match is [patterns.match] for all the files above a path.
func (t *ignoreTree) match(name string, isDir, otherwise bool) (bool, error) {
	if t.byDir == nil {
		t.byDir = map[string]patterns{}
	}
	for end := 0; ; {
		dir := name[:end]
		rules, known := t.byDir[dir]
		if !known {
			var err error
			if rules, err = t.read(dir); err != nil {
				return false, err
			}
			t.byDir[dir] = rules
		}
		otherwise = rules.match(name[end:], isDir, otherwise)
		slash := strings.IndexByte(name[end:], '/')
		if slash < 0 {
			return otherwise, nil
		}
		end += slash + 1
	}
}

// ignoreFunc reports whether a file or a folder is left out.
type ignoreFunc func(name string, isDir bool) (bool, error)

// ignorer applies the defaults, then the ignore files, and last Exclude.
func (o Options) ignorer(root fs.FS) (ignoreFunc, error) {
	defaults, _ := parsePatterns(alwaysIgnored) // they are valid
	exclude, err := parsePatterns(o.Exclude)
	if err != nil {
		return nil, fmt.Errorf("exclude: %w", err)
	}
	tree := root
	if o.Project != nil {
		tree = o.Project
	}
	files := &ignoreTree{read: func(dir string) (patterns, error) {
		if o.OnlyTopIgnoreFile && dir != "" {
			return nil, nil
		}
		text, err := ReadText(tree, dir+IgnoreFile)
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", dir+IgnoreFile, err)
		}
		rules, err := parsePatterns(strings.Split(text, "\n"))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", dir+IgnoreFile, err)
		}
		return rules, nil
	}}
	return func(name string, isDir bool) (bool, error) {
		ignored := defaults.match(name, isDir, isDir && isVirtualEnv(root, name))
		ignored, err := files.match(path.Join(o.Dir, name), isDir, ignored)
		return exclude.match(name, isDir, ignored), err
	}, nil
}

// GitIgnored returns a function that names what makes Git ignore a file of a tree: the outermost ignored folder, with
// a final slash, or else the file itself. That function returns "" if Git does not ignore the file, and is not safe for concurrent use.
// excludes has the repository's other patterns, which any .gitignore overrides. The name of a folder ends with a slash.
func GitIgnored(tree fs.FS, excludes string) func(name string) string {
	files := &ignoreTree{read: func(dir string) (patterns, error) {
		text, _ := ReadText(tree, dir+".gitignore") // Git also goes on without a file that it cannot read
		if dir == "" {
			text = excludes + "\n" + text
		}
		return validPatterns(text), nil
	}}
	return func(name string) string {
		at := ""
		for element := range strings.SplitAfterSeq(name, "/") {
			at += element
			entry, isDir := strings.CutSuffix(at, "/")
			if ignored, _ := files.match(entry, isDir, false); ignored { // read returns no error
				return at
			}
		}
		return ""
	}
}
