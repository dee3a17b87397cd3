package cloudformation

import (
	"cmp"
	"slices"
	"strings"
)

// statement is a statement of an IAM policy.
type statement struct {
	at   *node
	deny bool
	// actions and resources may have wildcards, and resources also holes.
	actions, resources []string
	// doubt is the reason that an Allow grants nothing, or "".
	doubt string
	// tags limit an Allow to some resources.
	tags []tagCondition
	// opaque is the remedy for a policy that the templates do not show. It may deny anything.
	opaque string
	// attached limits a Deny in a resource's policy. An unknown resource has the name *.
	attached []target
}

// role holds the policies of functions.
type role struct {
	statements []statement
	// tags may be nil.
	tags *node
}

// limit adds a permissions boundary, which may be nil.
func (r *role) limit(boundary *node) {
	if boundary != nil {
		boundary.dismiss()
		r.statements = append(r.statements, statement{at: boundary, opaque: "remove the boundary if they stay within it"})
	}
}

// statements reads a policy document.
func (t *translator) statements(document *node) (all []statement) {
	document = document.document()
	t.settle(document, shape{ignored: "Version Id Statement.Sid"})
	for _, n := range document.get("Statement").list() {
		all = append(all, t.statement(n))
	}
	return all
}

// statement reads an Allow so that it grants at most what it says, and anything else so that it denies at least that.
func (t *translator) statement(n *node) statement {
	s := statement{at: n, deny: n.get("Effect").text() != "Allow", actions: n.get("Action").texts()}
	for _, resource := range n.get("Resource").list() {
		resource.read = true // a missing parameter matters only if Covey has the service
		s.resources = append(s.resources, resource.peek())
	}
	s.tags = tagConditions(n.child("Condition"))
	for _, key := range []string{"Condition", "NotAction", "NotResource"} {
		part := n.get(key)
		part.dismiss()
		if decidable := key == "Condition" && s.tags != nil; part != nil && !decidable {
			s.doubt = "Covey cannot apply its " + key
		}
	}
	if s.deny && onlyRequiresTLS(n) {
		return statement{at: n}
	}
	if unread := n.unread(); len(unread) > 0 {
		s.doubt = "Covey does not know its " + unread[0].key
	}
	if n.child("NotAction") != nil || s.deny && len(s.actions) == 0 {
		s.actions = []string{"*"}
	}
	if n.child("NotResource") != nil || s.deny && len(s.resources) == 0 {
		s.resources = []string{"*"}
	}
	return s
}

// onlyRequiresTLS recognizes the Deny that CDK adds for enforceSSL. A function's requests never leave its node unencrypted.
func onlyRequiresTLS(n *node) bool {
	return n.child("Condition").child("Bool").child("aws:SecureTransport").accept("false")
}

func (t *translator) policy(r *resource) {
	r.statements = t.statements(r.properties.get("PolicyDocument"))
}

func (t *translator) attachPolicy(r *resource) {
	for _, n := range cmp.Or(r.properties.get("Roles"), r.properties.get("RoleName")).list() {
		switch owner := t.roleOf(n); {
		case owner != nil:
			owner.statements = append(owner.statements, r.statements...)
			t.spend(len(r.statements) * nodeCost)
		case n.referent() == nil:
			t.leaveOut(n, "no template defines this role; import its template too")
		}
	}
}

// roleOf returns the role that a node refers to or names, or nil.
func (t *translator) roleOf(n *node) *role {
	if r := n.referent(); r != nil && r.function != nil {
		return r.function.role // SAM has generated it
	} else if r != nil {
		return r.role
	}
	return t.roles[n.peek()[strings.LastIndex(n.peek(), "/")+1:]]
}

func (t *translator) role(r *resource) {
	p := r.properties
	r.role = &role{tags: p.child("Tags")}
	r.role.limit(p.get("PermissionsBoundary"))
	if name := p.get("RoleName").peek(); name != "" {
		t.roles[name] = r.role
	}
	for _, policy := range p.get("Policies").list() {
		r.role.statements = append(r.role.statements, t.statements(policy.get("PolicyDocument"))...)
	}
	for _, n := range p.get("ManagedPolicyArns").list() {
		r.role.statements = append(r.role.statements, t.managedPolicy(n)...)
	}
}

// assumeRole gives a function its role, or the one that SAM would generate.
func (t *translator) assumeRole(f *function) {
	p := f.resource.properties
	if n := p.get("Role"); n != nil {
		t.settle(p, shape{ignored: "Policies|PermissionsBoundary.**"}) // as SAM does
		if own := t.roleOf(n); own != nil {
			f.role = own
		} else {
			t.breakOff(n, "no template defines this role, so the function may do nothing; import its template too, or list its permissions in covey.yaml")
		}
		return
	}
	f.role.limit(p.get("PermissionsBoundary"))
	for _, n := range p.get("Policies").list() {
		switch {
		case n.isScalar():
			f.role.statements = append(f.role.statements, t.managedPolicy(n)...)
		case n.child("Statement") != nil:
			f.role.statements = append(f.role.statements, t.statements(n)...)
		default:
			for _, named := range n.entries() {
				f.role.statements = append(f.role.statements, t.policyTemplate(named)...)
			}
		}
	}
}

func (t *translator) resourcePolicy(r *resource) {
	p := r.properties
	kind := map[string]string{"SQS": "queue", "SNS": "topic", "S3": "bucket"}[strings.Split(r.typeName, "::")[1]]
	var attached []target
	for _, n := range cmp.Or(p.child("Queues"), p.child("Queue"), p.child("Topics"), p.child("TopicArn"), p.child("Bucket")).list() {
		name := n.peek()[strings.LastIndexAny(n.peek(), ":/")+1:] // it may be a URL or an ARN
		if name == "" || hasHole(name) {
			name = "*"
		}
		attached = append(attached, target{kind, name})
	}
	if attached == nil {
		attached = []target{{kind, "*"}}
	}
	t.applyResourcePolicy(p.get("PolicyDocument"), attached...)
}

// applyResourcePolicy applies a Deny on the resources that have the policy to every function, whichever principal it names.
func (t *translator) applyResourcePolicy(document *node, attached ...target) {
	for _, n := range document.document().get("Statement").list() {
		principal := n.child("Principal")
		fromService := principal.child("Service") != nil && len(principal.parts) == 1
		for _, operator := range n.child("Condition").entries() {
			fromService = fromService || slices.ContainsFunc(operator.parts, func(key *node) bool { return strings.EqualFold(key.key, "aws:SourceArn") })
		}
		owner := t.roleNamedBy(principal)
		t.settle(n, shape{ignored: "Sid Principal|NotPrincipal.**"})
		switch s := t.statement(n); {
		case s.deny:
			s.attached = attached
			t.denials = append(t.denials, s)
		case t.addReaders(s):
		case fromService || len(s.actions) == 0: // a trigger needs no permission
		case owner != nil:
			if slices.ContainsFunc(s.resources, namesSeveral) { // on AWS, it covers only the resources that have the policy
				s.doubt = "a wildcard in a resource's policy would cover other resources too"
			}
			owner.statements = append(owner.statements, s)
		default:
			t.leaveOut(n, "only functions with a permission have access; give others a token, a presigned URL, or a route with staticBucket")
		}
	}
	t.settle(document, shape{ignored: "Version Id"})
}

// namesSeveral reports whether an ARN has a wildcard outside the keys of objects.
func namesSeveral(resource string) bool {
	head, _, _ := strings.Cut(resource, "/")
	return strings.ContainsAny(head[strings.LastIndex(head, ":")+1:], "*?")
}

// roleNamedBy returns the one role that a principal names, or nil.
func (t *translator) roleNamedBy(principal *node) *role {
	n := principal.child("AWS")
	if h, ok := t.soleHole(n.peek()); ok && h.resource != nil {
		return cmp.Or(t.roleOf(n), new(role)) // the role of a deploy tool is not translated
	}
	return nil
}

func (t *translator) connectorResource(r *resource) {
	p := r.properties
	source := r.template.byID[p.get("Source", "Id").text()]
	if source == nil || source.function == nil {
		t.settle(p, shape{ignored: "Source|Destination|Permissions.**"}) // a trigger needs no permission
		return
	}
	t.connector(source.function, p)
}

// connector grants what a SAM connector does.
func (t *translator) connector(f *function, p *node) {
	access := p.get("Permissions").texts()
	for _, n := range p.get("Destination").list() {
		n.get("Type").dismiss()
		resource := n.get("Arn").symbolic()
		if r := f.resource.template.byID[n.get("Id").text()]; r != nil {
			resource = t.attribute(r, "", "Arn")
		}
		to, ok := parseTarget(resource, "")
		if !ok {
			t.breakOff(n, "Covey has no such destination; check that the function works without it")
			continue
		}
		for _, level := range access {
			actions := strings.Fields(connectorActions()[to.kind+" "+level])
			f.role.statements = append(f.role.statements, statement{at: n, actions: actions, resources: []string{resource, resource + "/*"}})
		}
	}
}
