package cloudformation

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// cause is the reason that a value is unknown.
type cause int

const (
	// mistake is an error in the template, which matters only if the value is needed.
	mistake cause = iota
	missingParameter
	// secret is a value that must stay out of all files.
	secret
	// external is a value that exists only on AWS, such as the ID of an API or an export of another stack.
	external
)

// hole stands for an unknown value.
type hole struct {
	cause cause
	// name supplies the value with --parameter.
	name string
	// secret is the name of the secret that stands for the value. It is empty for one that is computed from others.
	secret string
	// owner is the template whose parameter or resource the value is, or nil if the whole account shares it.
	owner *template
	// store says where the account has it then: secret, parameter or export.
	store string
	// account is the region and the account of a secret that is named by its ARN.
	account string
	// accountID is the result of statedAccount for that ARN, or for one in a policy.
	accountID string
	// what describes the value or the mistake. For a mistake, remedy may replace the advice to fix the template.
	what, remedy string
	// doubt says why a parameter's default does not apply.
	doubt string
	// resource is set for a reference to one.
	resource *resource
	// partOf is set for a value that is computed from such a reference.
	partOf *resource
	// hidden is the value of a NoEcho parameter, if it has one. Only conditions may read it.
	hidden *string
	// isNot holds the values that a parameter among the stack's secrets cannot have.
	isNot []string
}

// holeMark surrounds a hole's index in a string. It is a noncharacter of Unicode, which YAML and JSON let through.
const holeMark = "\ufdd0"

var holeSyntax = regexp.MustCompile(holeMark + `(\d+)` + holeMark)

func hasHole(text string) bool { return strings.Contains(text, holeMark) }

// supplied returns the value that the owner has given for an external one, or else its placeholder.
func (tmpl *template) supplied(h hole) string {
	value, given := tmpl.entry.Parameters[h.name]
	hidden := slices.Contains(tmpl.entry.Secrets, h.name)
	if open := h.cause == external && h.partOf == nil; open && (given || hidden) {
		tmpl.use(parameterInput, h.name)
		if !hidden {
			return value
		}
	}
	return tmpl.t.placeholder(h)
}

// placeholder returns the text that stands for h.
func (t *translator) placeholder(h hole) string {
	t.spend(nodeCost + len(h.what))
	t.holes = append(t.holes, h)
	return holeMark + strconv.Itoa(len(t.holes)-1) + holeMark
}

// broken returns a node in place of one that cannot be evaluated.
func (n *node) broken(format string, args ...any) *node {
	return n.derive(textForm, n.t.placeholder(hole{cause: mistake, what: clip(fmt.Sprintf(format, args...))}))
}

func (t *translator) holesIn(text string) (all []hole) {
	for _, match := range holeSyntax.FindAllStringSubmatch(text, -1) {
		if i, err := strconv.Atoi(match[1]); err == nil && i < len(t.holes) {
			all = append(all, t.holes[i])
		}
	}
	return all
}

// soleHole returns the hole that is all of a text.
func (t *translator) soleHole(text string) (_ hole, ok bool) {
	holes := t.holesIn(text)
	if len(holes) != 1 || holeSyntax.FindString(text) != text {
		return hole{}, false
	}
	return holes[0], true
}

// describeHoles writes each hole as ${NAME}.
func (t *translator) describeHoles(text string) string {
	return holeSyntax.ReplaceAllStringFunc(text, func(placeholder string) string {
		h, _ := t.soleHole(placeholder)
		return "${" + h.name + "}"
	})
}

// identifyHoles is like describeHoles, but tells the template's own values from those that have the same name in another.
func (tmpl *template) identifyHoles(text string) string {
	return holeSyntax.ReplaceAllStringFunc(text, func(placeholder string) string {
		h, _ := tmpl.t.soleHole(placeholder)
		if h.owner != nil && h.owner != tmpl {
			return "${" + h.owner.stack + "." + h.name + "}"
		}
		return "${" + h.name + "}"
	})
}

// demand refuses the import, because n needs the value of a hole.
func (t *translator) demand(n *node, h hole) {
	switch {
	case h.cause == mistake:
		t.note(Refused, n, "%s; %s", h.what, cmp.Or(h.remedy, "fix the template"))
	case h.cause == missingParameter && h.doubt != "":
		t.note(Refused, nil, "%s has no value, and its default does not apply, because %s; pass --parameter %s=VALUE", h.what, h.doubt, h.name)
	case h.cause == missingParameter:
		t.note(Refused, nil, "%s has no value; pass --parameter %s=VALUE", h.what, h.name)
	case h.cause == secret:
		t.note(Refused, n, "needs the value of %s; only a function's variables can hold a secret, so change the template", h.what)
	case h.resource != nil || h.partOf != nil:
		t.note(Refused, n, "needs %s, which exists only on AWS; put the value in the template, or leave the resource out with --skip", h.what)
	default:
		t.note(Refused, n, "needs %s; pass --parameter %s=VALUE", h.what, h.name)
	}
}

// referent returns the first resource that a scalar refers to, among those that have no name in Covey.
func (n *node) referent() *resource {
	if n == nil {
		return nil
	}
	for _, h := range n.t.holesIn(n.symbolic()) {
		if h.resource != nil {
			return h.resource
		}
	}
	return nil
}
