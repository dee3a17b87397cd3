package cloudformation

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"time"
)

func timestamp(unix int) string { return time.Unix(int64(unix), 0).UTC().Format(time.RFC3339) }

func (t *translator) rule(r *resource) {
	p := r.properties
	targets := p.get("Targets").list()
	t.settle(p, shape{ignored: "EventBusName State ScheduleExpression EventPattern.**"}) // each target reads them, but there may be none
	for _, n := range targets {
		other := n.get("Arn").referent()
		if other != nil && other.typeName == "AWS::Events::ApiDestination" && other.properties != nil {
			t.destinationTarget(r, n, other)
		} else if to, ok := t.targetOf(n.get("Arn"), n, "function", "queue", "topic", "bus", "stream"); ok {
			name := r.derivedName() + "." + to.name // CDK's IDs of targets depend on their order
			if input := n.child("Input").peek(); input != "" {
				name += "-" + shortHash(t.describeHoles(input))
			}
			t.ruleTarget(name, p, n, to)
		}
	}
}

func (t *translator) ruleEvent(f *function, name string, p *node) {
	t.ruleTarget(name, p, p, target{"function", f.name})
}

// ruleTarget adds the triggers for one target of a rule. In a SAM event, one node is both.
func (t *translator) ruleTarget(name string, rule, n *node, to target) {
	paused := rule.get("State").text() == "DISABLED" || !rule.get("Enabled").flag(true)
	schedule := cmp.Or(rule.get("ScheduleExpression"), rule.get("Schedule")).text()
	pattern := cmp.Or(rule.get("EventPattern"), rule.get("Pattern")).document()
	unwrapped := n.get("InputPath").accept("$.detail")
	whole := n.get("InputPath") == nil || n.get("InputPath").accept("$")
	constant := n.get("Input") != nil && pattern != nil
	replaced := (constant || n.get("InputTransformer") != nil) && to.kind != "connection" // which has its own body
	if replaced || !whole && !unwrapped {
		t.leaveOut(n, "Covey passes an event whole, or its $.detail, and cannot reshape it; remove the transformation, and do it in a function")
		return
	}
	var added []*mapping
	if schedule != "" {
		settings := t.addTrigger(n, name, to, "schedule", schedule).settings
		name += ".events" // the rule may have a pattern too
		settings.set("input", jsonText(n.get("Input").text()))
		if unwrapped {
			settings.set("input", "{}")
		}
		added = append(added, settings)
	}
	if pattern != nil {
		settings := t.busTrigger(name, rule, pattern, to)
		if settings != nil {
			added = append(added, settings)
		}
		if settings == nil {
			n.dismiss()
		} else if unwrapped {
			settings.set("format", "raw")
		} else if to.kind != "function" && to.kind != "bus" {
			settings.set("format", "lambda") // the whole event, not only its detail
		}
	}
	for _, settings := range added {
		t.targetRetries(settings, n, to)
		settings.set("paused", paused)
	}
}

// busTrigger adds a trigger for a pattern. It returns nil if no event could match it.
func (t *translator) busTrigger(name string, rule, pattern *node, to target) *mapping {
	bus := defaultBus
	ok := true
	if n := rule.get("EventBusName"); n != nil {
		bus, ok = t.targetOf(n, rule, "bus")
	}
	if !ok {
		return nil
	}
	sources := pattern.child("source").list()
	foreign := func(n *node) bool { return strings.HasPrefix(n.peek(), "aws.") && n.peek() != "aws.s3" }
	audited := func(n *node) bool { return strings.HasSuffix(n.peek(), "via CloudTrail") }
	if len(sources) > 0 && !slices.ContainsFunc(sources, func(n *node) bool { return !foreign(n) }) {
		t.leaveOut(pattern, "only AWS sends events from %s, so the rule is left out; publish such events yourself, under another source", sources[0].peek())
		return nil
	} else if slices.ContainsFunc(pattern.child("detail-type").list(), audited) {
		t.leaveOut(pattern, "Covey has no CloudTrail, so the rule is left out; for a bucket, match the detail-type Object Created")
		return nil
	} else if bus == to {
		t.leaveOut(pattern, "sends events to a bus of the same name elsewhere, but a cluster has one region; remove the rule")
		return nil
	}
	fromBucket := slices.ContainsFunc(sources, func(n *node) bool { return n.peek() == "aws.s3" })
	if fromBucket && (pattern.child("resources") != nil || pattern.child("detail").child("reason") != nil) {
		t.refuse(pattern, "a bucket's events have no resources here, and other reasons; match detail.bucket.name and detail-type instead")
	}
	t.useSource(rule, bus)
	settings := t.addTrigger(rule, name, to, "bus", bus.name).settings
	settings.set("pattern", t.checkedPattern(pattern, pattern.plain()))
	return settings
}

// targetRetries applies a target's policy. For a function, AWS applies it only until Lambda has accepted
// the event, which cannot fail in Covey. The function's own settings cover its errors.
func (t *translator) targetRetries(settings *mapping, n *node, to target) {
	policy := n.get("RetryPolicy")
	deadLetters := n.get("DeadLetterConfig")
	retries := policy.get("MaximumRetryAttempts").number(-1)
	age := policy.get("MaximumEventAgeInSeconds").number(0)
	if to.kind == "function" {
		if deadLetters != nil {
			t.leaveOut(deadLetters, "events wait in the trigger's backlog if the function is unavailable; see `covey dlq list`")
		}
		return
	}
	settings.set("attempts", min(retries+1, maxAttempts))
	settings.set("maxAge", secondsUnless(age, 6*3600))
	t.deadLetters(settings, deadLetters.get("Arn"), nil)
}

// jsonText returns an input on one line. Text that is not JSON becomes a JSON string.
func jsonText(text string) string {
	if text == "" {
		return ""
	}
	var value any = text
	if json.Valid([]byte(text)) {
		value = json.RawMessage(text)
	}
	compact, _ := json.Marshal(value) // both always encode
	return string(compact)
}

func (t *translator) scheduleResource(r *resource) {
	n := r.properties.get("Target")
	if to, ok := t.targetOf(n.get("Arn"), r.properties, "function", "queue", "topic", "stream"); ok {
		t.schedule(r.derivedName(), r.properties, n, to)
	}
}

func (t *translator) scheduleEvent(f *function, name string, p *node) {
	t.schedule(name, p, p, target{"function", f.name})
}

// schedule translates a schedule of EventBridge Scheduler.
func (t *translator) schedule(name string, p, n *node, to target) {
	settings := t.addTrigger(p, name, to, "schedule", p.get("ScheduleExpression").text()).settings
	if zone := p.get("ScheduleExpressionTimezone").text(); zone != "UTC" {
		settings.set("zone", zone)
	}
	window := p.get("FlexibleTimeWindow")
	if minutes := window.get("MaximumWindowInMinutes").number(0); window.get("Mode").text() == "FLEXIBLE" {
		settings.set("jitter", seconds(minutes*60))
	}
	input := n.get("Input").text()
	if strings.Contains(input, "<aws.scheduler.") {
		t.note(Differs, n.get("Input"), "Covey does not replace <aws.scheduler.…>; without an input, the event has the scheduled time")
	}
	if input != "" && !json.Valid([]byte(input)) {
		t.note(Differs, n.get("Input"), "an input must be JSON, so this text arrives in quotes")
	}
	settings.set("input", jsonText(input))
	t.targetRetries(settings, n, to)
	settings.set("paused", p.get("State").text() == "DISABLED")
}
