package tool

import (
	"context"
	"maps"
	"regexp"
	"slices"
)

// machineVariables matches the names that describe the machine of a process. A function's values are meant for
// its sandbox. Here they would hide the build's tools, or make them load files that do not exist.
var machineVariables = regexp.MustCompile(`(?i)^(PATH|HOME|TMPDIR|(LD|XDG|SSL_CERT)_.*|NODE_(OPTIONS|PATH|EXTRA_CA_CERTS)|PYTHON(PATH|HOME)|` +
	`JAVA_(HOME|TOOL_OPTIONS)|GOMEMLIMIT|(HTTPS?|ALL|NO)_PROXY|REQUESTS_CA_BUNDLE)$`)

type variablesKey struct{}

// WithVariables makes every tool that runs under the returned context get a function's env. The context
// carries it because each tool already needs one, so a new step cannot forget the variables.
func WithVariables(ctx context.Context, env map[string]string) context.Context {
	var variables []string
	for _, name := range slices.Sorted(maps.Keys(env)) {
		if !machineVariables.MatchString(name) {
			variables = append(variables, name+"="+env[name])
		}
	}
	return context.WithValue(ctx, variablesKey{}, variables)
}

// Variables returns the variables of the function that is being built, as sorted NAME=VALUE.
func Variables(ctx context.Context) []string {
	variables, _ := ctx.Value(variablesKey{}).([]string)
	return slices.Clone(variables)
}
