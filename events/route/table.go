// Package route matches HTTP requests to routes by method and path. It also handles
// CORS preflight requests and static responses, which need no function.
//
// A path can be literal (/orders) or have parameters (/orders/{id}). A final {path+}
// matches one or more segments. A final {path*} matches zero or more, so /site/{path*}
// also matches /site and /site/.
//
// The most specific route wins. Comparing segments from the left, a literal beats a
// parameter, which beats {path+}. A specific method beats ANY. The $default route
// matches all remaining requests, and a GET route also matches HEAD. Slashes count, unless the
// route's [Gateway] ignores them.
//
// A guard is what a route checks: a token, a signature, an authorizer or a schema. A reading is one way in which a
// server may understand a request's path.
package route

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// Errors returned by Match.
var (
	ErrNotFound = errors.New("no route matches this path")
	ErrPath     = errors.New("invalid path")
)

// MethodError means that the path has routes, but none for the request's method.
type MethodError struct {
	Allow []string // sorted, for the Allow header
}

func (e *MethodError) Error() string { return "the path allows only " + strings.Join(e.Allow, ", ") }

// Any matches every method. An empty method is equivalent.
const Any = "ANY"

// Default is the path of the fallback route.
const Default = "$default"

// Route binds a method and a path to a function, or to a static response.
type Route struct {
	Method string
	Path   string
	Target string // an opaque value for the caller, such as a function name
	Static *Static
	// Guard names the checks that the route's requests pass, or is empty. No spelling of the
	// route's path may reach a route with a different guard, except that "a+b" includes "a".
	Guard string
	// Files means that the route serves static files.
	Files bool
	// Closed makes the route's requests fail with ErrNotFound, instead of reaching a less specific
	// route. An open route for the same requests replaces it.
	Closed bool
	// Gateway makes the route match paths with the extra slashes that this front end ignores.
	Gateway Gateway
}

// String returns the route key used in Lambda events, such as GET /orders/{id}.
func (r *Route) String() string {
	if r.Path == Default {
		return Default
	}
	return r.method() + " " + r.Path
}

func (r *Route) method() string {
	if r.Method == "" {
		return Any
	}
	return r.Method
}

// Static is a response that needs no function.
type Static struct {
	Status int
	Header http.Header
	Body   []byte
}

// maxParameters limits the parameters in a path, so that Match need not allocate.
const maxParameters = 8

// Match is a matched route with its parameter values.
type Match struct {
	Route *Route
	// Path is the path that the route's function must get. It lacks the leading slashes that the gateway ignores.
	Path   string
	names  []string
	values [maxParameters]string
}

// Parameter returns the value of a path parameter, or "". It is decoded, except for a REST API.
func (m *Match) Parameter(name string) string {
	if i := slices.Index(m.names, name); i >= 0 {
		return m.value(i)
	}
	return ""
}

// Parameters returns all parameters; nil if the path has none.
func (m *Match) Parameters() map[string]string {
	if len(m.names) == 0 {
		return nil
	}
	all := make(map[string]string, len(m.names))
	for i, name := range m.names {
		all[name] = m.value(i)
	}
	return all
}

func (m *Match) value(i int) string {
	if m.Route.Gateway == RESTAPI {
		return m.values[i]
	}
	return decode(m.values[i])
}

// Table holds the routes of an app. It is immutable and safe for concurrent use.
type Table struct {
	root     node
	folded   node // the same routes without regard to case and a final slash
	guarded  bool // some route has a guard
	depth    int  // the most segments in a route's path
	fallback *Route
	cors     *CORS
}

// node is one path segment in the route trie.
type node struct {
	text      map[string]*node
	parameter *node
	rest      *node // {path+}
	routes    []leaf
}

// leaf is a route with its parameter names in path order.
type leaf struct {
	method string
	route  *Route
	names  []string
}

// New builds a table, or reports every invalid or conflicting route. A nil cors
// disables CORS handling.
func New(routes []Route, cors *CORS) (*Table, error) {
	t := &Table{cors: cors}
	var errs []error
	if cors != nil {
		errs = append(errs, cors.Validate())
	}
	for _, closed := range []bool{false, true} { // closed routes take only what the others leave
		for _, r := range routes {
			if r.Closed != closed {
				continue
			}
			if err := t.add(&r); err != nil {
				errs = append(errs, fmt.Errorf("route %s: %w", r.String(), err))
			}
		}
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	return t, nil
}

func (t *Table) add(r *Route) error {
	if r.Static != nil && (r.Static.Status < 200 || r.Static.Status > 599) {
		return fmt.Errorf("static response status %d must be between 200 and 599", r.Static.Status)
	}
	method := r.method()
	if strings.ContainsFunc(method, func(c rune) bool { return c < 'A' || c > 'Z' }) {
		return errors.New("the method must consist of uppercase letters")
	}
	if r.Path == Default && r.Closed { // no route is less specific
		return nil
	}
	t.depth = max(t.depth, strings.Count(r.Path, "/"))
	t.guarded = t.guarded || r.Guard != ""
	if r.Path == Default {
		if t.fallback != nil {
			return errors.New("is defined twice")
		}
		if method != Any {
			return errors.New("matches every method; omit the method")
		}
		t.fallback = r
		return nil
	}
	for _, path := range expand(r.Path) {
		n, names, err := t.root.insert(path)
		if err != nil {
			return err
		}
		if i := slices.IndexFunc(n.routes, func(b leaf) bool { return b.method == method }); i >= 0 {
			if r.Closed {
				continue
			}
			return fmt.Errorf("matches the same requests as %s", n.routes[i].route)
		}
		n.routes = append(n.routes, leaf{method, r, names})
		if err := t.addFolded(r, path); err != nil {
			return err
		}
	}
	return nil
}

// expand returns the paths that a path ending in {name*} is shorthand for.
func expand(path string) []string {
	before, isAll := strings.CutSuffix(path, "*}")
	i := strings.LastIndex(before, "/{")
	if !isAll || i < 0 {
		return []string{path}
	}
	all := []string{before + "+}", path[:i+1]}
	if i > 0 {
		all = append(all, path[:i])
	}
	return all
}

// insert returns the node for a path, creating it if necessary.
func (n *node) insert(path string) (end *node, names []string, err error) {
	if !strings.HasPrefix(path, "/") {
		return nil, nil, errors.New("the path does not start with a slash")
	}
	segments := strings.Split(path[1:], "/")
	for i, segment := range segments {
		name, isParameter := strings.CutPrefix(segment, "{")
		if !isParameter {
			if err := checkLiteral(segment, i == len(segments)-1); err != nil {
				return nil, nil, err
			}
			if n.text == nil {
				n.text = map[string]*node{}
			}
			n = child(n.text, segment)
			continue
		}
		name, closed := strings.CutSuffix(name, "}")
		name, rest := strings.CutSuffix(name, "+")
		switch {
		case !closed || name == "" || strings.ContainsAny(name, "{}+*"):
			return nil, nil, fmt.Errorf("%s is neither {name} nor, at the end, {name+} or {name*}", segment)
		case slices.Contains(names, name):
			return nil, nil, fmt.Errorf("parameter %s appears twice", name)
		case len(names) == maxParameters:
			return nil, nil, fmt.Errorf("has more than %d parameters", maxParameters)
		case rest && i != len(segments)-1:
			return nil, nil, fmt.Errorf("%s must be the last segment", segment)
		}
		names = append(names, name)
		next := &n.parameter
		if rest {
			next = &n.rest
		}
		if *next == nil {
			*next = &node{}
		}
		n = *next
	}
	return n, names, nil
}

func child(of map[string]*node, segment string) *node {
	if of[segment] == nil {
		of[segment] = &node{}
	}
	return of[segment]
}

// checkLiteral rejects literal segments that no request could match.
func checkLiteral(segment string, last bool) error {
	dots := segment == "." || segment == ".."
	if segment == "" && !last || dots {
		return errors.New("the path has an empty segment or a dot segment")
	}
	if strings.ContainsAny(segment, "{}%?#\\ ") {
		return fmt.Errorf("segment %q: literals must not be encoded, and a parameter must be a whole segment", segment)
	}
	return nil
}

// Match finds the route for a request. path must still be escaped (URL.EscapedPath) so
// that it is decoded exactly once. The error is ErrNotFound, a *MethodError or a
// wrapped ErrPath.
func (t *Table) Match(method, path string) (Match, error) {
	if err := checkPath(path); err != nil {
		return Match{}, err
	}
	m, err := t.match(method, path)
	switch {
	case err != nil:
	case m.Route.Closed:
		return Match{}, ErrNotFound
	case t.Bypasses(m.Route, method, m.Path):
		return Match{}, fmt.Errorf("%w: a server could mistake it for the path of a protected route", ErrPath)
	}
	return m, err
}

func (t *Table) matchExactly(method, path string) (m Match, _ error) {
	if t.root.find(method, path[1:], 0, &m) {
		return m, nil
	}
	if t.fallback != nil {
		return Match{Route: t.fallback}, nil
	}
	if allow := t.methods(path); len(allow) > 0 {
		return Match{}, &MethodError{Allow: allow}
	}
	return Match{}, ErrNotFound
}

// find walks the trie along path and backtracks if a branch has no route for the
// method. depth is the number of parameters so far.
func (n *node) find(method, path string, depth int, m *Match) bool {
	segment, rest, more := strings.Cut(path, "/")
	if next := n.text[decode(segment)]; next != nil && next.follow(method, rest, more, depth, m) {
		return true
	}
	if n.parameter != nil && segment != "" {
		m.values[depth] = segment
		if n.parameter.follow(method, rest, more, depth+1, m) {
			return true
		}
	}
	if n.rest == nil || path == "" {
		return false
	}
	m.values[depth] = path
	return n.rest.selectRoute(method, m)
}

func (n *node) follow(method, rest string, more bool, depth int, m *Match) bool {
	if more {
		return n.find(method, rest, depth, m)
	}
	return n.selectRoute(method, m)
}

// How well a route's method fits a request's, from worst to best.
const (
	fitNone = iota
	fitAny
	fitGetForHead
	fitExact
)

func (b leaf) fit(method string) int {
	switch {
	case b.method == method:
		return fitExact
	case method == http.MethodHead && b.method == http.MethodGet:
		return fitGetForHead
	case b.method == Any:
		return fitAny
	}
	return fitNone
}

// selectRoute picks the node's route whose method fits best.
func (n *node) selectRoute(method string, m *Match) bool {
	best := fitNone
	for _, b := range n.routes {
		if fit := b.fit(method); fit > best {
			m.Route = b.route
			m.names = b.names
			best = fit
		}
	}
	return best != fitNone
}

// methods returns the sorted methods that have a route for the path.
func (t *Table) methods(path string) []string {
	all := map[string]bool{}
	t.root.collect(path[1:], all)
	if all[http.MethodGet] {
		all[http.MethodHead] = true
	}
	return slices.Sorted(maps.Keys(all))
}

func (n *node) collect(path string, all map[string]bool) {
	segment, rest, more := strings.Cut(path, "/")
	ends := []*node{}
	if segment != "" {
		ends = append(ends, n.parameter)
	}
	for _, next := range append(ends, n.text[decode(segment)]) {
		switch {
		case next == nil:
		case more:
			next.collect(rest, all)
		default:
			next.add(all)
		}
	}
	if n.rest != nil && path != "" {
		n.rest.add(all)
	}
}

func (n *node) add(all map[string]bool) {
	for _, b := range n.routes {
		if !b.route.Closed {
			all[b.method] = true
		}
	}
}

// decode unescapes part of a path that passed checkPath.
func decode(escaped string) string {
	if !strings.Contains(escaped, "%") {
		return escaped
	}
	text, _ := url.PathUnescape(escaped) // validated by checkPath
	return strings.ToValidUTF8(text, "\uFFFD")
}
