package manifest

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/covey-dev/covey/internal/fsync"
	"github.com/covey-dev/covey/internal/textfile"
	"github.com/covey-dev/covey/node/client/wire"
)

// SetKey replaces a top-level key in a manifest's text with block, or else appends block. It
// keeps all other lines, and returns an error if the result is invalid.
func SetKey(text []byte, key, block string) ([]byte, error) {
	text = replaceKey(text, key, block)
	_, err := Parse(FileName, text)
	return text, err
}

func replaceKey(text []byte, key, block string) []byte {
	text = slices.Clone(text)
	if len(text) > 0 && !strings.HasSuffix(string(text), "\n") {
		text = append(text, '\n')
	}
	start, end := spanOf(text, key)
	return slices.Replace(text, start, end, []byte(block)...)
}

// spanOf returns where a top-level key and its value are in a manifest's text, or else the end of the text.
func spanOf(text []byte, key string) (start, end int) {
	// A value continues on the lines that are indented or are items of a list.
	at := regexp.MustCompile(`(?m)^` + key + `:.*\n((\s*\n|#.*\n)*[ \t\]-].*(\n|\z))*`).FindIndex(text)
	if at == nil {
		return len(text), len(text)
	}
	return at[0], at[1]
}

// Line returns a setting as it stands in a manifest, below its reason.
func Line(s wire.ProposedSetting) string {
	reason := strings.Join(strings.Fields(s.Reason), " ") // it may name a file, and a line break would end the comment
	if variable, ok := strings.CutPrefix(s.Name, "env."); ok {
		return fmt.Sprintf("# %s\nenv: {%s: %q}\n", reason, variable, s.Value)
	}
	value, _ := yaml.Marshal(s.Value) // any string can be encoded
	return fmt.Sprintf("# %s\n%s: %s", reason, s.Name, value)
}

// Set is like [SetKey] for a proposed setting. A variable joins the others, and must be new.
func Set(text []byte, s wire.ProposedSetting) ([]byte, error) {
	variable, isVariable := strings.CutPrefix(s.Name, "env.")
	if !isVariable {
		return SetKey(text, regexp.QuoteMeta(s.Name), Line(s))
	}
	entry := fmt.Sprintf("%s: %q", variable, s.Value)
	var at int
	if flow := regexp.MustCompile(`(?m)^env:\s*\{`).FindIndex(text); flow != nil {
		at = flow[1]
		entry += ", "
	} else if block := regexp.MustCompile(`(?m)^env:.*\n(?:\s*\n|\s*#.*\n)*( +)`).FindSubmatchIndex(text); block != nil {
		at = block[1]
		entry += "\n" + string(text[block[2]:block[3]])
	} else {
		return SetKey(text, "env", Line(s))
	}
	text = slices.Insert(slices.Clone(text), at, []byte(entry)...)
	_, err := Parse(FileName, text)
	return text, err
}

// Edit replaces the manifest at path, which need not exist, with what change makes of its text. After any error,
// the file is as it was. A link to the file stays a link.
func Edit(path string, change func(text []byte) ([]byte, error)) error {
	text, err := textfile.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if text, err = change(text); err != nil {
		return err
	}
	mode := fs.FileMode(0o644)
	if info, err := os.Stat(path); err == nil {
		mode = info.Mode().Perm()
	}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	return fsync.ReplaceWithMode(path, mode, func(w io.Writer) error {
		_, err := w.Write(text)
		return err
	})
}
