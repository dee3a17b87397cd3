package cloudformation

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/node/passon"
)

// This file lets functions use the services that Covey lacks, which a connection passes on.

// foreignServices returns a grant for each such service that a statement names.
func (t *translator) foreignServices(s statement) (all []grant) {
	for _, action := range s.actions {
		name, operation, _ := strings.Cut(strings.ToLower(action), ":")
		// AWS itself uses these for a resource that is encrypted with a customer's key, so only a handler can tell.
		forStorage := name == "kms" && slices.ContainsFunc([]string{"decrypt", "generatedatakey", "describekey", "reencrypt"}, func(stem string) bool {
			return strings.HasPrefix(operation, stem)
		})
		switch name = signingName(name); {
		case name == "*" || slices.Contains(strings.Fields(servedServices), name):
		case name == "execute-api" && matches(strings.ToLower(action), strings.ToLower(manageConnections)):
		case passon.CheckService(name) != nil:
			t.note(Fails, s.at, "Covey has no %s, and cannot pass its calls on; change a handler that uses it", name)
		default:
			all = append(all, grant{at: s.at, kind: permission.Service, name: name, action: permission.Call, maybe: forStorage})
		}
	}
	return all
}

func signingName(iamPrefix string) string {
	return cmp.Or(map[string]string{"cloudwatch": "monitoring"}[iamPrefix], iamPrefix)
}

// serviceRule returns the permission for a service, unless a statement denies any part of it.
func (t *translator) serviceRule(g grant, denials []statement) []permission.Rule {
	for _, s := range denials {
		denies := slices.ContainsFunc(s.actions, func(action string) bool {
			service, _, _ := strings.Cut(strings.ToLower(action), ":")
			return matches(signingName(service), g.name)
		})
		// The policy of a queue or a bucket denies nothing beyond its resources.
		elsewhere := func(resource string) bool {
			parts := strings.SplitN(resource, ":", 4)
			return len(parts) == 4 && !hasHole(parts[2]) && !matches(signingName(parts[2]), g.name)
		}
		if denies && slices.ContainsFunc(s.resources, func(resource string) bool { return !elsewhere(resource) }) {
			t.note(Fails, s.at, "Covey has one permission for all of %s, so this Deny withholds it; narrow the Allow instead", g.name)
			return nil
		}
	}
	if !g.maybe || t.passedOn[g.name].at == nil {
		t.passedOn[g.name] = g
	}
	return []permission.Rule{{Kind: g.kind, Name: g.name, Actions: []permission.Action{g.action}}}
}

// noteServices names the connection that the functions need.
func (t *translator) noteServices() {
	names := slices.Sorted(maps.Keys(t.passedOn))
	if len(names) == 0 {
		return
	}
	level := Differs
	if slices.ContainsFunc(names, func(name string) bool { return !t.passedOn[name].maybe }) {
		level = Fails
	}
	t.note(level, t.passedOn[names[0]].at, "calls of %s fail until a connection passes them on: run `%s`, with a key that allows no more than the policies do, since that is the only limit",
		strings.Join(names, ", "), passon.Command(t.App, names...))
}
