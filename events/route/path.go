package route

import (
	"fmt"
	"net/url"
	"strings"
	"unicode/utf8"
)

// checkPath rejects ambiguous paths that a proxy, the router and a function might
// interpret differently.
func checkPath(escaped string) error {
	if escaped == "" || escaped[0] != '/' {
		return fmt.Errorf("%w: it does not start with a slash", ErrPath)
	}
	plain := true
	for i := range len(escaped) {
		switch c := escaped[i]; {
		case c <= ' ' || c == 0x7f || c == '\\':
			return fmt.Errorf("%w: it has a backslash, a space or a control character", ErrPath)
		case c == '%' || c == '.' || c >= utf8.RuneSelf, c == '/' && i > 0 && escaped[i-1] == '/':
			plain = false
		}
	}
	if plain {
		return nil
	}
	for rest, more := escaped[1:], true; more; {
		var segment string
		segment, rest, more = strings.Cut(rest, "/")
		if segment == "" && more {
			return fmt.Errorf("%w: it has two slashes in a row", ErrPath)
		}
		text, err := url.PathUnescape(segment)
		if err != nil || !utf8.ValidString(text) {
			return fmt.Errorf("%w: it has invalid encoding", ErrPath)
		}
		// Some servers strip everything after a semicolon, which exposes the dot
		// segment.
		if before, _, _ := strings.Cut(text, ";"); before == "." || before == ".." {
			return fmt.Errorf("%w: it has a dot segment", ErrPath)
		}
		if strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r == 0x7f || r == '/' || r == '\\' }) {
			return fmt.Errorf("%w: it has an encoded slash, backslash or control character", ErrPath)
		}
	}
	return nil
}

// decode unescapes part of a path that passed checkPath.
func decode(escaped string) string {
	if !strings.Contains(escaped, "%") {
		return escaped
	}
	text, _ := url.PathUnescape(escaped) // validated by checkPath
	return text
}
