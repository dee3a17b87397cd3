package cloudformation

import (
	"encoding/json"
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// form is the type of a node's value.
type form int

const (
	textForm form = iota
	numberForm
	boolForm
	nullForm
	listForm
	mapForm
)

// node is a value in a template. A nil node is a value that the template does not give, and all methods accept it.
//
// The methods that return a scalar's value mark it as read. Those that return the parts of a list or a
// mapping mark only the container, so each part must be read too.
type node struct {
	t *translator
	// tmpl is the template that has the node, or includes its file.
	tmpl   *template
	file   string
	line   int
	parent *node
	// key is the node's key in a mapping, or its index in a list as [N].
	key string

	form  form
	value string
	parts []*node

	// dismissed accounts for the parts too.
	read, dismissed bool
}

// path returns the keys that lead to n, without those that all properties have.
func (n *node) path() string {
	var keys []string
	for ; n.parent != nil; n = n.parent {
		implied := n.key == "Properties" || n.key == "Resources" && n.parent.parent == nil
		if !implied {
			keys = append(keys, n.key)
		}
	}
	slices.Reverse(keys)
	return strings.ReplaceAll(strings.Join(keys, "."), ".[", "[")
}

// resourceType returns the type of the resource that n is a part of, or "".
func (n *node) resourceType() string {
	for n.parent != nil && n.parent.key != "Resources" {
		n = n.parent
	}
	if n.tmpl == nil || n.tmpl.byID[n.key] == nil {
		return ""
	}
	return n.tmpl.byID[n.key].typeName
}

// derive returns a node at the place of n.
func (n *node) derive(f form, value string) *node {
	n.t.spend(nodeCost + len(value))
	return &node{t: n.t, tmpl: n.tmpl, file: n.file, line: n.line, parent: n.parent, key: n.key, form: f, value: value}
}

func (n *node) is(f form) bool { return n != nil && n.form == f }

func (n *node) isScalar() bool { return n != nil && n.form < listForm }

// isOff reports whether n is a setting that asks for nothing.
func (n *node) isOff() bool {
	return len(n.parts) == 0 && (n.value == "" || strings.EqualFold(n.value, "false"))
}

// child returns a value of a mapping, and marks nothing.
func (n *node) child(key string) *node {
	if !n.is(mapForm) || !n.t.spend(len(n.parts)) {
		return nil
	}
	for _, part := range n.parts {
		if part.key == key {
			return part
		}
	}
	return nil
}

// get returns the value at a path of keys.
func (n *node) get(keys ...string) *node {
	for _, key := range keys {
		n.open(mapForm)
		n = n.child(key)
	}
	if n.is(nullForm) {
		n.read = true
		return nil
	}
	return n
}

// open marks a container as read. A hole in its place is an error.
func (n *node) open(f form) bool {
	if n.is(f) {
		n.read = true
	} else if n.isScalar() && hasHole(n.value) {
		n.text()
	}
	return n.is(f)
}

// entries returns the values of a mapping.
func (n *node) entries() []*node {
	if !n.open(mapForm) {
		return nil
	}
	return n.parts
}

// list returns the items of a list. As in CloudFormation, a single value stands for a list of one.
func (n *node) list() []*node {
	switch {
	case n == nil:
		return nil
	case n.form != listForm:
		return []*node{n}
	}
	n.read = true
	return n.parts
}

// peek returns a scalar with its holes, and marks nothing.
func (n *node) peek() string {
	if !n.isScalar() {
		return ""
	}
	return n.value
}

// symbolic returns a scalar that may refer to resources, or to values that a secret can supply.
func (n *node) symbolic() string {
	if n == nil {
		return ""
	} else if !n.isScalar() {
		n.t.refuse(n, "must be a single value, but has %s; fix the template", n.describeParts())
		return ""
	}
	n.read = true
	for _, h := range n.t.holesIn(n.value) {
		if h.cause == missingParameter || h.cause == mistake {
			n.t.demand(n, h)
		}
	}
	return n.value
}

func (n *node) describeParts() string {
	if n.form == listForm {
		return "a list"
	}
	var keys []string
	for _, part := range n.parts {
		keys = append(keys, part.key)
	}
	return "the keys " + strings.Join(keys, ", ")
}

// text returns a scalar that must be known now.
func (n *node) text() string {
	value := n.symbolic()
	if !hasHole(value) {
		return value
	}
	for _, h := range n.t.holesIn(value) {
		n.t.demand(n, h)
	}
	return ""
}

func (n *node) texts() (all []string) {
	for _, item := range n.list() {
		all = append(all, item.text())
	}
	return all
}

// number returns an integer, or byDefault.
func (n *node) number(byDefault int) int {
	text := n.text()
	if text == "" {
		return byDefault
	}
	value, err := strconv.ParseInt(text, 10, 32)
	if err != nil {
		n.t.refuse(n, "%q is not a whole number; fix the template", text)
		return byDefault
	}
	return int(value)
}

// flag returns a switch, or byDefault.
func (n *node) flag(byDefault bool) bool {
	text := strings.ToLower(n.text())
	switch text {
	case "":
		return byDefault
	case "true", "yes", "on":
		return true
	case "false", "no", "off":
		return false
	}
	n.t.refuse(n, "%q is neither true nor false; fix the template", text)
	return byDefault
}

// accept marks a scalar as read if it has one of the values. Any other value is thus reported.
func (n *node) accept(values ...string) bool {
	matches := func(value string) bool { return strings.EqualFold(value, n.peek()) }
	if n == nil || !slices.ContainsFunc(values, matches) {
		return false
	}
	n.read = true
	return true
}

// document returns a value that a template may also write as JSON in a string, such as a policy.
func (n *node) document() *node {
	if !n.is(textForm) || !strings.HasPrefix(strings.TrimSpace(n.value), "{") {
		return n
	}
	parsed := n.t.parseEmbedded(n)
	if parsed == nil {
		return n
	}
	n.form = parsed.form
	n.value = ""
	n.parts = parsed.parts
	return n
}

// plain returns n as JSON's values in Go.
func (n *node) plain() any {
	switch {
	case n == nil:
		return nil
	case n.form == mapForm:
		all := map[string]any{}
		for _, part := range n.entries() {
			all[part.key] = part.plain()
		}
		return all
	case n.form == listForm:
		all := []any{}
		for _, item := range n.list() {
			all = append(all, item.plain())
		}
		return all
	case n.form == boolForm:
		return n.flag(false)
	case n.form == nullForm:
		n.read = true
		return nil
	case n.form == numberForm && json.Valid([]byte(n.value)):
		return json.Number(n.text())
	}
	return n.text()
}

// dismiss accounts for n and all that it holds.
func (n *node) dismiss() {
	if n != nil {
		n.dismissed = true
	}
}

// ignore accounts for a scalar or a list of them. Unless whole is set, the keys of a mapping are still reported.
func (n *node) ignore(whole bool) {
	n.read = true
	n.dismissed = n.dismissed || whole
	if n.form == listForm {
		for _, item := range n.parts {
			item.ignore(false)
		}
	}
}

// find returns the nodes at a path of a [shape].
func (n *node) find(path []string) (found []*node) {
	switch {
	case n == nil:
		return nil
	case len(path) == 0 || path[0] == "**":
		return []*node{n}
	case n.isScalar():
		n.read = n.read || hasHole(n.value) // it stands for a value that is not needed
		return nil
	}
	n.read = true
	for _, part := range n.parts {
		if n.form == listForm {
			found = append(found, part.find(path)...)
		} else if path[0] == "*" || slices.Contains(strings.Split(path[0], "|"), part.key) {
			found = append(found, part.find(path[1:])...)
		}
	}
	return found
}

// unread returns the outermost nodes in n that nothing has accounted for.
func (n *node) unread() (all []*node) {
	if n == nil || n.dismissed {
		return nil
	} else if !n.read {
		return []*node{n}
	}
	for _, part := range n.parts {
		all = append(all, part.unread()...)
	}
	return all
}

// scalars yields the scalars in n, and marks nothing.
func (n *node) scalars() iter.Seq[*node] {
	return func(yield func(*node) bool) {
		for todo := []*node{n}; n != nil && len(todo) > 0; todo = append(todo[1:], todo[0].parts...) {
			if todo[0].isScalar() && !yield(todo[0]) {
				return
			}
		}
	}
}

// hasKey reports whether a mapping within n has a key that matches. It marks nothing.
func (n *node) hasKey(pattern *regexp.Regexp) bool {
	return n != nil && slices.ContainsFunc(n.parts, func(part *node) bool {
		return n.t.spend(1) && (pattern.MatchString(part.key) || part.hasKey(pattern))
	})
}

func indexKey(i int) string { return fmt.Sprintf("[%d]", i) }
