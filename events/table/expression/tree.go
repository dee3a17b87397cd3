package expression

import (
	"cmp"
	"maps"
	"slices"

	"github.com/covey-dev/covey/events/table/attribute"
)

// tree merges the paths of a projection or of an update's targets. With it, one pass over an item
// serves all paths, and copies each map or list at most once.
//
// Every path ends at a leaf of its own. The children of a node are all names or all indexes.
type tree struct {
	step     step    // leads here from the parent
	children []*tree // sorted by step
	first    path    // the first path that came through this node
	position int     // the place of that path in the expression, counted from 0
}

// merge builds the tree of paths, and rejects those that overlap or conflict.
func (r *reader) merge(paths []path) *tree {
	root := &tree{}
	for position, p := range paths {
		r.insert(root, p, position)
	}
	return root
}

func (r *reader) insert(node *tree, p path, position int) {
	const clash = "Two document paths %s with each other; must remove or rewrite one of these paths; path one: %s, path two: %s"
	for depth, s := range p {
		if !node.isLeaf() && node.selectsElements() != s.isIndex() {
			r.reject(clash, "conflict", node.children[0].first, p)
			return
		}
		at, found := slices.BinarySearchFunc(node.children, s, func(child *tree, s step) int {
			return cmp.Or(cmp.Compare(child.step.index, s.index), cmp.Compare(child.step.name, s.name))
		})
		if !found {
			node.children = slices.Insert(node.children, at, &tree{step: s, first: p, position: position})
		}
		node = node.children[at]
		eitherEnds := node.isLeaf() || depth == len(p)-1
		if found && eitherEnds {
			r.reject(clash, "overlap", node.first, p)
			return
		}
	}
}

func (t *tree) isLeaf() bool { return len(t.children) == 0 }

// selectsElements reports whether the children are indexes. The node must not be a leaf.
func (t *tree) selectsElements() bool { return t.children[0].step.isIndex() }

// names returns the sorted top-level attributes of a root.
func (t *tree) names() []string {
	names := make([]string, len(t.children))
	for i, child := range t.children {
		names[i] = child.step.name
	}
	return names
}

// projectItem returns the parts of item at the paths of a root, or nil if there are none.
func (t *tree) projectItem(item attribute.Item) attribute.Item {
	members, _ := t.project(attribute.Map(item)).(attribute.Map)
	return attribute.Item(members)
}

// project returns the parts of v at the tree's paths, or nil if there are none.
// The selected elements of a list keep their order, and close up.
func (t *tree) project(v attribute.Value) attribute.Value {
	if v == nil || t.isLeaf() {
		return v
	}
	var elements attribute.List
	members := attribute.Map{}
	for _, child := range t.children {
		part := child.project(child.step.in(v))
		switch {
		case part == nil:
		case child.step.isIndex():
			elements = append(elements, part)
		default:
			members[child.step.name] = part
		}
	}
	switch {
	case len(elements) > 0:
		return elements
	case len(members) > 0:
		return members
	}
	return nil
}

// replace returns a copy of v that has values[i] at the path with position i. A nil value removes
// what is there. If a path leads through a map or a list that v lacks, ok is false.
func (t *tree) replace(v attribute.Value, values []attribute.Value) (replaced attribute.Value, ok bool) {
	if t.isLeaf() {
		return values[t.position], true
	}
	if t.selectsElements() {
		list, ok := v.(attribute.List)
		if !ok {
			return nil, false
		}
		return t.replaceElements(list, values)
	}
	members, ok := v.(attribute.Map)
	if !ok {
		return nil, false
	}
	return t.replaceMembers(members, values)
}

func (t *tree) replaceMembers(old attribute.Map, values []attribute.Value) (attribute.Map, bool) {
	members := make(attribute.Map, len(old))
	maps.Copy(members, old)
	for _, child := range t.children {
		name := child.step.name
		member, ok := child.replace(old[name], values)
		switch {
		case !ok:
			return nil, false
		case member == nil:
			delete(members, name)
		default:
			members[name] = member
		}
	}
	return members, true
}

// replaceElements takes every index as one of the old list. It appends values whose indexes are
// past the end, in the order of those indexes.
func (t *tree) replaceElements(old attribute.List, values []attribute.Value) (attribute.List, bool) {
	list := slices.Clone(old)
	for _, child := range t.children {
		element, ok := child.replace(child.step.in(old), values)
		switch {
		case !ok:
			return nil, false
		case child.step.index < len(old):
			list[child.step.index] = element
		default:
			list = append(list, element)
		}
	}
	return slices.DeleteFunc(list, func(element attribute.Value) bool { return element == nil }), true
}
