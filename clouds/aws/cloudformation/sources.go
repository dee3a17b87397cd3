package cloudformation

import (
	"cmp"
	"slices"
	"time"

	"github.com/covey-dev/covey/internal/arn"
	"github.com/covey-dev/covey/internal/setting"
)

// Defaults of AWS, in seconds.
const (
	defaultVisibility     = 30
	defaultQueueRetention = 4 * 24 * 3600
	defaultStreamAge      = 24 * 3600
)

// maxAttempts stands for AWS's unlimited retries.
const maxAttempts = 1000

// queue holds what a queue's trigger needs to know.
type queue struct {
	visibility, retention, maxReceives int
	deadLetters                        string
	redrive                            *node
	consumed                           bool
}

func seconds(n int) string {
	if n <= 0 {
		return ""
	}
	return setting.Millis((time.Duration(n) * time.Second).Milliseconds()).String()
}

// secondsUnless is seconds for a setting that has a default in Covey.
func secondsUnless(n, byDefault int) string {
	if n == byDefault {
		return ""
	}
	return seconds(n)
}

func (t *translator) addSource(r *resource) *mapping {
	settings := new(mapping)
	t.sources[target{r.kind.becomes, t.nameOf(r)}.String()] = settings
	return settings
}

func (t *translator) plainSource(r *resource) { t.addSource(r) }

func (t *translator) queue(r *resource) {
	p := r.properties
	settings := t.addSource(r)
	q := &queue{
		visibility: p.get("VisibilityTimeout").number(defaultVisibility),
		retention:  p.get("MessageRetentionPeriod").number(defaultQueueRetention),
		redrive:    p.get("RedrivePolicy").document(),
	}
	q.maxReceives = maxAttempts
	if q.redrive != nil {
		q.maxReceives = min(q.redrive.get("maxReceiveCount").number(10), maxAttempts)
		if to, ok := parseTarget(q.redrive.get("deadLetterTargetArn").text(), ""); ok {
			q.deadLetters = to.name
		}
	}
	t.queues[t.nameOf(r)] = q
	settings.set("ordered", p.get("FifoQueue").flag(false))
	settings.set("delay", seconds(p.get("DelaySeconds").number(0)))
	settings.set("visibilityTimeout", secondsUnless(q.visibility, defaultVisibility))
	settings.set("deduplicate", p.get("ContentBasedDeduplication").flag(false))
	if scope := p.get("DeduplicationScope"); scope.text() == "messageGroup" {
		t.note(Fails, scope, "a message is dropped if one of another group has its deduplication ID; "+
			"after the first deploy, set this attribute with `aws sqs set-queue-attributes`")
	}
}

// finishQueue sets the limit of a queue that clients poll. A trigger has its own.
func (t *translator) finishQueue(name string, q *queue) {
	if q.consumed {
		return
	}
	if q.maxReceives != 5 {
		t.sources["queue/"+name].set("maxReceives", q.maxReceives)
	}
	if q.redrive != nil {
		t.note(Differs, q.redrive, "failed messages stay in the queue's own dead letters; see `covey dlq list`")
	}
}

func (t *translator) stream(r *resource) {
	hours := r.properties.get("RetentionPeriodHours").number(24)
	t.addSource(r).set("retention", secondsUnless(hours*3600, defaultStreamAge))
}

func (t *translator) bucket(r *resource) {
	t.addSource(r)
	r.properties.get("AccessControl").accept("Private", "BucketOwnerFullControl")
	r.properties.get("VersioningConfiguration", "Status").accept("Suspended")
	for _, rule := range r.properties.get("BucketEncryption", "ServerSideEncryptionConfiguration").list() {
		rule.get("ServerSideEncryptionByDefault", "SSEAlgorithm").accept("AES256")
	}
}

func (t *translator) table(r *resource) {
	p := r.properties
	settings := t.addSource(r)
	types := map[string]string{}
	for _, attribute := range p.get("AttributeDefinitions").list() {
		types[attribute.get("AttributeName").text()] = attribute.get("AttributeType").text()
	}
	settings.set("key", t.keyOf(p, types))
	indexes := new(mapping)
	for _, scope := range []string{"GlobalSecondaryIndexes", "LocalSecondaryIndexes"} {
		for _, n := range p.get(scope).list() {
			index := new(mapping)
			index.set("key", t.keyOf(n, types))
			index.set("local", scope == "LocalSecondaryIndexes")
			included := n.get("Projection", "NonKeyAttributes").texts()
			if n.get("Projection", "ProjectionType").text() != "ALL" {
				index.put("include", append([]string{}, included...))
			}
			indexes.put(n.get("IndexName").text(), index)
		}
	}
	settings.set("indexes", indexes)
	expiry := p.get("TimeToLiveSpecification")
	if attribute := expiry.get("AttributeName").text(); expiry.get("Enabled").flag(false) {
		settings.set("expires", attribute)
	}
	view := p.get("StreamSpecification", "StreamViewType")
	if view.accept("NEW_AND_OLD_IMAGES", "NEW_IMAGE", "OLD_IMAGE", "KEYS_ONLY") {
		settings.set("images", map[string]string{"NEW_IMAGE": "new", "OLD_IMAGE": "old", "KEYS_ONLY": "keys"}[view.value])
	}
	for _, replica := range p.get("Replicas").list() {
		replica.get("Region").accept(arn.Region)
	}
	p.get("PointInTimeRecoverySpecification", "PointInTimeRecoveryEnabled").accept("false")
	if document := p.get("ResourcePolicy", "PolicyDocument"); document != nil {
		t.applyResourcePolicy(document, target{"table", t.nameOf(r)})
	}
}

// tableToStream sends a table's changes to a stream.
func (t *translator) tableToStream(r *resource) {
	n := r.properties.get("KinesisStreamSpecification")
	if n == nil {
		return
	}
	n.get("ApproximateCreationDateTimePrecision").accept("MILLISECOND")
	to, ok := t.targetOf(n.get("StreamArn"), n, "stream")
	if !ok {
		return
	}
	table := t.nameOf(r)
	t.addTrigger(n, table+"-changes", to, "table", table).settings.set("envelope", true)
	if t.sources["table/"+table].get("images") != nil {
		t.note(Differs, n, "its records have only the images of the table's StreamViewType; to get both, set NEW_AND_OLD_IMAGES")
	}
}

// keyOf returns the key of a table or an index.
func (t *translator) keyOf(n *node, types map[string]string) (key []string) {
	for _, element := range n.get("KeySchema").list() {
		name := element.get("AttributeName").text()
		if element.get("KeyType").text() == "HASH" {
			key = slices.Insert(key, 0, keyAttribute(name, types[name]))
		} else {
			key = append(key, keyAttribute(name, types[name]))
		}
	}
	if len(key) == 0 {
		t.note(Refused, n, "has no KeySchema; fix the template")
	}
	return key
}

func keyAttribute(name, typeName string) string {
	switch typeName {
	case "N", "Number":
		return name + ":number"
	case "B", "Binary":
		return name + ":binary"
	}
	return name
}

func (t *translator) simpleTable(r *resource) {
	key := r.properties.get("PrimaryKey")
	t.addSource(r).set("key", []string{keyAttribute(cmp.Or(key.get("Name").text(), "id"), key.get("Type").text())})
}

// storedValue declares a secret or a parameter. It matters only if a policy lets a function read it.
func (t *translator) storedValue(r *resource) {
	t.nameOf(r)
}
