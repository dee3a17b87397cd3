package cloudformation

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/covey-dev/covey/internal/arn"
)

// queueURL precedes the name of a queue. Nodes intercept that host.
const queueURL = "https://sqs." + arn.Region + ".amazonaws.com/" + arn.Account + "/"

// reference evaluates Ref, or Fn::GetAtt if there is an attribute.
func (tmpl *template) reference(n *node, id, attribute string) *node {
	if id == "AWS::NoValue" {
		return nil
	} else if value := tmpl.pseudoParameter(id); value != "" {
		return n.derive(textForm, value)
	} else if declared := tmpl.top.child("Parameters").child(id); declared != nil && attribute == "" {
		return tmpl.parameter(n, declared)
	}
	id, generated, _ := strings.Cut(id, ".") // as in Ref: Function.Alias
	r := tmpl.byID[id]
	if r == nil {
		r, generated = tmpl.generatorOf(id)
	}
	if r == nil {
		return n.broken("refers to %s, which the template does not have", id)
	}
	if output, ok := strings.CutPrefix(attribute, "Outputs."); ok && r.nested() != nil {
		return r.nested().output(n, output)
	}
	if value := tmpl.t.attribute(r, generated, attribute); value != "" {
		return n.derive(textForm, value)
	}
	name := strings.TrimSuffix(id+"."+attribute, ".")
	h := hole{cause: external, name: name, secret: tmpl.prefix + name, owner: tmpl, what: fmt.Sprintf("%s (%s)", name, r.typeName), resource: r}
	return n.derive(textForm, tmpl.t.placeholder(h))
}

func (tmpl *template) pseudoParameter(name string) string {
	switch name {
	case "AWS::Region":
		return arn.Region
	case "AWS::AccountId":
		return arn.Account
	case "AWS::Partition":
		return "aws"
	case "AWS::URLSuffix":
		return "amazonaws.com"
	case "AWS::StackName":
		return tmpl.stack
	case "AWS::StackId":
		sum := sha256.Sum256([]byte(tmpl.stack))
		return arn.New("cloudformation", fmt.Sprintf("stack/%s/%x-%x-%x-%x-%x", tmpl.stack, sum[:4], sum[4:6], sum[6:8], sum[8:10], sum[10:16]))
	}
	return ""
}

// generatorOf finds the SAM resource that generates another, such as Function for FunctionRole, and returns the suffix.
func (tmpl *template) generatorOf(id string) (_ *resource, suffix string) {
	for end := min(len(id)-1, maxID); end > 0; end-- {
		r := tmpl.byID[id[:end]]
		if r != nil && strings.HasPrefix(r.typeName, "AWS::Serverless::") && generatedSuffix.MatchString(id[end:]) {
			return r, id[end:]
		}
	}
	return nil, ""
}

var generatedSuffix = regexp.MustCompile(`^(Role|Url|Alias\w*|Version\w*|\w*Stage|Deployment\w*|UsagePlan\w*|ApiKey)$`)

func (tmpl *template) parameter(n, declared *node) *node {
	t := tmpl.t
	name := declared.key
	typeName := declared.child("Type").peek()
	h := hole{name: name, secret: tmpl.prefix + name, owner: tmpl, doubt: tmpl.doubts[name]}
	if tmpl.parent == nil && slices.Contains(tmpl.entry.Secrets, name) {
		h.cause = secret
		h.what = "the secret parameter " + name
		h.isNot = []string{"", declared.child("Default").peek()}
		return n.derive(textForm, t.placeholder(h))
	}
	value, given := tmpl.given(name)
	fallback, hasFallback := tmpl.defaults[name]
	if !given {
		value = fallback
	}
	known := given || hasFallback
	// The owner gives the value itself, but a default or a parent gives its path.
	isPath := strings.HasPrefix(typeName, "AWS::SSM::Parameter::Value") && (!given || tmpl.parent != nil)
	hidden := declared.child("NoEcho").flag(false)
	empty := known && value == ""
	switch {
	case hidden && !hasHole(value) && !empty:
		h.cause = secret
		h.what = "the NoEcho parameter " + name
		if known {
			h.hidden = &value
		}
		return n.derive(textForm, t.placeholder(h))
	case !known && tmpl.parent != nil:
		return n.broken("the parent stack does not pass the parameter %s", name)
	case !known:
		h.cause = missingParameter
		h.what = "the parameter " + name
		if description := strings.Join(strings.Fields(declared.child("Description").peek()), " "); description != "" {
			h.what += fmt.Sprintf(" (%.100s)", description)
		}
		return n.derive(textForm, t.placeholder(h))
	case isPath && !hasHole(value):
		value = tmpl.storedParameter(name, value)
	}
	if strings.Contains(typeName, "List") {
		return split(n, ",", strings.ReplaceAll(value, ", ", ","))
	}
	return n.derive(textForm, value)
}

// storedParameter returns the value of a parameter in SSM. One of the templates may define it.
func (tmpl *template) storedParameter(name, path string) string {
	t := tmpl.t
	var found *resource
	for _, other := range t.templates {
		for _, r := range other.resources {
			if !t.spend(1) || r.typeName != "AWS::SSM::Parameter" || !r.exists() {
				continue
			}
			if strings.TrimPrefix(r.property("Name").peek(), "/") != strings.TrimPrefix(path, "/") {
				continue
			} else if found != nil {
				return r.raw.broken("both %s and %s define the SSM parameter %s", found.template.stack, other.stack, path).value
			}
			found = r
		}
	}
	if found != nil {
		return found.property("Value").peek()
	}
	return tmpl.supplied(tmpl.storedAt(path, hole{cause: external, name: name, store: "parameter", what: "the SSM parameter"}))
}

// storedAt completes the hole for a value in one of the account's stores. A path with an unknown part may
// lead elsewhere in each stack, even if they spell it alike.
func (tmpl *template) storedAt(path string, h hole) hole {
	h.secret = tmpl.identifyHoles(path)
	h.what += " " + h.secret
	if hasHole(path) {
		h.secret = tmpl.prefix + strings.TrimLeft(h.secret, "/${")
		h.owner = tmpl
	}
	return h
}

var dynamicSyntax = regexp.MustCompile(`\{\{resolve:(ssm|ssm-secure|secretsmanager):([^}]+)\}\}`)

// resolveDynamic replaces references such as {{resolve:ssm:NAME}}.
func (tmpl *template) resolveDynamic(text string) string {
	t := tmpl.t
	if !strings.Contains(text, "{{resolve:") {
		return text
	}
	return dynamicSyntax.ReplaceAllStringFunc(text, func(reference string) string {
		match := dynamicSyntax.FindStringSubmatch(reference)
		path := match[2]
		account := ""
		if start, name, isARN := strings.Cut(path, ":secret:"); isARN {
			path = name
			_, account, _ = strings.Cut(tmpl.identifyHoles(start), ":secretsmanager:")
		}
		if match[1] == "ssm" {
			path, _, _ = strings.Cut(path, ":")
			return tmpl.storedParameter(t.describeHoles(path), path)
		}
		name := strings.Trim(strings.Replace(path, ":SecretString", "", 1), ":")
		store := "secret"
		if match[1] == "ssm-secure" {
			store = "parameter"
		}
		h := hole{cause: secret, name: strings.ReplaceAll(tmpl.identifyHoles(name), ":", "/"), store: store, account: account, what: "the secret"}
		_, id, _ := strings.Cut(account, ":")
		h.accountID = statedAccount(id)
		return t.placeholder(tmpl.storedAt(name, h))
	})
}

// importValue returns an export of one of the templates.
func (tmpl *template) importValue(n *node, name string) *node {
	if hasHole(name) {
		return n.unknown(name)
	}
	var found *node
	for _, other := range tmpl.t.templates {
		for _, output := range other.top.child("Outputs").entries() {
			if other.evaluate(output.child("Export").child("Name")).peek() != name || !other.has(output) {
				continue
			} else if found != nil {
				return n.broken("both %s and %s export %s", found.tmpl.stack, other.stack, name)
			}
			found = output
		}
	}
	if found != nil {
		return found.tmpl.output(n, found.key)
	}
	return n.derive(textForm, tmpl.supplied(hole{cause: external, name: name, secret: name, store: "export", what: "the export " + name + " of another stack"}))
}

// has reports whether the condition of an output holds.
func (tmpl *template) has(output *node) bool {
	condition := output.child("Condition")
	return condition == nil || tmpl.condition(condition) == "true"
}

// output returns the value of an output, at the place of a node in another template.
func (tmpl *template) output(n *node, name string) *node {
	output := tmpl.top.child("Outputs").child(name)
	if output == nil || !tmpl.has(output) {
		return n.broken("the stack %s has no output %s", tmpl.stack, name)
	}
	return n.derive(textForm, tmpl.evaluate(output.child("Value")).peek())
}

// attribute returns what Ref or Fn::GetAtt gives for a resource that has a name in Covey, or "".
func (t *translator) attribute(r *resource, generated, attribute string) string {
	k := t.kinds[r.typeName]
	if k == nil || !r.exists() {
		return ""
	} else if k.standsFor != "" {
		return t.standIn(r, k)
	} else if k.becomes == "" {
		return ""
	}
	name := t.nameOf(r)
	own := target{k.becomes, name}.arn()
	if strings.HasPrefix(generated, "Alias") || strings.HasPrefix(generated, "Version") {
		return own
	} else if generated != "" {
		return ""
	}
	switch k.becomes + "." + attribute {
	case "queue.", "queue.QueueUrl":
		return queueURL + name
	case "topic.", "topic.TopicArn", "secret.", "secret.Id", k.becomes + ".Arn":
		return own
	case "table.StreamArn":
		return own + "/stream/latest"
	case "bucket.DomainName", "bucket.RegionalDomainName":
		return name + ".s3.amazonaws.com"
	case "parameter.":
		if strings.HasPrefix(r.property("Name").peek(), "/") {
			return "/" + name
		}
		return name
	case "parameter.Value":
		return r.property("Value").peek()
	case k.becomes + ".", "queue.QueueName", "topic.TopicName", "bus.Name":
		return name
	}
	return ""
}

// standIn returns the ARN of the resource that r is a version, an alias or a consumer of.
func (t *translator) standIn(r *resource, k *kind) string {
	value := r.property(k.standsFor).peek()
	if k.standsFor == "FunctionName" && !strings.HasPrefix(value, "arn:") {
		return target{"function", value}.arn()
	}
	return value
}
