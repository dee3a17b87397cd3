package manifest

import (
	"regexp"
	"slices"
	"strings"
)

// SetKey replaces a top-level key in a manifest's text with block, or else appends block. It
// keeps all other lines, and returns an error if the result is invalid.
func SetKey(text []byte, key, block string) ([]byte, error) {
	text = slices.Clone(text)
	if len(text) > 0 && !strings.HasSuffix(string(text), "\n") {
		text = append(text, '\n')
	}
	// A value continues on the lines that are indented or are items of a list.
	at := regexp.MustCompile(`(?m)^` + key + `:.*\n((\s*\n|#.*\n)*[ \t\]-].*\n)*`).FindIndex(text)
	if at == nil {
		at = []int{len(text), len(text)}
	}
	text = slices.Replace(text, at[0], at[1], []byte(block)...)
	_, err := Parse(FileName, text)
	return text, err
}
