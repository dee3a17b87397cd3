package cloudformation

import (
	"regexp"
	"slices"
	"strings"

	"github.com/covey-dev/covey/internal/permission"
)

// This file decides a policy's conditions on tags. Covey has no tags, but the templates state them.

var (
	// resourceTag matches the keys of such conditions.
	resourceTag  = regexp.MustCompile(`^(aws|secretsmanager):ResourceTag/(.+)$`)
	principalTag = regexp.MustCompile(`^\$\{aws:PrincipalTag/([^},]+)\}$`)
)

// tagCondition requires a resource's tag to have a value, which may name a tag of the caller's role.
type tagCondition struct{ service, key, value string }

// tagConditions reads a Condition that only compares the tags of resources with values. For any other, it returns nil.
func tagConditions(n *node) (all []tagCondition) {
	equals := n.child("StringEquals")
	if !equals.is(mapForm) || len(n.parts) != 1 {
		return nil
	}
	for _, part := range equals.parts {
		match := resourceTag.FindStringSubmatch(part.key)
		if match == nil || !part.isScalar() || hasHole(part.value) {
			return nil
		}
		all = append(all, tagCondition{service: match[1], key: match[2], value: part.value})
	}
	return all
}

// tagOf returns a tag among a resource's Tags, which are a list or a mapping. It is "" if the tag is absent or unknown.
func tagOf(tags *node, key string) string {
	value := tags.child(key).peek()
	if tags.is(listForm) {
		for _, tag := range tags.parts {
			if tag.child("Key").peek() == key {
				value = tag.child("Value").peek()
			}
		}
	}
	if hasHole(value) {
		return ""
	}
	return value
}

// holds reports whether the condition is certain to hold for a resource and a role.
func (c tagCondition) holds(r *resource, caller *role) bool {
	// Buckets and tables know their tags in a condition only if the account has enabled that.
	supported := r.kind.becomes == "secret" || c.service == "aws" && slices.Contains([]string{"parameter", "queue", "function"}, r.kind.becomes)
	want := c.value
	if match := principalTag.FindStringSubmatch(want); match != nil {
		want = tagOf(caller.tags, match[1])
	} else if strings.Contains(want, "${") {
		return false
	}
	return supported && want != "" && tagOf(r.properties.child("Tags"), c.key) == want
}

// onTagged limits grants to the templates' resources whose tags meet a statement's conditions.
func (t *translator) onTagged(s statement, caller *role, grants []grant) (all []grant) {
	for _, g := range grants {
		if g.action == permission.Push { // on AWS, its resource is not the function
			continue
		}
		for _, r := range t.resourcesMatching(g) {
			fails := func(c tagCondition) bool { return !t.spend(nodeCost) || !c.holds(r, caller) }
			if !slices.ContainsFunc(s.tags, fails) {
				one := g
				one.name = t.nameOf(r)
				all = append(all, one)
			}
		}
	}
	if len(all) > 0 {
		t.note(Differs, s.at, "Covey has no tags, so this covers only those of the templates' resources whose tags meet its condition now")
	} else if len(grants) > 0 {
		t.note(LeftOut, s.at, "grants nothing, because the templates have no resource that is known to meet its Condition; check the tags, and import the template that has the resource too")
	}
	return all
}
