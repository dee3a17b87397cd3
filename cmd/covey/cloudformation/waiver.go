package cloudformation

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
)

// A waiver names one setting, as in Front.DefaultCacheBehavior.FunctionAssociations@1a2b3c4d. It ends in a hash of the
// setting's value and of the paths that it applies to, because a list of functions or keys can gain a guard.

var notInWaiver = regexp.MustCompile(`\[\d+\]|DistributionConfig\.|[^\w.]`)

// unwaived returns the names of those of a resource's settings that the owner has not waived.
func (r *resource) unwaived(settings ...*node) (names []string) {
	for _, n := range settings {
		_, property, _ := strings.Cut(notInWaiver.ReplaceAllString(n.path(), ""), ".")
		var parts []string
		for above := n.parent; above != nil; above = above.parent {
			parts = append(parts, cmp.Or(above.child("PathPattern"), above.child("ResourceArn"), above.child("Id")).peek())
		}
		values := valuesOf(n, map[*resource]bool{})
		slices.Sort(values)
		name := r.template.path + r.id + "." + property + "@" + shortHash(append(values, n.t.describeHoles(strings.Join(parts, "")))...)
		r.template.use(waiveInput, name)
		if !slices.Contains(r.template.entry.Waive, name) {
			names = append(names, name)
		}
	}
	return names
}

// valuesOf describes the scalars of a setting, and those of the untranslated resources that it refers to, such as the
// code of an edge function or the rules of a firewall.
func valuesOf(n *node, seen map[*resource]bool) (all []string) {
	for value := range n.scalars() {
		if value.key == "HeaderValue" { // it is often a secret, and the hash gets committed
			continue
		}
		all = append(all, strings.TrimPrefix(value.path(), n.path())+"="+n.t.describeHoles(value.value))
		for _, h := range n.t.holesIn(value.value) {
			if r := h.resource; r != nil && r.kind == nil && !seen[r] {
				seen[r] = true
				all = append(all, valuesOf(r.template.evaluate(r.raw.child("Properties")), seen)...)
			}
		}
	}
	return all
}

// howToWaive returns the advice for some results of unwaived.
func howToWaive(names []string) string {
	return "(to do without that, run covey import --waive " + strings.Join(names, " --waive ") + ")"
}

// refuseWaiver reports a waiver that matches no setting. Going on would close routes that are public now.
func (t *translator) refuseWaiver(stack, name string, waived []string) {
	var current []string
	for key := range t.used {
		sameResource := key.stack == stack && key.kind == waiveInput && waivedResource(key.name) == waivedResource(name)
		if sameResource && !slices.Contains(waived, key.name) {
			current = append(current, key.name)
		}
	}
	if current == nil {
		t.note(Refused, nil, "the stack %s has no setting for the waiver %s; check its spelling, or remove it from covey.yaml", stack, name)
		return
	}
	slices.Sort(current)
	t.note(Refused, nil, "the waiver %s matches nothing in the stack %s, because a waiver covers one setting with one value; "+
		"remove it from covey.yaml, or check what may protect %s now %s", name, stack, waivedResource(name), howToWaive(current))
}

// waivedResource returns the logical ID in a waiver.
func waivedResource(name string) string {
	id, _, _ := strings.Cut(name, ".")
	return id
}
