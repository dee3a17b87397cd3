package expression

import (
	"slices"

	"github.com/covey-dev/covey/events/table/attribute"
)

// Projection is a parsed ProjectionExpression. A nil Projection selects the whole item.
type Projection struct {
	paths *tree
}

// Projection parses a list of paths, which must not overlap.
func (p *Parser) Projection(text string) (*Projection, error) {
	r, err := p.newReader("ProjectionExpression", text)
	if err != nil {
		return nil, err
	}
	var paths []path
	r.list(func() { paths = append(paths, r.path()) })
	merged := r.merge(paths)
	if err := r.finish(); err != nil {
		return nil, err
	}
	return &Projection{paths: merged}, nil
}

// ProjectionOf selects top-level attributes by their literal names, as the parameter AttributesToGet does.
func ProjectionOf(names []string) (*Projection, error) {
	if len(names) == 0 {
		return nil, attribute.Errorf("1 validation error detected: Value '[]' at 'attributesToGet' failed to satisfy constraint: " +
			"Member must have length greater than or equal to 1")
	}
	root := &tree{}
	sorted := slices.Sorted(slices.Values(names))
	for i, name := range sorted {
		if name == "" {
			return nil, attribute.Errorf("One or more parameter values were invalid: Empty attribute name")
		}
		if i > 0 && name == sorted[i-1] {
			return nil, attribute.Errorf("One or more parameter values were invalid: Duplicate value in attribute name: %s", attribute.Excerpt(name))
		}
		root.children = append(root.children, &tree{step: step{name: name}})
	}
	return &Projection{paths: root}, nil
}

// Apply returns the selected parts of item. If the item has none of them, the result is empty.
// It is nil only for a nil item.
func (p *Projection) Apply(item attribute.Item) attribute.Item {
	if p == nil || item == nil {
		return item
	}
	if selected := p.paths.projectItem(item); selected != nil {
		return selected
	}
	return attribute.Item{}
}

// Attributes returns the sorted names of the top-level attributes that the projection reads.
// It returns nil for a nil Projection.
func (p *Projection) Attributes() []string {
	if p == nil {
		return nil
	}
	return p.paths.names()
}
