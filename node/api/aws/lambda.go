package aws

import (
	_ "embed"
	"net/http"
	"slices"
	"strings"

	"github.com/covey-dev/covey/internal/httptext"
)

// lambdaRoutes has a line for each operation of Lambda's API: name, method and URI. Package
// gen extracts it from botocore's model.
//
//go:embed lambda_routes.txt
var lambdaRoutes string

// lambdaOperation returns the name of a request's operation, or "" if Lambda has none for it.
func lambdaOperation(r *http.Request) (name string) {
	segments := func(path string) []string { return strings.Split(strings.Trim(path, "/"), "/") }
	requested := segments(r.URL.EscapedPath())
	query := httptext.Query(r.URL.RawQuery)
	for line := range strings.Lines(lambdaRoutes) {
		route := strings.Fields(line)
		path, parameter, _ := strings.Cut(route[2], "?")
		if route[1] != r.Method || !slices.EqualFunc(segments(path), requested, func(want, got string) bool { return want == got || want[0] == '{' }) {
			continue
		}
		// A few operations share a path, and differ by a parameter.
		if key, value, _ := strings.Cut(parameter, "="); key == "" {
			name = route[0]
		} else if query.Get(key) == value {
			return route[0]
		}
	}
	return name
}
