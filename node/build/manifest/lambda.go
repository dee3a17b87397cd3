package manifest

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/covey-dev/covey/events/route"
	"github.com/covey-dev/covey/node/client/wire"
)

// LambdaFunction is a function in a file of AWS SAM or the Serverless Framework. A value that only
// the platform can evaluate is empty.
type LambdaFunction struct {
	Name, Code, Handler, Runtime string
	Env                          map[string]string
	// Routes holds its HTTP events, with only Route and Payload set.
	Routes []wire.TriggerSpec
}

// ParseLambdaTemplate returns a file's functions, sorted by name. Other tools have a template.yaml too, so a file
// that it cannot parse has none.
func ParseLambdaTemplate(text string) (all []LambdaFunction) {
	var top yaml.Node
	if yaml.Unmarshal([]byte(text), &top) != nil {
		return nil
	}
	for name, resource := range entriesAt(top, "Resources") {
		if literalsAt(resource)["Type"] != "AWS::Serverless::Function" {
			continue
		}
		values, env := literalsAt(top, "Globals", "Function"), literalsAt(top, "Globals", "Function", "Environment", "Variables")
		maps.Copy(values, literalsAt(resource, "Properties"))
		maps.Copy(env, literalsAt(resource, "Properties", "Environment", "Variables"))
		all = append(all, LambdaFunction{name, filepath.Clean(values["CodeUri"]), values["Handler"], values["Runtime"], env, samRoutes(resource)})
	}
	for name, function := range entriesAt(top, "functions") {
		values, env := literalsAt(top, "provider"), literalsAt(top, "provider", "environment")
		if values["name"] != "aws" {
			break
		}
		maps.Copy(values, literalsAt(function))
		maps.Copy(env, literalsAt(function, "environment"))
		all = append(all, LambdaFunction{name, ".", values["handler"], values["runtime"], env, serverlessRoutes(function)})
	}
	slices.SortFunc(all, func(a, b LambdaFunction) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// samRoutes returns a resource's events for API Gateway, and its function URL.
func samRoutes(resource yaml.Node) (routes []wire.TriggerSpec) {
	events := entriesAt(resource, "Properties", "Events")
	for _, name := range slices.Sorted(maps.Keys(events)) {
		values := literalsAt(events[name], "Properties")
		if _, given := values["Path"]; !given {
			values["Path"] = route.Default
		}
		switch literalsAt(events[name])["Type"] {
		case "Api":
			routes = addRoute(routes, values["Method"], values["Path"], "1.0")
		case "HttpApi":
			routes = addRoute(routes, values["Method"], values["Path"], cmp.Or(values["PayloadFormatVersion"], "2.0"))
		}
	}
	if entriesAt(resource, "Properties", "FunctionUrlConfig") != nil {
		routes = addRoute(routes, "", route.Default, "2.0")
	}
	return routes
}

// serverlessRoutes is samRoutes for the Serverless Framework, where an event may also be a string such as "GET /a" or "*".
func serverlessRoutes(function yaml.Node) (routes []wire.TriggerSpec) {
	for _, event := range entriesAt(function)["events"].Content {
		kind, payload := "httpApi", "2.0"
		if _, rest := entriesAt(*event)["http"]; rest {
			kind, payload = "http", "1.0"
		}
		values := literalsAt(*event, kind)
		if words := strings.Fields(literalsAt(*event)[kind]); len(words) > 0 {
			values["method"], values["path"] = words[0], words[len(words)-1]
		}
		routes = addRoute(routes, values["method"], values["path"], payload)
	}
	if literalsAt(function)["url"] == "true" || entriesAt(function, "url") != nil {
		routes = addRoute(routes, "", route.Default, "2.0")
	}
	return routes
}

// addRoute appends a route, unless its path is unknown or the list has it.
func addRoute(routes []wire.TriggerSpec, method, path, payload string) []wire.TriggerSpec {
	pattern := cmp.Or(strings.ToUpper(strings.Trim(method, "*")), "ANY") + " /" + strings.Trim(path, "/")
	if path == "*" || path == route.Default {
		pattern = route.Default
	}
	if path == "" || slices.ContainsFunc(routes, func(t wire.TriggerSpec) bool { return t.Route == pattern }) {
		return routes
	}
	return append(routes, wire.TriggerSpec{Route: pattern, Payload: payload})
}

// TemplateRoute returns the name of a function's route at an index of [LambdaFunction.Routes].
func TemplateRoute(function string, index int) string {
	return fmt.Sprintf("%.55s.%d", function, index+1)
}

// entriesAt returns the mapping at a path of keys, or nil.
func entriesAt(n yaml.Node, keys ...string) (entries map[string]yaml.Node) {
	if n.Decode(&entries) != nil {
		return nil
	} else if len(keys) > 0 {
		return entriesAt(entries[keys[0]], keys[1:]...)
	}
	return entries
}

// literalsAt is entriesAt for scalars. Other values are empty, and so are those such as !Ref or ${self:service}.
func literalsAt(n yaml.Node, keys ...string) map[string]string {
	values := map[string]string{}
	for key, entry := range entriesAt(n, keys...) {
		values[key] = ""
		if value := follow(&entry); strings.HasPrefix(value.Tag, "!!") && !strings.Contains(value.Value, "${") {
			values[key] = value.Value
		}
	}
	return values
}
