package route

import (
	"slices"
	"strings"
)

// maxFormatStem bounds the search for a format suffix in a segment that may consist of dots.
const maxFormatStem = 256

// Bypasses reports whether a server could give a request to a route that has a guard other than
// r's. Match has chosen r for the path, though perhaps for another method.
func (t *Table) Bypasses(r *Route, method, path string) bool {
	if !t.guarded {
		return false
	}
	// Such a gateway also shows the function the path without those slashes.
	if bare := WithoutFinalSlashes(path); bare != path && r.Gateway.ignoresFinalSlashes() && t.Bypasses(r, method, bare) {
		return true
	}
	if hasOneReading(path) {
		return t.readingBypasses(r, method, path)
	}
	all, complete := readings(path)
	return !complete || slices.ContainsFunc(all, func(reading string) bool { return t.readingBypasses(r, method, reading) })
}

// readingBypasses checks one reading. Servers still differ in whether they ignore case, escapes
// and a final slash. The strictest finds one route, and the others find that or a more specific one.
func (t *Table) readingBypasses(r *Route, method, path string) bool {
	strict := Match{Route: t.fallback}
	// No route is certain for /a//. If a server drops one slash, neither /a nor /a/{path+} matches.
	if !strings.HasSuffix(path, "//") {
		t.root.find(method, keepEscapes(path)[1:], 0, &strict)
	}
	if strict.Route != nil && r.LacksGuardOf(strict.Route) {
		return true
	}
	s := rivalSearch{chosen: r, strict: strict.Route, method: method}
	s.walk(&t.folded, path[1:])
	return s.found
}

// LacksGuardOf reports whether other checks something that r's requests may not have passed.
func (r *Route) LacksGuardOf(other *Route) bool {
	first, _, _ := strings.Cut(r.Guard, "+")
	return other.Guard != "" && other.Guard != r.Guard && other.Guard != first
}

// rivalSearch looks for a route that precedes the strict one, and has a guard that the chosen one lacks.
type rivalSearch struct {
	chosen *Route
	strict *Route // may be nil
	method string
	found  bool
}

// walk visits the folded routes that match a path, from the most specific one. It reports whether
// the search has ended.
func (s *rivalSearch) walk(n *node, path string) bool {
	segment, rest, more := strings.Cut(path, "/")
	follow := func(next *node) bool {
		switch {
		case next == nil:
			return false
		case more:
			return s.walk(next, rest)
		}
		return s.visit(next)
	}
	name := FoldCase(decode(segment))
	switch {
	case follow(n.text[name]):
	case rest == "" && s.visitFormats(n, name):
	case segment != "" && follow(n.parameter):
	default:
		return n.rest != nil && path != "" && s.visit(n.rest)
	}
	return true
}

// visitFormats checks the routes whose last segment is name without a format suffix, and reports whether it has found one.
// Rails and others serve /customers as /customers.json too, and a folder serves /report from report.html.
func (s *rivalSearch) visitFormats(n *node, name string) bool {
	isRival := func(b leaf) bool {
		reachable := b.route.Files || !s.chosen.Files // admin.css of a folder is no format of a function's /admin
		return reachable && b.fit(s.method) != fitNone && s.chosen.LacksGuardOf(b.route)
	}
	for i := range min(len(name), maxFormatStem) {
		if name[i] != '.' {
			continue
		}
		if stem := n.text[name[:i]]; stem != nil && slices.ContainsFunc(stem.routes, isRival) {
			s.found = true
		}
	}
	return s.found
}

// visit checks the routes of one folded path, and reports whether the search has ended.
func (s *rivalSearch) visit(n *node) bool {
	least := fitAny
	at := slices.IndexFunc(n.routes, func(b leaf) bool { return b.route == s.strict })
	if at >= 0 {
		least = n.routes[at].fit(s.method)
		// An author who lists both /docs and /docs/ says that the app tells them apart.
		if s.strict == s.chosen && !s.chosen.isWildcard() {
			least++
		}
	}
	s.found = slices.ContainsFunc(n.routes, func(b leaf) bool { return b.fit(s.method) >= least && s.chosen.LacksGuardOf(b.route) })
	return s.found || at >= 0
}

func (r *Route) isWildcard() bool {
	return strings.HasSuffix(r.Path, "+}") || strings.HasSuffix(r.Path, "*}")
}

// addFolded adds one of a route's paths to the folded trie, with and without a final slash.
func (t *Table) addFolded(r *Route, path string) error {
	path = mapSegments(path, func(segment string) string {
		if strings.HasPrefix(segment, "{") {
			return segment
		}
		return FoldCase(segment)
	})
	paths := []string{path}
	if bare := strings.TrimSuffix(path, "/"); bare != "" && !strings.HasSuffix(path, "+}") {
		paths = []string{bare, bare + "/"}
	}
	for _, path := range paths {
		n, _, err := t.folded.insert(path)
		if err != nil {
			return err
		}
		n.routes = append(n.routes, leaf{method: r.method(), route: r})
	}
	return nil
}

// Covers reports whether r would get requests for another route if that did not exist. It
// ignores case and a final slash.
func (r *Route) Covers(other *Route) bool {
	if other.Path == Default {
		return false
	}
	sameMethod := r.method() == Any || other.method() == Any || r.method() == other.method()
	if !sameMethod || r.Path == Default {
		return sameMethod
	}
	own := strings.Split(strings.TrimSuffix(r.Path, "/"), "/")
	others := strings.Split(strings.TrimSuffix(other.Path, "/"), "/")
	for i, segment := range own {
		switch {
		case strings.HasSuffix(segment, "*}"):
			return true
		case i == len(others):
			return false
		case strings.HasSuffix(segment, "+}"):
			return true
		case !strings.HasPrefix(segment, "{") && !strings.EqualFold(segment, others[i]):
			return false
		}
	}
	return len(own) == len(others) && !other.isWildcard()
}
