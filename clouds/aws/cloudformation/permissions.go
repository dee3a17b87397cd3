package cloudformation

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/covey-dev/covey/internal/arn"
	"github.com/covey-dev/covey/internal/permission"
)

// grant is one action on the resources that a pattern names.
type grant struct {
	at *node
	// name and key may have IAM's wildcards. The key is empty except for objects.
	kind, name, key string
	action          permission.Action
	// accountID is the result of statedAccount for the ARN.
	accountID string
	// maybe means that a handler need not use the service that the grant is for.
	maybe bool
}

// keyPattern returns the key as a permission has it, which matches the start of a key unless it ends in $.
func (g grant) keyPattern() string {
	if g.key == "" || strings.HasSuffix(g.key, "*") {
		return strings.TrimRight(g.key, "*")
	}
	return g.key + "$"
}

// grantPolicies turns a function's statements into its permissions and secrets.
func (t *translator) grantPolicies(f *function) {
	var allowed, denied []grant
	var withheld []statement
	for _, s := range slices.Concat(f.role.statements, t.denials) {
		grants := t.grantsOf(s)
		switch {
		case s.deny:
			denied = append(denied, grants...)
			if s.attached == nil {
				withheld = append(withheld, s)
			}
		case s.doubt != "" && len(grants)+len(t.foreignServices(s)) > 0:
			t.note(Fails, s.at, "grants nothing, because %s; write a statement without it", s.doubt)
		default:
			if s.tags != nil {
				grants = t.onTagged(s, f.role, grants)
			}
			allowed = append(allowed, grants...)
			allowed = append(allowed, t.foreignServices(s)...)
			t.noteMissingActions(s)
		}
	}
	for _, s := range f.role.statements {
		if s.opaque != "" && len(allowed) > 0 {
			t.note(Fails, s.at, "Covey cannot tell what it forbids, so the other policies of %s grant nothing; %s", f.name, s.opaque)
			allowed = nil
		}
	}
	rules := f.grants
	for _, wide := range allowed {
		if wide.kind == permission.Service {
			rules = append(rules, t.serviceRule(wide, withheld)...)
			continue
		}
		for _, g := range t.narrow(wide, denied) {
			if g.action == readSecret {
				t.grantSecret(f, g)
			} else {
				t.noteUndefined(g)
				rules = append(rules, permission.Rule{Kind: g.kind, Name: g.name, Prefix: g.keyPattern(), Actions: []permission.Action{g.action}})
			}
		}
	}
	f.permissions = t.mergeRules(rules)
	if len(f.permissions) > permission.MaxRules {
		t.note(Refused, f.at, "needs %d permissions, and the limit is %d; use wildcards in its policies", len(f.permissions), permission.MaxRules)
	}
}

// matches applies a pattern with IAM's wildcards.
func matches(pattern, text string) bool {
	escape := strings.NewReplacer("/", "\x00", `\`, `\\`, "[", `\[`)
	matched, _ := path.Match(escape.Replace(pattern), strings.ReplaceAll(text, "/", "\x00")) // the pattern is escaped
	return matched
}

func (s statement) names(action string) bool {
	return slices.ContainsFunc(s.actions, func(pattern string) bool { return matches(strings.ToLower(pattern), strings.ToLower(action)) })
}

func (t *translator) grantsOf(s statement) (all []grant) {
	for _, a := range accesses() {
		if !t.spend(nodeCost * (len(s.actions) + len(s.resources))) {
			return nil
		}
		actions := strings.Fields(a.actions)
		missing := slices.DeleteFunc(slices.Clone(actions), s.names)
		further := a.impliedBy()
		if s.deny {
			further = a.includes()
		}
		if len(missing) == len(actions) && !slices.ContainsFunc(strings.Fields(further), s.names) {
			continue
		} else if !s.deny && a.needsAll() && len(missing) > 0 {
			t.note(LeftOut, s.at, "Covey's action manage would also allow %s, so the function lacks it; allow those too if it needs it", strings.Join(missing, ", "))
			continue
		}
		for _, resource := range s.resources {
			if g, ok := t.grantOn(s, a, resource); ok {
				all = append(append(all, g), t.onFormerNames(g, s.deny)...)
			}
		}
	}
	if s.attached != nil {
		return t.onAttached(s, all)
	}
	return all
}

// onAttached limits the grants of a resource's policy to the resources that have it.
func (t *translator) onAttached(s statement, grants []grant) (all []grant) {
	for _, to := range s.attached {
		own := grant{kind: to.kind, name: to.name}
		for _, each := range append(t.onFormerNames(own, true), own) {
			for _, g := range grants {
				if !t.spend(nodeCost) || g.kind != each.kind || !mayOverlap(g.name, each.name) {
					continue
				} else if each.name != "*" {
					g.name = each.name
				}
				all = append(all, g)
			}
		}
	}
	return all
}

// onFormerNames repeats a grant for the resources that it covers by the names that they have on AWS.
func (t *translator) onFormerNames(g grant, deny bool) (all []grant) {
	if g.name == "*" {
		return nil
	}
	pattern := g.name
	if deny && g.kind == "secret" { // a complete ARN ends in six random characters
		pattern = randomSuffix.ReplaceAllString(pattern, "")
	}
	for _, tmpl := range t.templates {
		for _, r := range tmpl.resources {
			if !t.spend(1) || r.kind == nil || r.kind.becomes != g.kind || matches(g.name, t.nameOf(r)) {
				continue
			}
			if t.spend(nodeCost) && matches(pattern, r.formerName()) {
				one := g
				one.name = t.nameOf(r)
				all = append(all, one)
			}
		}
	}
	return all
}

var randomSuffix = regexp.MustCompile(`-[[:alnum:]]{6}$`)

// formerName returns the name that a resource states, or one like CloudFormation generates.
func (r *resource) formerName() string {
	if stated := r.properties.child(r.kind.nameProperty).peek(); stated != "" {
		return stated
	}
	generated := r.template.stack + "-" + r.id + "-000000000000"
	if r.kind.becomes == "bucket" {
		return strings.ToLower(generated)
	}
	return generated
}

// grantOn applies an action to one resource of a statement, if it is of the right kind.
func (t *translator) grantOn(s statement, a access, resource string) (_ grant, ok bool) {
	g := grant{at: s.at, kind: a.kind, name: "*", action: a.action}
	if resource == "*" || s.deny && (resource == "" || hasHole(resource) || strings.Contains(resource, "${")) {
		return g, true
	}
	if a.action == permission.Push {
		return t.grantOnConnections(s, g, resource)
	}
	own := services()[slices.IndexFunc(services(), func(s service) bool { return s.kind == a.kind })]
	parts := strings.SplitN(resource, ":", 6)
	if len(parts) < 6 && strings.HasSuffix(resource, "*") { // the wildcard covers the missing parts
		parts = append(parts, "*", "*", "*", "*", "*")[:6]
	}
	if len(parts) == 6 && !matches(parts[2], own.name) {
		return g, false
	} else if hasHole(resource) {
		t.noteUnknownResource(s.at, resource)
		return g, false
	} else if len(parts) < 6 {
		return g, s.deny && strings.HasPrefix(resource, "arn:aws:"+own.name+":")
	}
	t.noteAccount(s, parts[4])
	g.accountID = statedAccount(parts[4])
	name, ok := strings.CutPrefix(parts[5], own.prefix)
	if stem, wild := strings.CutSuffix(parts[5], "*"); !ok && wild && strings.HasPrefix(own.prefix, stem) {
		return g, true
	} else if !ok {
		return g, s.deny && strings.ContainsAny(parts[5], "*?")
	}
	return t.scope(s, g, name)
}

func (t *translator) noteAccount(s statement, account string) {
	if !s.deny && arn.IsAccount(account) && account != arn.Account {
		t.note(Differs, s.at, "the account %s now means this app; if it was another's, remove the statement", account)
	}
}

// scope completes a grant with what follows the kind in an ARN.
func (t *translator) scope(s statement, g grant, pattern string) (_ grant, ok bool) {
	if g.action == readSecret {
		g.name = pattern
		return g, true
	}
	name, rest, nested := strings.Cut(pattern, "/")
	var qualifier string
	g.name, qualifier, _ = strings.Cut(name, ":")
	if g.kind == "function" && !s.deny && qualifier != "" && qualifier != "*" {
		t.note(Differs, s.at, "Covey has no permission for one alias or version, so the function may invoke all of %s", g.name)
	}
	onObjects := g.kind == "bucket" && g.action != permission.Scan && g.action != permission.Describe
	switch stem, _, wild := strings.Cut(name, "*"); {
	case onObjects && wild && s.deny: // a wildcard in the bucket's name may run on into the key
		g.name = stem + "*"
		g.key = "*" + pattern[strings.LastIndexAny(pattern, "*?/")+1:]
		return g, true
	case onObjects && nested:
		g.key = rest
		return g, rest != ""
	case onObjects:
		return g, strings.HasSuffix(name, "*")
	case !nested || g.kind == "function":
		return g, true
	case g.kind != "table" || g.action != permission.Scan || strings.HasPrefix(rest, "stream"):
		return g, false
	}
	wholeTable := func(resource string) bool { return strings.HasSuffix(resource, ":table/"+name) }
	if !s.deny && !slices.ContainsFunc(s.resources, wholeTable) {
		t.note(Differs, s.at, "Covey has no permission for an index alone, so the function may also query the table %s", name)
	}
	return g, true
}

func (t *translator) noteUnknownResource(at *node, resource string) {
	for _, h := range t.holesIn(resource) {
		if h.resource == nil {
			t.demand(at, h)
		} else if h.resource.exists() && h.resource.kind == nil {
			t.note(Fails, at, "grants nothing on %s, which is not imported", h.what)
		}
	}
}

// narrow returns grants that Covey can express, and that allow nothing but g and nothing that is denied.
func (t *translator) narrow(g grant, denied []grant) []grant {
	if !t.spend(nodeCost + len(denied)) {
		return nil
	}
	if strings.ContainsAny(g.key, "?$") {
		t.note(Fails, g.at, "grants nothing on %s/%s, because Covey's patterns for keys have only *; write one without ? and $", g.name, g.key)
		return nil
	}
	conflict := slices.IndexFunc(denied, g.overlaps)
	stem := strings.TrimSuffix(g.name, "*")
	expressible := !notInName.MatchString(stem)
	if g.action == readSecret { // a function lists each secret in full
		expressible = stem == g.name
	}
	expressible = expressible && !strings.ContainsAny(stem, "*?")
	if conflict < 0 && expressible && !t.widens(g) {
		return []grant{g}
	}
	if conflict >= 0 {
		t.note(Fails, denied[conflict].at, "Covey has no Deny, so it withholds %s on all that this one may cover; narrow the Allow instead", g.action)
	}
	var all []grant
	for _, name := range t.namesMatching(g) {
		one := g
		one.name = name
		if !slices.ContainsFunc(denied, one.overlaps) {
			all = append(all, one)
		}
	}
	if len(all) == 0 && conflict < 0 && g.name != "*" {
		t.note(LeftOut, g.at, "grants nothing on the %s %s, because no template defines a match; name each in full", g.kind, g.name)
	}
	return all
}

// overlaps reports whether two grants may cover the same request.
func (g grant) overlaps(other grant) bool {
	sameAction := g.kind == other.kind && g.action == other.action
	otherName := other.name
	if g.kind == "secret" {
		otherName = secretSuffix.ReplaceAllString(otherName, "*")
	}
	return sameAction && mayOverlap(g.name, otherName) && mayOverlap(cmp.Or(g.key, "*"), cmp.Or(other.key, "*"))
}

// mayOverlap reports false only if no text matches both patterns.
func mayOverlap(a, b string) bool {
	endA := strings.IndexAny(a, "*?")
	endB := strings.IndexAny(b, "*?")
	switch {
	case endA < 0:
		return matches(b, a)
	case endB < 0:
		return matches(a, b)
	}
	return strings.HasPrefix(a[:endA], b[:endB]) || strings.HasPrefix(b[:endB], a[:endA])
}

// secretSuffix matches what stands for the random end of a secret's ARN.
var secretSuffix = regexp.MustCompile(`-(\?{6}|\*)$`)

// namesakes returns the templates' resources whose names in Covey match a grant.
func (t *translator) namesakes(g grant) (all []*resource) {
	for _, tmpl := range t.templates {
		for _, r := range tmpl.resources {
			ofKind := t.spend(1) && r.kind != nil && r.kind.becomes == g.kind
			if ofKind && (matches(g.name, t.nameOf(r)) || t.nameOf(r) == g.exactName()) {
				all = append(all, r)
			}
		}
	}
	return all
}

// resourcesMatching returns those of them that the grant covers on AWS too, where a name may be another.
func (t *translator) resourcesMatching(g grant) []*resource {
	all := t.namesakes(g)
	if own := slices.DeleteFunc(slices.Clone(all), func(r *resource) bool { return !g.refersTo(r) }); len(own) > 0 {
		return own
	}
	return slices.DeleteFunc(all, func(r *resource) bool { return r.name != g.exactName() && !r.matchedOnAWS(g.name) })
}

// refersTo reports whether a pattern is a reference to a resource and a wildcard, as in ${Table.Arn}*.
func (g grant) refersTo(r *resource) bool {
	return strings.Trim(g.exactName(), "*") == r.name && !r.matchedOnAWS(r.name)
}

func (r *resource) matchedOnAWS(pattern string) bool {
	if r.kind.becomes == "secret" && r.properties.child("Name") == nil && matches(pattern, r.id+"-000000000000") {
		return true // Secrets Manager's generated names lack the stack
	}
	return matches(pattern, strings.TrimPrefix(r.formerName(), "/"))
}

// widens reports whether a wildcard may cover more resources in Covey than on AWS.
func (t *translator) widens(g grant) bool {
	if g.name == "*" || !strings.HasSuffix(g.name, "*") {
		return false
	}
	covered := t.resourcesMatching(g)
	for _, r := range t.namesakes(g) {
		if t.spend(len(covered)) && !slices.Contains(covered, r) {
			t.note(Differs, g.at, "%s may not match the %s %s on AWS, so it covers only the templates' other matches; if it should, name that in full", g.name, g.kind, r.name)
			return true
		}
	}
	return slices.ContainsFunc(covered, g.refersTo)
}

// namesMatching returns the names of those resources. A secret that is named in full need not be among them.
func (t *translator) namesMatching(g grant) (names []string) {
	for _, r := range t.resourcesMatching(g) {
		names = append(names, t.nameOf(r))
	}
	if len(names) == 0 && g.action == readSecret && !strings.ContainsAny(g.exactName(), "*?") {
		return []string{g.exactName()}
	}
	return names
}

// exactName returns the name without what stands for the random end of a secret's ARN.
func (g grant) exactName() string {
	if g.kind == "secret" {
		return secretSuffix.ReplaceAllString(g.name, "")
	}
	return g.name
}

// mergeRules returns one rule per resource, without what another rule covers. Each given rule has one action.
func (t *translator) mergeRules(rules []permission.Rule) (merged []permission.Rule) {
	slices.SortFunc(rules, func(a, b permission.Rule) int {
		order := permission.Actions(a.Kind)
		return cmp.Or(cmp.Compare(a.Resource(), b.Resource()), slices.Index(order, a.Actions[0])-slices.Index(order, b.Actions[0]))
	})
	rules = slices.CompactFunc(rules, func(a, b permission.Rule) bool { return a.String() == b.String() })
	for i, rule := range rules {
		if !t.spend(len(rules) * 16) {
			return nil
		}
		covers := func(other permission.Rule) bool {
			weaker := other.Actions[0] == permission.Describe && rule.Actions[0] != permission.Describe
			return !weaker && other.Allows(rule.Requests()[0])
		}
		switch last := len(merged) - 1; {
		case slices.ContainsFunc(rules[:i], covers) || slices.ContainsFunc(rules[i+1:], covers):
		case last >= 0 && merged[last].Resource() == rule.Resource():
			merged[last].Actions = append(merged[last].Actions, rule.Actions[0])
		default:
			rule.Actions = slices.Clone(rule.Actions)
			merged = append(merged, rule)
		}
	}
	return merged
}

// noteMissingActions reports those that a statement names in full, since a wildcard says nothing of what a handler calls.
func (t *translator) noteMissingActions(s statement) {
	for _, action := range s.actions {
		if remedy := missingActions()[strings.ToLower(action)]; remedy != "" {
			t.note(Fails, s.at, "Covey has no %s, so a handler that calls it fails; %s", action, remedy)
		}
	}
}

// noteUndefined points out a permission on a source that the deploy does not create.
func (t *translator) noteUndefined(g grant) {
	to := target{g.kind, g.name}
	exists := g.kind == "function" || to == defaultBus || t.sources[to.String()] != nil
	if !exists && !strings.HasSuffix(g.name, "*") {
		t.note(Fails, g.at, "no template defines %s; unless a handler creates it, import its template too, or add it under sources in covey.yaml", to)
	}
}
