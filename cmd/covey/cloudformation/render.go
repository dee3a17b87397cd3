package cloudformation

import (
	"fmt"
	"maps"
	"reflect"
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
			each.settings.put("to", each.to.String())
			shared.put(each.name, each.settings)
			continue
		}
		if own[each.to] == nil {
			own[each.to] = &mapping{block: true}
		}
		own[each.to].put(each.name, each.settings)
	}
	defaults := t.hoistDefaults()
	functions := &mapping{block: true}
	for _, f := range t.functions {
		f.settings.block = true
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
	file.set("defaults", defaults)
	file.set("sources", sources)
	file.set("connections", connections)
	file.put("functions", functions)
	file.set("triggers", shared)
	return t.frame(t.encodeSections(file))
}

// encodeSections puts a blank line between the keys of the file.
func (t *translator) encodeSections(file *mapping) string {
	e := &encoder{headers: map[string]*yaml.Node{}}
	var sections []*yaml.Node
	for _, key := range file.keys {
		sections = append(sections, e.encode(&mapping{keys: []string{key}, values: file.values, block: true}))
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

// hoistDefaults completes the functions' settings, and moves those that they share to the defaults.
func (t *translator) hoistDefaults() *mapping {
	var settings, variables []*mapping
	for _, f := range t.functions {
		f.settings.set("secrets", f.secrets)
		if f.resource != nil {
			settings = append(settings, f.settings)
			variables = append(variables, f.env)
		}
		f.env.block = true
		f.settings.put("env", f.env)
		f.settings.put("permissions", permissionLines(f))
	}
	defaults := hoist(settings, "runtime", "base", "build", "code", "noInstall", "layers", "memory", "timeout", "secrets", "env", "permissions")
	if len(variables) > 1 {
		env := hoist(variables, slices.Clone(variables[0].keys)...)
		defaults.put("env", env)
		if len(env.keys) == 0 {
			defaults.remove("env")
		}
	}
	for _, f := range t.functions {
		if f.resource == nil {
			f.optOut(defaults)
		} else if len(f.env.keys) == 0 {
			f.settings.remove("env")
		}
	}
	return defaults
}

// hoist removes the keys that have one value in several mappings, and returns them. It only reserves a place for env.
func hoist(all []*mapping, keys ...string) *mapping {
	shared := &mapping{block: true}
	if len(all) < 2 {
		return shared
	}
	for _, key := range keys {
		value := all[0].get(key)
		if _, nested := value.(*mapping); nested {
			shared.put(key, nil)
			continue
		}
		if value == nil || slices.ContainsFunc(all, func(m *mapping) bool { return !reflect.DeepEqual(m.get(key), value) }) {
			continue
		}
		shared.put(key, value)
		for _, m := range all {
			m.remove(key)
		}
	}
	return shared
}

// optOut keeps the defaults, which come from the templates, from a function that the import has added.
func (f *function) optOut(defaults *mapping) {
	for _, key := range defaults.keys {
		own := f.settings.get(key)
		switch {
		case key == "env" && len(f.env.keys) > 0:
			for _, name := range defaults.get(key).(*mapping).keys {
				f.env.put(name, f.env.get(name))
			}
		case key == "env" || own == nil:
			f.settings.put(key, nil)
		case reflect.DeepEqual(own, defaults.get(key)):
			f.settings.remove(key)
		}
	}
	if len(f.env.keys) == 0 && defaults.get("env") == nil {
		f.settings.remove("env")
	}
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
