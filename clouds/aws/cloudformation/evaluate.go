package cloudformation

import (
	"cmp"
	"encoding/base64"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// evaluate returns a copy of n without intrinsic functions. It returns nil for AWS::NoValue.
func (tmpl *template) evaluate(n *node) *node {
	t := tmpl.t
	if n == nil || t.work <= 0 {
		return nil
	}
	t.depth++
	defer func() { t.depth-- }()
	if t.depth > 4*maxDepth {
		return n.broken("its references are nested too deeply, or form a cycle")
	}
	if n.isScalar() {
		return n.derive(n.form, tmpl.resolveDynamic(n.value))
	}
	if name := intrinsicOf(n); name != "" {
		result := tmpl.call(n, name, n.parts[0])
		if result != nil {
			result.parent = n.parent
			result.key = n.key
		}
		return result
	}
	out := n.derive(n.form, "")
	for _, part := range n.parts {
		if isCall(part.key) && n.key != "Variables" {
			t.note(Refused, n, "%s must be the only key, but there are %s; fix the template", part.key, n.describeParts())
		}
		if value := tmpl.evaluate(part); value != nil {
			value.parent = out
			out.parts = append(out.parts, value)
		}
	}
	return out
}

// isCall reports whether a key names a function that stands for its whole mapping.
func isCall(key string) bool {
	expands := key == "Fn::Transform" || strings.HasPrefix(key, "Fn::ForEach")
	return key == "Ref" || strings.HasPrefix(key, "Fn::") && !expands
}

// intrinsicOf returns the name of the function that n calls, or "".
func intrinsicOf(n *node) string {
	if !n.is(mapForm) || len(n.parts) != 1 {
		return ""
	} else if key := n.parts[0].key; key == "Ref" || strings.HasPrefix(key, "Fn::") {
		return key
	}
	return ""
}

func (tmpl *template) call(n *node, name string, raw *node) *node {
	if name == "Fn::If" { // only the chosen branch is evaluated
		return tmpl.choose(n, raw)
	}
	argument := tmpl.evaluate(raw)
	if argument == nil {
		return n.broken("%s has no argument", name)
	}
	args := argument.list()
	h, _ := tmpl.t.soleHole(argument.peek())
	switch {
	case h.cause == mistake && h.what != "":
		return argument
	case name == "Ref" && argument.isScalar():
		return tmpl.reference(n, argument.value, "")
	case name == "Fn::GetAtt" && argument.isScalar():
		id, attribute, _ := strings.Cut(argument.value, ".")
		return tmpl.reference(n, id, attribute)
	case name == "Fn::GetAtt" && len(args) == 2:
		return tmpl.reference(n, args[0].peek(), args[1].peek())
	case name == "Fn::GetAtt" && len(args) == 3: // an output of a nested stack
		return tmpl.reference(n, args[0].peek(), args[1].peek()+"."+args[2].peek())
	case name == "Fn::Sub" && (len(args) == 1 || len(args) == 2):
		return tmpl.substitute(n, args)
	case name == "Fn::Join" && len(args) == 2:
		return join(n, args[0].peek(), args[1])
	case name == "Fn::Split" && len(args) == 2:
		return split(n, args[0].peek(), args[1].peek())
	case name == "Fn::Select" && len(args) == 2:
		return pick(n, args[0].peek(), args[1])
	case name == "Fn::FindInMap" && len(args) >= 3:
		if tested := tmpl.placeUsedBy(raw, map[string]bool{}); tested != "" {
			tmpl.t.note(placeLevel(n, tmpl.top.child("Mappings").child(args[0].peek()).child(args[1].peek()).child(args[2].peek())), n, "the mapping's key is %s, which is %s on Covey; to keep the value that it has on AWS, use a parameter instead",
				tested, tmpl.pseudoParameter(tested))
		}
		return tmpl.findInMap(n, args)
	case name == "Fn::ImportValue" && argument.isScalar():
		return tmpl.importValue(n, argument.value)
	case name == "Fn::Base64" && argument.isScalar():
		if hasHole(argument.value) {
			return n.unknown(argument.value)
		}
		return n.derive(textForm, base64.StdEncoding.EncodeToString([]byte(argument.value)))
	case name == "Fn::Transform" && argument.child("Name").peek() == "AWS::Include" && argument.child("Parameters").child("Location") != nil:
		return tmpl.include(argument.child("Parameters").child("Location"))
	}
	return n.broken("Covey cannot evaluate %s with these arguments", name)
}

// unknown returns the result of a function whose argument has holes.
func (n *node) unknown(argument string) *node {
	derived := hole{cause: external, name: n.key, what: "a value that is computed from " + clip(n.t.describeHoles(argument))}
	for _, h := range n.t.holesIn(argument) {
		if h.cause == mistake || h.cause == missingParameter {
			return n.derive(textForm, n.t.placeholder(h))
		} else if h.cause == secret {
			derived.cause = secret
		} else {
			derived.name = h.name
			derived.partOf = cmp.Or(h.resource, h.partOf)
		}
	}
	return n.derive(textForm, n.tmpl.supplied(derived))
}

func (tmpl *template) choose(n, args *node) *node {
	if !args.is(listForm) || len(args.parts) != 3 {
		return n.broken("Fn::If needs a condition and two values")
	}
	if tmpl.placeIn(args.parts[0].peek(), map[string]bool{}) != "" {
		tmpl.notePlace(n, args.parts[0], placeLevel(n, args))
	}
	switch result := tmpl.condition(args.parts[0]); result {
	case "true":
		return tmpl.evaluate(args.parts[1])
	case "false":
		return tmpl.evaluate(args.parts[2])
	default:
		return n.derive(textForm, result)
	}
}

var variableSyntax = regexp.MustCompile(`\$\{[^}]*\}`)

func (tmpl *template) substitute(n *node, args []*node) *node {
	if !args[0].isScalar() {
		return n.broken("Fn::Sub needs a string")
	}
	text := variableSyntax.ReplaceAllStringFunc(args[0].value, func(variable string) string {
		name := strings.TrimSpace(variable[2 : len(variable)-1])
		if literal, escaped := strings.CutPrefix(name, "!"); escaped {
			return "${" + literal + "}"
		}
		value := args[len(args)-1].child(name)
		if value == nil {
			id, attribute := tmpl.splitVariable(name)
			value = tmpl.reference(n, id, attribute)
		}
		if value != nil && !value.isScalar() {
			value = n.broken("Fn::Sub cannot insert the list or mapping %s", name)
		}
		if !n.t.spend(len(value.peek())) {
			return ""
		}
		return value.peek()
	})
	return n.derive(textForm, tmpl.resolveDynamic(text))
}

// splitVariable splits a variable of Fn::Sub. To SAM, ${Function.Alias} is a reference and has no attribute.
func (tmpl *template) splitVariable(name string) (id, attribute string) {
	id, attribute, _ = strings.Cut(name, ".")
	generated := attribute == "Alias" || attribute == "Version"
	if r := tmpl.byID[id]; generated && r != nil && r.typeName == "AWS::Serverless::Function" {
		return name, ""
	}
	return id, attribute
}

func join(n *node, separator string, list *node) *node {
	var texts []string
	for _, item := range list.list() {
		if !item.isScalar() {
			return n.broken("Fn::Join needs a list of strings")
		} else if n.t.spend(len(separator) + len(item.value)) {
			texts = append(texts, item.value)
		}
	}
	return n.derive(textForm, n.tmpl.resolveDynamic(strings.Join(texts, separator)))
}

func split(n *node, separator, text string) *node {
	if hasHole(separator + text) {
		return n.unknown(separator + text)
	}
	out := n.derive(listForm, "")
	for item := range strings.SplitSeq(text, separator) {
		if n.t.work <= 0 {
			break
		}
		part := n.derive(textForm, item)
		part.parent = out
		part.key = indexKey(len(out.parts))
		out.parts = append(out.parts, part)
	}
	return out
}

func pick(n *node, index string, list *node) *node {
	if hasHole(index + list.peek()) {
		return n.unknown(index + list.peek())
	}
	i, err := strconv.ParseUint(index, 10, 31)
	if err != nil || !list.is(listForm) || int(i) >= len(list.parts) {
		return n.broken("Fn::Select finds no item %s", index)
	}
	return list.parts[i]
}

func (tmpl *template) findInMap(n *node, args []*node) *node {
	found := tmpl.top.child("Mappings")
	for _, key := range args[:3] {
		if hasHole(key.peek()) {
			return n.unknown(key.peek())
		}
		found = found.child(key.peek())
	}
	if found != nil {
		return tmpl.evaluate(found)
	} else if fallback := args[len(args)-1].child("DefaultValue"); fallback != nil {
		return fallback
	}
	return n.broken("the mapping %s has no value for %s and %s", args[0].peek(), args[1].peek(), args[2].peek())
}

// include evaluates another file of the project.
func (tmpl *template) include(location *node) *node {
	name, ok := tmpl.localPath(location, location.text())
	if !ok {
		return nil
	}
	return tmpl.evaluate(tmpl.readFile(name))
}

// condition returns "true", "false" or a hole for the condition that n names.
func (tmpl *template) condition(n *node) string {
	name := n.peek()
	if result, known := tmpl.conditions[name]; known {
		return result
	}
	definition := tmpl.top.child("Conditions").child(name)
	if definition == nil {
		return n.broken("there is no condition %s", name).value
	}
	tmpl.conditions[name] = n.broken("the condition %s depends on itself", name).value
	tmpl.conditions[name] = tmpl.decide(definition)
	return tmpl.conditions[name]
}

// accessKey matches the properties that decide who may call a route, or what a function may do.
var accessKey = regexp.MustCompile(`(?i)auth|security|ApiKeyRequired|Endpoint(Configuration|$)|apigateway-policy|FunctionUrlConfig|ApiId$|` +
	`^(Policy|Policies|PolicyDocument|ManagedPolicyArns|PermissionsBoundary|Roles?|Body|DefinitionBody|DefinitionUri)$`)

// accessType matches the types of resources whose existence does.
var accessType = regexp.MustCompile(`(Policy|::Url|::Permission|::Method|::Route)$`)

// notePlace reports a condition that may have another result on AWS, because it tests the region, the account or the stack.
// It refuses one that decides about access. It returns whether the condition is of that kind.
func (tmpl *template) notePlace(at, condition *node, level Level) bool {
	tested := tmpl.placeIn(condition.peek(), map[string]bool{})
	if tested == "" {
		return false
	}
	tmpl.t.note(level, at, "the condition %s tests %s, which is %s on Covey; to keep the result that it has on AWS, test a parameter instead",
		condition.peek(), tested, tmpl.pseudoParameter(tested))
	return true
}

// placeLevel returns how grave it is that the choice among some values depends on the region, the account or the stack.
func placeLevel(at, values *node) Level {
	_, property, _ := strings.Cut(at.path(), ".")
	if strings.Contains(property, "Variables.") {
		return Differs
	}
	keys := strings.FieldsFunc(property, func(c rune) bool { return c == '.' || c == '[' })
	if slices.ContainsFunc(keys, accessKey.MatchString) || values.hasKey(accessKey) {
		return Refused
	}
	return Differs
}

// existenceLevel is placeLevel for the condition of a resource.
func (r *resource) existenceLevel() Level {
	events := r.raw.child("Properties").child("Events")
	serves := events.hasKey(regexp.MustCompile(`^Path$`)) || r.raw.child("Properties").child("FunctionUrlConfig") != nil
	if serves || accessType.MatchString(r.typeName) {
		return Refused
	}
	return Differs
}

var placeParameter = regexp.MustCompile(`AWS::(Region|AccountId|StackName)`)

// placeIn returns a pseudo parameter that a condition depends on, or "".
func (tmpl *template) placeIn(name string, seen map[string]bool) string {
	if seen[name] || len(seen) > maxDepth {
		return ""
	}
	seen[name] = true
	return tmpl.placeUsedBy(tmpl.top.child("Conditions").child(name), seen)
}

// placeUsedBy is placeIn for an expression.
func (tmpl *template) placeUsedBy(expression *node, seen map[string]bool) string {
	for n := range expression.scalars() {
		tested := placeParameter.FindString(n.value)
		if n.key == "Condition" {
			tested = tmpl.placeIn(n.value, seen)
		}
		if !tmpl.t.spend(nodeCost+len(n.value)) || tested != "" {
			return tested
		}
	}
	return ""
}

// decide is condition for an expression.
func (tmpl *template) decide(n *node) string {
	tmpl.t.depth++
	defer func() { tmpl.t.depth-- }()
	if tmpl.t.depth > 4*maxDepth {
		return n.broken("the conditions are nested too deeply").value
	} else if name := n.child("Condition"); name != nil && len(n.parts) == 1 {
		return tmpl.condition(name)
	}
	switch name := intrinsicOf(n); name {
	case "Fn::Equals":
		return tmpl.equals(n.parts[0])
	case "Fn::Not", "Fn::And", "Fn::Or":
		// One operand with this value decides the result.
		decisive := strconv.FormatBool(name != "Fn::And")
		result := strconv.FormatBool(name != "Fn::Or")
		for _, operand := range n.parts[0].parts {
			if value := tmpl.decide(operand); value == decisive {
				return strconv.FormatBool(name == "Fn::Or")
			} else if hasHole(value) {
				result = value
			}
		}
		return result
	}
	if value := strings.ToLower(tmpl.evaluate(n).peek()); value == "true" || value == "false" {
		return value
	}
	return n.broken("a condition must be Fn::Equals, Fn::Not, Fn::And or Fn::Or").value
}

func (tmpl *template) equals(args *node) string {
	if !args.is(listForm) || len(args.parts) != 2 {
		return args.broken("Fn::Equals needs two values").value
	}
	var sides [2]string
	for i, arg := range args.parts {
		value := tmpl.evaluate(arg)
		if value.is(listForm) {
			value = join(value, ",", value)
		}
		sides[i] = value.peek()
		if h, ok := tmpl.t.soleHole(sides[i]); ok && h.hidden != nil {
			sides[i] = *h.hidden
		}
	}
	for i, side := range sides {
		h, ok := tmpl.t.soleHole(side)
		switch {
		case !ok || h.cause != secret:
		case slices.Contains(h.isNot, sides[1-i]):
			return "false"
		case h.isNot != nil:
			h.cause = mistake
			h.what = "a condition needs the value of " + h.what
			h.remedy = "set it in samconfig.toml, or under the stack's parameters in covey.yaml if you can commit it"
			return tmpl.t.placeholder(h)
		default:
			h.cause = missingParameter
			return tmpl.t.placeholder(h)
		}
	}
	// The condition stays a hole that only --parameter can fill, and so never becomes a secret.
	if holes := tmpl.t.holesIn(sides[0] + sides[1]); len(holes) > 0 {
		h := holes[0]
		if h.cause != mistake {
			h.cause = missingParameter
		}
		return tmpl.t.placeholder(h)
	}
	return strconv.FormatBool(sides[0] == sides[1])
}
