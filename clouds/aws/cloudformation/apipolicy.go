package cloudformation

import (
	"cmp"
	_ "embed"
	"encoding/json"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// This file turns the resource policy of a REST API into an authorizer, if it applies to every caller and
// every route, and tests only the caller's address and the time. Any other policy makes the routes private.

//go:embed apipolicy.mjs
var apiPolicyCode string

const hasPolicy = "the API has a resource policy"

// apiStatement is a statement of such a policy, as apipolicy.mjs reads it. It matches if all its conditions hold.
type apiStatement struct {
	Effect  string         `json:"effect"`
	From    []netip.Prefix `json:"from,omitempty"`
	NotFrom []netip.Prefix `json:"notFrom,omitempty"`
	After   time.Time      `json:"after,omitzero"`
	Before  time.Time      `json:"before,omitzero"`
}

func (s apiStatement) allowsEveryone() bool {
	anyAddress := s.From == nil && s.NotFrom == nil
	anyTime := s.After.IsZero() && s.Before.IsZero()
	return s.Effect == "Allow" && anyAddress && anyTime
}

// apiPolicy reads an IAM policy, or the ResourcePolicy of SAM. key names its list of statements.
func (t *translator) apiPolicy(a *api, policy *node, key string) {
	defer policy.dismiss()
	if policy == nil || policy.isOff() {
		return
	}
	statements, ok := a.statementsOf(policy, key)
	switch {
	case !ok || a.policy != nil:
		a.close(hasPolicy)
	case len(statements) > 1 || !statements[0].allowsEveryone():
		a.policy = statements
	}
}

// statementsOf reports false unless the policy has statements, and it understands all of it.
func (a *api) statementsOf(policy *node, key string) (all []apiStatement, ok bool) {
	if !policy.is(mapForm) {
		return nil, false
	}
	everyone := apiStatement{Effect: "Allow"}
	for _, part := range policy.parts {
		switch part.key {
		case "Version":
		case key:
			for _, n := range part.list() {
				s, ok := a.statementOf(n)
				if !ok {
					return nil, false
				}
				all = append(all, s)
			}
		case "IpRangeWhitelist", "IpRangeBlacklist": // SAM writes an Allow and a Deny for each
			prefixes, ok := prefixesOf(part)
			if !ok {
				return nil, false
			}
			denial := apiStatement{Effect: "Deny", From: prefixes}
			if part.key == "IpRangeWhitelist" {
				denial = apiStatement{Effect: "Deny", NotFrom: prefixes}
			}
			all = append(all, everyone, denial)
		default:
			return nil, false
		}
	}
	return all, len(all) > 0
}

func (a *api) statementOf(n *node) (s apiStatement, ok bool) {
	known := []string{"Sid", "Effect", "Principal", "Action", "Resource", "Condition"}
	if !n.is(mapForm) || slices.ContainsFunc(n.parts, func(part *node) bool { return !slices.Contains(known, part.key) }) {
		return s, false
	}
	s.Effect = n.child("Effect").peek()
	stage := "execute-api:/" + cmp.Or(a.at.child("StageName").peek(), "*")
	allRoutes := []string{"*", "execute-api:/*", "execute-api:/*/*/*", stage + "/*", stage + "/*/*"}
	general := n.child("Principal").peek() == "*" && soleText(n.child("Action")) == "execute-api:Invoke" &&
		slices.Contains(allRoutes, soleText(n.child("Resource")))
	if !general || !slices.Contains([]string{"Allow", "Deny"}, s.Effect) {
		return s, false
	}
	conditions := n.child("Condition")
	if conditions != nil && !conditions.is(mapForm) {
		return s, false
	}
	for _, operator := range conditions.entries() {
		if !s.addCondition(operator) {
			return s, false
		}
	}
	return s, true
}

// addCondition reports whether it understands an operator with its keys.
func (s *apiStatement) addCondition(operator *node) (ok bool) {
	if !operator.is(mapForm) || len(operator.parts) != 1 {
		return false
	}
	value := operator.parts[0]
	switch operator.key + " " + strings.ToLower(value.key) {
	case "IpAddress aws:sourceip":
		s.From, ok = prefixesOf(value)
	case "NotIpAddress aws:sourceip":
		s.NotFrom, ok = prefixesOf(value)
	case "DateGreaterThan aws:currenttime":
		s.After, ok = timeOf(value)
	case "DateLessThan aws:currenttime":
		s.Before, ok = timeOf(value)
	}
	return ok
}

// soleText returns a scalar, or the only item of a list, or "".
func soleText(n *node) string {
	if items := n.list(); len(items) == 1 {
		return items[0].peek()
	}
	return ""
}

// prefixesOf reads one or more networks or addresses.
func prefixesOf(n *node) (all []netip.Prefix, ok bool) {
	for _, item := range n.list() {
		text := strings.TrimSpace(item.peek())
		prefix, err := netip.ParsePrefix(text)
		if address, notAddress := netip.ParseAddr(text); notAddress == nil {
			prefix, err = address.Prefix(address.BitLen())
		}
		if err != nil {
			return nil, false
		}
		all = append(all, prefix.Masked())
	}
	return all, len(all) > 0
}

func timeOf(n *node) (time.Time, bool) {
	at, err := time.Parse(time.RFC3339, soleText(n))
	return at, err == nil && !at.IsZero()
}

// policyFunction adds the function that applies the policy of one API.
func (t *translator) policyFunction(a *api) *function {
	name := t.claim(a.at, "function", a.policyCheck.name, "")
	f := t.addAuthorizerFunction(name, t.addCode(name, "index.mjs", apiPolicyCode))
	f.env.set("POLICY", a.encodePolicy())
	t.note(Differs, a.at, "the function %s applies the resource policy; if that tests addresses, it refuses private ones, "+
		"so start nodes that are behind a proxy with --trusted-proxies", name)
	return f
}

func (a *api) encodePolicy() string {
	policy, _ := json.Marshal(a.policy) // its times have been parsed from this format
	return string(policy)
}
