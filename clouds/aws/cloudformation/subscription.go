package cloudformation

import (
	"cmp"
	"slices"
	"strings"

	"github.com/covey-dev/covey/internal/shellword"
)

func (t *translator) topicSubscriptions(r *resource) {
	for _, n := range r.properties.get("Subscription").list() {
		// A topic has one subscription for each endpoint.
		name := t.nameOf(r) + "-" + shortHash(n.child("Protocol").peek(), t.describeHoles(n.child("Endpoint").peek()))
		t.subscription(name, target{"topic", t.nameOf(r)}, n)
	}
}

func (t *translator) subscriptionResource(r *resource) {
	if from, ok := t.targetOf(r.properties.get("TopicArn"), r.properties, "topic"); ok {
		t.subscription(r.derivedName(), from, r.properties)
	}
}

func (t *translator) subscription(name string, from target, p *node) {
	protocol := strings.ToLower(p.get("Protocol").text())
	endpoint := p.get("Endpoint")
	raw := p.get("RawMessageDelivery").flag(false)
	to := target{kind: "connection"}
	ok := true
	switch protocol {
	case "lambda":
		to, ok = t.targetOf(endpoint, p, "function")
	case "sqs":
		to, ok = t.targetOf(endpoint, p, "queue")
	case "http", "https":
		to.name = t.askConnection(p, name, shellword.Quote(t.describeHoles(endpoint.peek())))
		endpoint.dismiss()
	case "email", "email-json":
		raw = protocol == "email"
		to.name = t.askConnection(p, name, "smtp://USER:PASSWORD@HOST --mail-from SENDER --mail-subject '{{subject}}' --mail-to "+
			shellword.Quote(t.describeHoles(endpoint.peek())))
		endpoint.dismiss()
	default:
		t.leaveOut(p, "Covey cannot deliver by %s; subscribe a function that does", protocol)
		return
	}
	if ok {
		settings := t.topicTrigger(name, from, to, p)
		settings.set("envelope", !raw && to.kind != "function")
	}
}

func (t *translator) topicEvent(f *function, name string, p *node) {
	from, ok := t.targetOf(p.get("Topic"), p, "topic")
	if !ok {
		return
	}
	viaQueue := p.get("SqsSubscription")
	if viaQueue == nil || viaQueue.accept("false") {
		t.topicTrigger(name, from, target{"function", f.name}, p)
		return
	}
	source := viaQueue.get("QueueArn")
	if viaQueue.accept("true") {
		created := target{"queue", t.claim(viaQueue, "queue", f.resource.derivedName()+p.parent.key+"Queue", "")}
		t.sources[created.String()] = new(mapping)
		source = viaQueue.derive(textForm, created.arn())
	}
	t.settle(viaQueue, shape{ignored: "QueueUrl QueuePolicyLogicalId"})
	if to, ok := t.targetOf(source, p, "queue"); ok {
		t.topicTrigger(name+".topic", from, to, p).set("envelope", true)
		t.sourceMapping(f, name, viaQueue, source)
	}
}

func (t *translator) topicTrigger(name string, from, to target, p *node) *mapping {
	settings := t.addTrigger(p, name, to, "topic", from.name).settings
	scope := p.get("FilterPolicyScope").text()
	policy := p.get("FilterPolicy").document()
	if policy != nil && scope == "MessageBody" {
		settings.set("pattern", t.checkedPattern(policy, map[string]any{"detail": policy.plain()}))
	} else if policy != nil {
		settings.set("attributes", t.checkedPattern(policy, policy.plain()))
	}
	if redrive := p.get("RedrivePolicy").document(); redrive != nil {
		t.leaveOut(redrive, "events wait in the trigger's backlog if its target is unavailable; see `covey dlq list`")
	}
	return settings
}

func (t *translator) bucketNotifications(r *resource) {
	t.notifications(target{"bucket", t.nameOf(r)}, r.properties.get("NotificationConfiguration"))
}

func (t *translator) cdkNotifications(r *resource) {
	if from, ok := t.targetOf(r.properties.get("BucketName"), r.properties, "bucket"); ok {
		t.notifications(from, r.properties.get("NotificationConfiguration"))
	}
}

// notifications reads a bucket's configuration, as CloudFormation or as S3's API spells it.
func (t *translator) notifications(from target, config *node) {
	if n := config.get("EventBridgeConfiguration"); n != nil && n.get("EventBridgeEnabled").flag(true) {
		t.useSource(n, defaultBus)
		t.addTrigger(n, from.name+"-events", defaultBus, "bucket", from.name)
	}
	for _, kind := range [][3]string{
		{"function", "LambdaConfigurations", "Function"},
		{"function", "LambdaFunctionConfigurations", "LambdaFunctionArn"},
		{"queue", "QueueConfigurations", "Queue"},
		{"topic", "TopicConfigurations", "Topic"},
	} {
		for _, n := range config.get(kind[1]).list() {
			if to, ok := t.targetOf(cmp.Or(n.get(kind[2]), n.get(kind[2]+"Arn")), n, kind[0]); ok {
				t.bucketTrigger(t.notificationName(from, to.name, n), from, to, n)
			}
		}
	}
}

// notificationName names the trigger of an entry in a bucket's configuration, which has no ID. No two have the same events and filter.
func (t *translator) notificationName(from target, to string, n *node) string {
	var texts []string
	for _, key := range []string{"Event", "Events", "Filter", "Rules"} {
		for value := range n.child(key).scalars() {
			texts = append(texts, t.describeHoles(value.value))
		}
	}
	slices.Sort(texts)
	return from.name + "." + to + "-" + shortHash(texts...)
}

func (t *translator) serverlessNotifications(r *resource) {
	p := r.properties
	from, ok := t.targetOf(p.get("BucketName"), p, "bucket")
	f := t.functionOf(p.get("FunctionName"), p)
	if !ok || f == nil {
		return
	}
	for _, n := range p.get("BucketConfigs").list() {
		t.bucketTrigger(t.notificationName(from, f.name, n), from, target{"function", f.name}, n)
	}
}

func (t *translator) bucketEvent(f *function, name string, p *node) {
	if from, ok := t.targetOf(p.get("Bucket"), p, "bucket"); ok {
		t.bucketTrigger(name, from, target{"function", f.name}, p)
	}
}

func (t *translator) bucketTrigger(name string, from, to target, n *node) {
	changes, reasons := t.bucketChanges(cmp.Or(n.get("Events"), n.get("Event")))
	if len(changes) == 0 {
		t.leaveOut(n, "Covey reports only objects that are created or removed; choose one of those events")
		return
	}
	settings := t.addTrigger(n, name, to, "bucket", from.name).settings
	filter := n.get("Filter")
	for _, rule := range cmp.Or(filter.get("S3Key", "Rules"), filter.get("Key", "FilterRules")).list() {
		if key := rule.get("Name"); key.accept("prefix", "suffix") {
			settings.set(strings.ToLower(key.value), rule.get("Value").text())
		}
	}
	for _, rule := range n.get("Rules").list() { // the Serverless Framework
		settings.set("prefix", rule.get("Prefix").text())
		settings.set("suffix", rule.get("Suffix").text())
	}
	t.refuseUnread(filter)
	t.refuseUnread(n.get("Rules"))
	if reasons != nil {
		settings.set("pattern", map[string]any{"detail": map[string]any{"reason": reasons}})
	} else if len(changes) == 1 {
		settings.set("changes", changes[0])
	}
	if to.kind != "function" {
		settings.set("format", "lambda") // S3's own event
	}
}

// bucketChanges returns the types of change that S3's events select. If any names one operation, it also returns a pattern's values.
func (t *translator) bucketChanges(events *node) (changes []string, reasons []any) {
	specific := false
	for _, n := range events.list() {
		reason := strings.TrimPrefix(n.text(), "s3:")
		group, operation, _ := strings.Cut(reason, ":")
		change := map[string]string{"ObjectCreated": "created", "ObjectRemoved": "removed"}[group]
		switch {
		case change == "" || operation == "DeleteMarkerCreated":
			t.leaveOut(n, "Covey has no event %s; check that the app works without it", reason)
			continue
		case operation == "*":
			reasons = append(reasons, map[string]any{"prefix": group + ":"})
		default:
			specific = true
			reasons = append(reasons, reason)
		}
		if !slices.Contains(changes, change) {
			changes = append(changes, change)
		}
	}
	if !specific {
		return changes, nil
	}
	return changes, reasons
}
