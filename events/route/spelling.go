package route

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode"
)

// MaxOverrides is how many methods a request may name. Overrides stops after one more.
const MaxOverrides = 4

// A path with more readings than this, or with more bytes in them, counts as a bypass.
const maxReadings, maxReadingBytes = 64, 128 << 10

// Overrides returns the methods that Rails, Laravel and other frameworks would use instead of
// the request's own. It cannot see a field in the body.
func Overrides(r *http.Request) (methods []string) {
	add := func(list string) {
		for method := range strings.SplitSeq(list, ",") {
			if len(methods) <= MaxOverrides {
				methods = append(methods, strings.ToUpper(strings.TrimSpace(method)))
			}
		}
	}
	for _, name := range [...]string{"X-Http-Method-Override", "X-Http-Method", "X-Method-Override"} {
		for _, value := range r.Header[name] {
			add(value)
		}
	}
	if query := r.URL.RawQuery; strings.Contains(query, "method") || strings.Contains(query, "%") {
		for pair := range strings.FieldsFuncSeq(query, func(c rune) bool { return c == '&' || c == ';' }) {
			name, value, _ := strings.Cut(pair, "=")
			name, _ = url.QueryUnescape(name)
			// PHP skips leading spaces, and reads a dot in a name as an underscore.
			name = strings.TrimLeft(name, " ")
			if name == "_method" || name == ".method" {
				value, _ = url.QueryUnescape(value)
				add(value)
			}
		}
	}
	return methods
}

// checkPath rejects a path that is invalid, or in which any server could find a dot segment.
// That could leave the route altogether.
func checkPath(escaped string) error {
	if escaped == "" || escaped[0] != '/' {
		return fmt.Errorf("%w: it does not start with a slash", ErrPath)
	}
	if strings.ContainsFunc(escaped, func(c rune) bool { return c <= ' ' || c == 0x7f || c == '#' }) {
		return fmt.Errorf("%w: it has a space, a # or a control character", ErrPath)
	}
	if !strings.ContainsAny(escaped, `%\`) && !strings.Contains(escaped, "/.") {
		return nil
	}
	text, err := url.PathUnescape(escaped)
	if err != nil || strings.Contains(text, "\x00") {
		return fmt.Errorf("%w: it has invalid encoding or a NUL byte", ErrPath)
	}
	for segment := range strings.FieldsFuncSeq(withoutControls(text), func(c rune) bool { return c == '/' || c == '\\' }) {
		if name := beforeSemicolon(segment); name == "." || name == ".." {
			return fmt.Errorf("%w: it has a dot segment", ErrPath)
		}
	}
	return nil
}

// readings returns the paths that servers may take a valid path for, including itself. It
// reports false if there are too many.
//
// The most lenient reading alone would not do. It may select a public exception, while a server
// with only some of the habits selects the private route around that.
func readings(path string) ([]string, bool) {
	habits := [...]func(string) string{
		beforeSemicolon, // Fastify 4
		func(p string) string { return mapSegments(p, beforeSemicolon) }, // Tomcat
		func(p string) string { return mapSegments(p, dropControls) },
		func(p string) string { return strings.ReplaceAll(p, `\`, "/") }, // WHATWG URLs
		func(p string) string { return unescape(p, "%2F", "/") },         // WSGI and ASGI
		func(p string) string { return unescape(p, "%5C", `\`) },
		func(p string) string { return unescape(p, "%3B", ";") },
		func(p string) string { return "/" + strings.TrimLeft(p, "/") }, // Python's http.server
		withoutHost, // new URL(path, base), and Python's urlparse
		mergeFinalSlashes,
		mergeSlashes, // nginx and Rails
	}
	all := []string{path}
	size := len(path)
	for i := 0; i < len(all); i++ {
		for _, habit := range habits {
			if next := habit(all[i]); !slices.Contains(all, next) {
				all = append(all, next)
				size += len(next)
			}
			if len(all) > maxReadings || size > maxReadingBytes {
				return nil, false
			}
		}
	}
	return all, true
}

// Spellings returns the decoded paths that servers may take a valid path for, each with and without a
// final slash. Compare them by [FoldCase]. It reports false if there are too many.
func Spellings(path string) (all []string, complete bool) {
	found, complete := readings(cmp.Or(path, "/"))
	for _, reading := range found {
		bare := strings.TrimSuffix(decode(reading), "/")
		all = append(all, bare, bare+"/")
	}
	return all, complete
}

// hasOneReading is a quick test that spares most paths the call of readings.
func hasOneReading(path string) bool {
	return !strings.ContainsAny(path, `%\;`) && !strings.Contains(path, "//")
}

func beforeSemicolon(text string) string {
	before, _, _ := strings.Cut(text, ";")
	return before
}

func mapSegments(path string, change func(string) string) string {
	var changed strings.Builder
	changed.Grow(len(path))
	for segment := range strings.SplitSeq(path[1:], "/") {
		changed.WriteByte('/')
		changed.WriteString(change(segment))
	}
	return changed.String()
}

// dropControls removes the control characters from an escaped segment.
func dropControls(segment string) string {
	text := decode(segment)
	if !strings.ContainsFunc(text, unicode.IsControl) {
		return segment
	}
	return url.PathEscape(withoutControls(text))
}

func withoutControls(text string) string {
	return strings.Join(strings.FieldsFunc(text, unicode.IsControl), "")
}

func unescape(path, escape, text string) string {
	path = strings.ReplaceAll(path, escape, text)
	return strings.ReplaceAll(path, strings.ToLower(escape), text)
}

// withoutHost reads //host/path as a URL that lacks its scheme.
func withoutHost(path string) string {
	if !strings.HasPrefix(path, "//") {
		return path
	}
	_, rest, _ := strings.Cut(strings.TrimLeft(path, "/"), "/")
	return "/" + rest
}

func mergeFinalSlashes(path string) string {
	if !strings.HasSuffix(path, "//") {
		return path
	}
	return strings.TrimRight(path, "/") + "/"
}

func mergeSlashes(path string) string {
	for strings.Contains(path, "//") {
		path = strings.ReplaceAll(path, "//", "/")
	}
	return path
}

// keepEscapes keeps the escaped ASCII characters of a valid path from being decoded. Express
// compares literals before it decodes, so it does not take /%6Cogin for /login.
func keepEscapes(path string) string {
	if !strings.Contains(path, "%") {
		return path
	}
	var kept strings.Builder
	for i := range len(path) {
		kept.WriteByte(path[i])
		if path[i] == '%' && path[i+1] < '8' {
			kept.WriteString("25")
		}
	}
	return kept.String()
}

// FoldCase is the same for all texts that a server may compare as equal when it ignores case.
func FoldCase(text string) string {
	return strings.Map(func(c rune) rune { return unicode.ToLower(unicode.ToUpper(c)) }, text)
}
