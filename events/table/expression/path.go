package expression

import (
	_ "embed"
	"slices"
	"strconv"
	"strings"

	"github.com/covey-dev/covey/events/table/attribute"
)

// reservedWords has a heading, and then one upper-case word on each line.
//
//go:embed reserved.txt
var reservedWords string

// step selects a map's member by name or, if the name is empty, a list's element by index.
type step struct {
	name  string
	index int
}

// path leads to a value inside an item. Its first step names a top-level attribute.
type path []step

func (s step) isIndex() bool { return s.name == "" }

// in returns what the step selects in parent, or nil.
func (s step) in(parent attribute.Value) attribute.Value {
	switch parent := parent.(type) {
	case attribute.Map:
		if !s.isIndex() {
			return parent[s.name]
		}
	case attribute.List:
		if s.isIndex() && s.index < len(parent) {
			return parent[s.index]
		}
	}
	return nil
}

// in returns the value at the path, or nil.
func (p path) in(item attribute.Item) attribute.Value {
	v := item[p[0].name]
	for _, s := range p[1:] {
		v = s.in(v)
	}
	return v
}

// String prints the path for an error message, as in [a, [0], b].
func (p path) String() string {
	steps := make([]string, len(p))
	for i, s := range p {
		if s.isIndex() {
			steps[i] = "[" + strconv.Itoa(s.index) + "]"
		} else {
			steps[i] = attribute.Excerpt(s.name)
		}
	}
	return "[" + attribute.Excerpt(strings.Join(steps, ", ")) + "]"
}

// attributeNames returns the top-level attributes of the paths, sorted and without duplicates.
func attributeNames(paths []path) []string {
	var names []string
	for _, p := range paths {
		names = append(names, p[0].name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (r *reader) path() path {
	p := path{{name: r.name()}}
	for r.sees(".") || r.sees("[") {
		separator := r.next()
		if separator.is(".") {
			p = append(p, step{name: r.name()})
		} else {
			p = append(p, step{index: r.index()})
			r.expect("]")
		}
	}
	if len(p) > attribute.MaxDepth {
		r.reject("The document path has too many nesting levels; nesting levels: %d", len(p))
	}
	return p
}

func (r *reader) name() string {
	t := r.peek()
	if t.kind == tokenName {
		r.next()
		name, ok := r.request.names[t.text]
		if !ok {
			r.reject("An expression attribute name used in the document path is not defined; attribute name: %s", attribute.Excerpt(t.text))
		}
		r.request.used[t.text] = true
		return name
	}
	if t.kind != tokenWord || r.seesKeyword() {
		r.unexpected()
		return ""
	}
	r.next()
	if strings.Contains(reservedWords, "\n"+strings.ToUpper(t.text)+"\n") {
		r.reject("Attribute name is a reserved keyword; reserved keyword: %s", t.text)
	}
	return t.text
}

func (r *reader) index() int {
	if r.peek().kind != tokenDigits {
		r.unexpected()
		return 0
	}
	digits := r.next().text
	index, err := strconv.ParseInt(digits, 10, 32)
	if err != nil {
		r.reject("List index is not within the allowable range; index: [%s]", attribute.Excerpt(digits))
	}
	return int(index)
}
