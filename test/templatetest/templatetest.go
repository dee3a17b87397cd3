// Package templatetest makes variants of a CloudFormation template, for tests of the import.
package templatetest

import (
	"iter"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// Unknown is a key that no template defines.
const Unknown = "Quux"

// WithUnknownKey adds [Unknown] to each mapping of a template in turn, and yields the mapping's path and the new template.
// It leaves alone what is below one of the keys in skip.
func WithUnknownKey(t testing.TB, template string, skip []string) iter.Seq2[string, string] {
	t.Helper()
	var top yaml.Node
	if err := yaml.Unmarshal([]byte(template), &top); err != nil {
		t.Fatal(err)
	}
	return func(yield func(path, variant string) bool) {
		for _, m := range mappings(&top, "", skip) {
			before := m.node.Content
			m.node.Content = append(slices.Clone(before), &yaml.Node{Kind: yaml.ScalarNode, Value: Unknown}, &yaml.Node{Kind: yaml.ScalarNode, Value: "x"})
			text, err := yaml.Marshal(&top)
			m.node.Content = before
			if err != nil {
				t.Fatal(err)
			}
			if !yield(strings.TrimPrefix(m.path, "."), string(text)) {
				return
			}
		}
	}
}

type mapping struct {
	path string
	node *yaml.Node
}

func mappings(n *yaml.Node, path string, skip []string) (all []mapping) {
	if n.Kind == yaml.MappingNode {
		all = append(all, mapping{path, n})
	}
	for i, part := range n.Content {
		if n.Kind != yaml.MappingNode {
			all = append(all, mappings(part, path, skip)...)
		} else if i%2 == 1 && !slices.Contains(skip, n.Content[i-1].Value) {
			all = append(all, mappings(part, path+"."+n.Content[i-1].Value, skip)...)
		}
	}
	return all
}
