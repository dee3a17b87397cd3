package manifest

import (
	"cmp"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// LambdaFunction is a function in a file of AWS SAM or the Serverless Framework. A value that only
// the platform can evaluate is empty.
type LambdaFunction struct {
	Name, Code, Handler, Runtime string
	Env                          map[string]string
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
		all = append(all, LambdaFunction{name, filepath.Clean(values["CodeUri"]), values["Handler"], values["Runtime"], env})
	}
	for name, function := range entriesAt(top, "functions") {
		values, env := literalsAt(top, "provider"), literalsAt(top, "provider", "environment")
		if values["name"] != "aws" {
			break
		}
		maps.Copy(values, literalsAt(function))
		maps.Copy(env, literalsAt(function, "environment"))
		all = append(all, LambdaFunction{name, ".", values["handler"], values["runtime"], env})
	}
	slices.SortFunc(all, func(a, b LambdaFunction) int { return cmp.Compare(a.Name, b.Name) })
	return all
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
