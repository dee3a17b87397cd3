package cloudformation

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// render returns the covey.yaml.
func (t *translator) render() string {
	own := map[target]*mapping{}
	shared := &mapping{block: true}
	for _, each := range t.triggers {
		if each.to.kind != "function" {
			if each.to.kind != "" { // a route to a bucket calls nothing
				each.settings.put("to", each.to.String())
			}
			shared.put(each.name, each.settings)
			continue
		}
		if own[each.to] == nil {
			own[each.to] = &mapping{block: true}
		}
		own[each.to].put(each.name, each.settings)
	}
	functions := &mapping{block: true}
	for _, f := range t.functions {
		f.settings.block = true
		f.env.block = true
		f.settings.set("secrets", f.secrets)
		f.settings.set("env", f.env)
		f.settings.put("permissions", permissionLines(f))
		if triggers := own[target{"function", f.name}]; triggers != nil {
			f.settings.put("triggers", triggers)
		}
		functions.put(f.name, f.settings)
	}
	sources := &mapping{block: true}
	connections := &mapping{block: true}
	for _, name := range slices.Sorted(maps.Keys(t.sources)) {
		if indexes, ok := t.sources[name].get("indexes").(*mapping); ok {
			t.sources[name].block = true
			indexes.block = true
		}
		sources.put(name, t.sources[name])
	}
	for _, name := range t.connections {
		connections.put(name, new(mapping))
	}
	file := new(mapping)
	file.set("app", t.App)
	file.set("sources", sources)
	file.set("connections", connections)
	file.put("functions", functions)
	file.set("triggers", shared)
	return t.encodeSections(file)
}

// encodeSections puts a blank line between the keys of the file.
func (t *translator) encodeSections(file *mapping) string {
	var sections []*yaml.Node
	for _, key := range file.keys {
		sections = append(sections, encode(&mapping{keys: []string{key}, values: file.values, block: true}))
	}
	var texts []string
	for _, section := range sections {
		var text strings.Builder
		out := yaml.NewEncoder(&text)
		out.SetIndent(2)
		if err := out.Encode(section); err != nil {
			t.note(Refused, nil, "write the result: %v; check the template for unusual names", err)
		}
		texts = append(texts, text.String())
	}
	return strings.Join(texts, "\n")
}

func permissionLines(f *function) lines {
	all := lines{}
	for _, rule := range f.permissions {
		var actions []string
		for _, action := range rule.Actions {
			actions = append(actions, fmt.Sprint(action))
		}
		line := &mapping{block: true}
		if len(actions) == 1 {
			line.put(rule.Resource(), actions[0])
		} else {
			line.put(rule.Resource(), actions)
		}
		all = append(all, line)
	}
	return all
}
