package cloudformation

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// mapping is a part of the covey.yaml, with its keys in order. Its values are scalars, lists, JSON's values and mappings.
type mapping struct {
	keys   []string
	values map[string]any
	// block means that each key gets a line.
	block bool
}

// lines is a list whose items each get a line.
type lines []any

func (m *mapping) get(key string) any { return m.values[key] }

// put sets a key to any value.
func (m *mapping) put(key string, value any) {
	if m.values == nil {
		m.values = map[string]any{}
	}
	if _, present := m.values[key]; !present {
		m.keys = append(m.keys, key)
	}
	m.values[key] = value
}

// set is put, unless the value is empty and so selects Covey's default.
func (m *mapping) set(key string, value any) {
	empty := false
	switch v := value.(type) {
	case nil:
		empty = true
	case string:
		empty = v == ""
	case int:
		empty = v == 0
	case bool:
		empty = !v
	case []string:
		empty = len(v) == 0
	case *mapping:
		empty = len(v.keys) == 0
	}
	if !empty {
		m.put(key, value)
	}
}

func (m *mapping) remove(key string) {
	m.keys = slices.DeleteFunc(m.keys, func(k string) bool { return k == key })
	delete(m.values, key)
}

func encode(value any) *yaml.Node {
	switch v := value.(type) {
	case *mapping:
		out := &yaml.Node{Kind: yaml.MappingNode}
		if !v.block {
			out.Style = yaml.FlowStyle
		}
		for _, key := range v.keys {
			out.Content = append(out.Content, encode(key), encode(v.get(key)))
		}
		return out
	case object:
		return encode(&mapping{keys: slices.Sorted(maps.Keys(v)), values: v})
	case lines:
		return encodeList(v, 0)
	case []any:
		return encodeList(v, yaml.FlowStyle)
	case []string:
		return encodeList(v, yaml.FlowStyle)
	case string:
		out := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: strings.ToValidUTF8(v, "?")}
		if strings.Contains(v, "\n") || v == "=" { // YAML 1.1 gives a bare = a type of its own
			out.Style = yaml.DoubleQuotedStyle
		}
		return out
	case nil:
		return &yaml.Node{Kind: yaml.ScalarNode, Value: "null"}
	case json.Number:
		return &yaml.Node{Kind: yaml.ScalarNode, Value: v.String()}
	}
	return &yaml.Node{Kind: yaml.ScalarNode, Value: fmt.Sprint(value)}
}

func encodeList[T any](items []T, style yaml.Style) *yaml.Node {
	out := &yaml.Node{Kind: yaml.SequenceNode, Style: style}
	for _, item := range items {
		out.Content = append(out.Content, encode(item))
	}
	return out
}
