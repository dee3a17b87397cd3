package route

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode"
)

// MaxOverrides is how many methods a request may name. Overrides stops after one more.
const MaxOverrides = 4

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
			// PHP reads a dot in a name as an underscore.
			if name, _ = url.QueryUnescape(name); name == "_method" || name == ".method" {
				value, _ = url.QueryUnescape(value)
				add(value)
			}
		}
	}
	return methods
}

// normalize returns the path as the most lenient server would read it: with encoded slashes
// and backslashes as separators, and without empty segments or control characters. It
// rejects dot segments, which could leave the route altogether.
func normalize(escaped string) (string, error) {
	if escaped == "" || escaped[0] != '/' {
		return "", fmt.Errorf("%w: it does not start with a slash", ErrPath)
	}
	if strings.ContainsFunc(escaped, func(c rune) bool { return c <= ' ' || c == 0x7f || c == '#' }) {
		return "", fmt.Errorf("%w: it has a space, a # or a control character", ErrPath)
	}
	if !strings.ContainsAny(escaped, `%\`) && !strings.Contains(escaped, "//") && !strings.Contains(escaped, "/.") {
		return escaped, nil
	}
	text, err := url.PathUnescape(escaped)
	if err != nil || strings.Contains(text, "\x00") {
		return "", fmt.Errorf("%w: it has invalid encoding or a NUL byte", ErrPath)
	}
	text = strings.ReplaceAll(strings.Join(strings.FieldsFunc(text, unicode.IsControl), ""), `\`, "/")
	var normal strings.Builder
	for segment := range strings.FieldsFuncSeq(text, func(c rune) bool { return c == '/' }) {
		// Some servers strip everything after a semicolon, which exposes the dot segment.
		if before, _, _ := strings.Cut(segment, ";"); before == "." || before == ".." {
			return "", fmt.Errorf("%w: it has a dot segment", ErrPath)
		}
		normal.WriteString("/" + url.PathEscape(segment))
	}
	if strings.HasSuffix(text, "/") {
		normal.WriteByte('/')
	}
	return normal.String(), nil
}

// bypasses reports whether a server could mistake a path, which matched r, for that of a
// guarded route. normal is the result of normalize.
func (t *Table) bypasses(r *Route, method, path, normal string) bool {
	if normal != path {
		if m, err := t.match(method, normal); err == nil && m.Route != r && m.Route.Guarded {
			return true
		}
	}
	if r.Guarded || !t.guarded {
		return false
	}
	// A less specific route does not count, because r is an intended exception to it.
	var m Match
	return t.folded.find(method, fold(decode(normal))[1:], 0, &m) && m.Route.Guarded && specificity(m.Route) > specificity(r)
}

// fold removes from a decoded path what common servers ignore: Express ignores case and a
// final slash, and Tomcat what follows a semicolon. It escapes percent signs again.
func fold(path string) string {
	var segments []string
	for segment := range strings.SplitSeq(strings.ToLower(path), "/") {
		if segment, _, _ = strings.Cut(segment, ";"); segment != "" {
			segments = append(segments, strings.ReplaceAll(segment, "%", "%25"))
		}
	}
	return "/" + strings.Join(segments, "/")
}

// addFolded adds one of a route's paths to the trie of folded paths. Where several routes
// fold to the same path, a guarded one comes first.
func (t *Table) addFolded(r *Route, path string) error {
	n, _, err := t.folded.insert(fold(path))
	switch {
	case err != nil:
	case r.Guarded:
		n.routes, t.guarded = slices.Insert(n.routes, 0, leaf{method: r.method(), route: r}), true
	default:
		n.routes = append(n.routes, leaf{method: r.method(), route: r})
	}
	return err
}

// specificity returns a key that sorts the paths of routes from general to specific.
func specificity(r *Route) (key string) {
	for segment := range strings.SplitSeq(r.Path, "/") {
		switch {
		case segment == "":
		case r.Path == Default, strings.HasSuffix(segment, "+}"), strings.HasSuffix(segment, "*}"):
			return key
		case segment[0] == '{':
			key += "2"
		default:
			key += "3"
		}
	}
	return key + "1"
}
