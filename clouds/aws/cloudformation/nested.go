package cloudformation

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"
)

// This file reads nested stacks. A child is a template like any other, whose parameters come from its parent.

const stackTypes = "AWS::Serverless::Application AWS::CloudFormation::Stack"

func isStack(typeName string) bool { return slices.Contains(strings.Fields(stackTypes), typeName) }

// cdkStackSuffix matches what CDK appends to the ID of a nested stack: that ID again, and a hash.
var cdkStackSuffix = regexp.MustCompile(`NestedStack.+NestedStackResource[0-9A-F]+$`)

// nested returns the template of a nested stack, which it loads at the first call. It returns nil for
// another type of resource, and for a stack that does not exist or is not in the project.
func (r *resource) nested() *template {
	if r.searched || !isStack(r.typeName) {
		return r.child
	}
	r.searched = true
	parent := r.template
	file := ""
	if r.exists() {
		file = r.childFile()
	}
	if file == "" {
		return nil
	}
	for above := r; above != nil; above = above.template.parent {
		if above.template.file == file {
			parent.t.note(Refused, r.raw, "nests %s within itself; fix the template", file)
			return nil
		}
	}
	short := cdkStackSuffix.ReplaceAllString(r.id, "")
	child := &template{
		t: parent.t, file: file, entry: parent.entry, parent: r,
		stack: parent.stack + "-" + r.id, prefix: parent.prefix + cmp.Or(short, r.id) + "-", path: parent.path + r.id + "/",
	}
	if child.load() {
		r.child = child
	}
	return r.child
}

// childFile returns the path of a nested stack's template, or "".
func (r *resource) childFile() string {
	tmpl := r.template
	location := cmp.Or(r.metadata("aws:asset:path"), r.property("Location"), r.property("TemplateURL")) // CDK adds the first
	name := location.peek()
	if strings.Contains(name, "://") || hasHole(name) {
		name = path.Base(name) // the Serverless Framework uploads the files beside its template
		if !tmpl.t.exists(path.Dir(tmpl.file), name) || name == path.Base(tmpl.file) {
			return ""
		}
	}
	if name == "" {
		return ""
	}
	file, _ := tmpl.localPath(location, name) // it has reported an empty one
	return file
}

// given returns the value that the owner or the parent stack has chosen for a parameter.
func (tmpl *template) given(name string) (value string, ok bool) {
	if tmpl.parent == nil {
		value, ok = tmpl.entry.Parameters[name]
		return value, ok
	}
	passed := tmpl.parent.raw.child("Properties").child("Parameters")
	if intrinsicOf(passed) != "" {
		passed = tmpl.parent.template.evaluate(passed)
		if hasHole(passed.peek()) {
			return passed.value, true
		}
	}
	n := tmpl.parent.template.evaluate(passed.child(name))
	if n.is(listForm) {
		n = join(n, ",", n)
	}
	return n.peek(), n != nil
}

// stack accounts for the resource of a nested stack.
func (t *translator) stack(r *resource) {
	if r.nested() == nil {
		t.leaveOut(r.properties, "its template is not in the project; save it there, and put its path in place of this location")
		return
	}
	for _, n := range r.properties.get("Parameters").entries() {
		if r.child.top.child("Parameters").child(n.key) != nil {
			n.dismiss() // the child reads its own copy
		}
	}
}
