package textfile

import (
	"fmt"
	"strings"
	"unicode"
)

// FalseSpace finds the first character of a YAML text that looks like a space, but is none to a parser. It returns
// a clause that names it, or "". A block of text may have such characters, so tell the user only if the file is invalid.
func FalseSpace(yaml []byte) string {
	for i, text := range strings.Split(WithLF(yaml), "\n") {
		if strings.HasPrefix(strings.TrimLeft(text, " -"), "\t") {
			return fmt.Sprintf("line %d is indented with a tab, but YAML needs spaces", i+1)
		}
		if end := strings.IndexAny(text, `#"'`); end >= 0 {
			text = text[:end] // a comment or a quoted value may have any character
		}
		for _, c := range text {
			if name := nameOfSpace(c); name != "" {
				return fmt.Sprintf("line %d has %s (%U), but YAML needs a plain one", i+1, name, c)
			}
		}
	}
	return ""
}

// nameOfSpace returns "" for a plain space, and for a character that can be seen.
func nameOfSpace(c rune) string {
	switch {
	case c == '\u00a0', c == '\u202f':
		return "a no-break space"
	case c == '\u200b':
		return "a zero-width space"
	case c != ' ' && unicode.Is(unicode.Zs, c):
		return "a typographic space"
	}
	return ""
}
