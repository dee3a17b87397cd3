package route

import (
	"slices"
	"strings"
)

// AsSeenBy returns the parameters that a request has for the route origin, given those that it has for the narrower
// route own. Both are keys, as [Route.String] returns them. ok is false if origin does not take all requests of own.
//
// It does not read the path again, so an authorizer and a handler keep the spelling on which they have agreed.
func AsSeenBy(origin, own string, parameters map[string]string) (seen map[string]string, ok bool) {
	if origin == Default {
		return nil, true
	}
	method, path, _ := strings.Cut(origin, " ")
	ownMethod, ownPath, _ := strings.Cut(own, " ")
	if own == Default || method != Any && method != ownMethod {
		return nil, false
	}
	segments := strings.Split(ownPath, "/")
	values := slices.Clone(segments)
	for i, segment := range segments {
		if name, _ := parameterOf(segment); name != "" {
			values[i] = parameters[name]
		}
	}
	seen = map[string]string{}
	wanted := strings.Split(path, "/")
	for i, segment := range wanted {
		name, greedy := parameterOf(segment)
		if greedy {
			rest := slices.DeleteFunc(values[min(i, len(values)):], func(value string) bool { return value == "" })
			seen[name] = strings.Join(rest, "/")
			return seen, true
		} else if i == len(segments) {
			return nil, false
		}
		if _, ownGreedy := parameterOf(segments[i]); ownGreedy || name == "" && segment != segments[i] {
			return nil, false
		}
		if name != "" {
			seen[name] = values[i]
		}
	}
	return seen, len(wanted) == len(segments)
}

// parameterOf returns the name in a segment of a route's path, or "" for a literal one.
func parameterOf(segment string) (name string, greedy bool) {
	if !strings.HasPrefix(segment, "{") {
		return "", false
	}
	return strings.Trim(segment, "{}+*"), strings.ContainsAny(segment, "+*")
}
