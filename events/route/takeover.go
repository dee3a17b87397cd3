package route

import (
	"net/http"
	"slices"
	"strings"
)

// No route can name this segment or this method, so each stands for all that no route names.
const otherSegment, otherMethod = "{}", "-"

// TakesOver reports whether some request goes to the route from, which may be closed, in the table before, and to the
// route to in t. It tells routes apart by their targets.
//
// It tries the most general requests that both routes match. A third route that gets one of those also gets
// every request that it stands for.
func (t *Table) TakesOver(to *Route, before *Table, from *Route) bool {
	for _, a := range from.patterns() {
		for _, b := range to.patterns() {
			for _, path := range commonPaths(a, b, max(t.depth, before.depth)+1) {
				for _, method := range []string{from.method(), to.method(), http.MethodHead, otherMethod} {
					if before.gives(from, method, path) && t.gives(to, method, path) {
						return true
					}
				}
			}
		}
	}
	return false
}

func (t *Table) gives(r *Route, method, path string) bool {
	m := Match{Route: t.fallback}
	t.root.find(method, path[1:], 0, &m)
	return m.Route != nil && m.Route.Target == r.Target
}

// patterns returns the segments of each path that the route stands for.
func (r *Route) patterns() (all [][]string) {
	path := r.Path
	if path == Default {
		path = "/{path*}"
	}
	for _, path := range expand(path) {
		all = append(all, strings.Split(path[1:], "/"))
	}
	return all
}

// commonPaths returns the most general paths of each length up to depth that two patterns may both match.
func commonPaths(a, b []string, depth int) (paths []string) {
	path := ""
	for i := range depth {
		x, inA := segmentAt(a, i)
		y, inB := segmentAt(b, i)
		if x == otherSegment {
			x = y
		}
		if !inA || !inB || !slices.Contains([]string{x, otherSegment}, y) {
			break
		}
		if i+1 >= max(len(a), len(b)) {
			paths = append(paths, path+"/"+x, path+"/") // only a wildcard matches an empty segment
		}
		path += "/" + x
	}
	return paths
}

// segmentAt returns the most general segment that a pattern matches at a position.
func segmentAt(pattern []string, i int) (segment string, ok bool) {
	if i >= len(pattern) {
		return otherSegment, strings.HasSuffix(pattern[len(pattern)-1], "+}")
	}
	if strings.HasPrefix(pattern[i], "{") {
		return otherSegment, true
	}
	return pattern[i], true
}
