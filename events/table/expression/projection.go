package expression

import "github.com/covey-dev/covey/events/table/attribute"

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
