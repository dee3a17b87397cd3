package cloudformation

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// trigger is an entry of a function's triggers, or of the app's.
type trigger struct {
	name     string
	at       *node
	to       target
	settings *mapping
	// async means that AWS calls the function asynchronously.
	async bool
}

// addTrigger adds a trigger, whose first setting names its source.
func (t *translator) addTrigger(at *node, name string, to target, kind string, from any) *trigger {
	added := &trigger{name: t.claim(at, "trigger", name, ""), at: at, to: to, settings: new(mapping)}
	added.settings.put(kind, from)
	added.async = slices.Contains([]string{"topic", "bus", "bucket", "schedule", "async"}, kind)
	t.triggers = append(t.triggers, added)
	return added
}

// finishTriggers applies the functions' settings for asynchronous calls.
func (t *translator) finishTriggers() {
	for _, name := range slices.Sorted(maps.Keys(t.queues)) {
		t.finishQueue(name, t.queues[name])
	}
	for _, f := range t.functions {
		if len(f.async.keys) > 0 {
			t.addTrigger(f.at, f.name+".calls", target{"function", f.name}, "async", true)
		}
	}
	for _, each := range t.triggers {
		if each.async && each.to.kind == "function" {
			async := t.function(each.to.name).async
			for _, key := range async.keys {
				each.settings.put(key, async.get(key))
			}
		}
	}
}

// samEvent says how to translate one type of a SAM function's events.
type samEvent struct {
	types     string
	summary   string
	translate func(t *translator, f *function, name string, p *node)
	shape
}

func samEvents() []samEvent {
	return []samEvent{
		{"SQS Kinesis DynamoDB", "a trigger on a queue, stream or table", (*translator).mappingEvent, mappingShape()},
		{"SNS", "a trigger on a topic", (*translator).topicEvent, shape{ignored: "Region"}},
		{"S3", "a trigger on a bucket", (*translator).bucketEvent, shape{}},
		{"EventBridgeRule CloudWatchEvent", "a trigger on a bus", (*translator).ruleEvent, shape{ignored: "RuleName Target.Id"}},
		{"Schedule", "a schedule", (*translator).ruleEvent, shape{ignored: "Name Description"}},
		{
			"ScheduleV2", "a schedule", (*translator).scheduleEvent,
			shape{ignored: "Name Description GroupName RoleArn KmsKeyArn OmitName PermissionsBoundary"},
		},
		{
			"Api HttpApi", "a route", (*translator).routeEvent,
			shape{
				ignored: "TimeoutInMillis RequestParameters.** Auth.InvokeRole RouteSettings." + routeSettings,
				reported: map[string]string{
					"RouteSettings.ThrottlingBurstLimit|ThrottlingRateLimit": noThrottling,
				},
			},
		},
	}
}

func (t *translator) event(f *function, n *node) {
	typeName := n.get("Type").text()
	for _, e := range samEvents() {
		if !slices.Contains(strings.Fields(e.types), typeName) {
			continue
		}
		p := n.get("Properties")
		if p == nil {
			p = n.derive(mapForm, "")
			p.parent = n
			p.key = "Properties"
		}
		e.translate(t, f, f.name+"."+n.key, p)
		t.settle(p, e.shape)
		return
	}
	remedy := "send the events to a queue or a route instead"
	if typeName == "MSK" || typeName == "SelfManagedKafka" {
		remedy = "create a connection to the brokers, and add a kafka trigger"
	}
	t.leaveOut(n, "Covey has no %s events, so nothing calls the function for them; %s", typeName, remedy)
}

func mappingShape() shape {
	return shape{
		ignored: "BisectBatchOnFunctionError ParallelizationFactor FunctionResponseTypes MetricsConfig.Metrics KmsKeyArn " +
			"ProvisionedPollerConfig.MinimumPollers|MaximumPollers" + tags,
		reported: map[string]string{"TumblingWindowInSeconds": "events carry no state or window; keep the aggregate in a table"},
	}
}

func (t *translator) mappingEvent(f *function, name string, p *node) {
	t.sourceMapping(f, name, p, cmp.Or(p.get("Queue"), p.get("Stream")))
}

func (t *translator) mappingResource(r *resource) {
	if f := t.functionOf(r.properties.get("FunctionName"), r.properties); f != nil {
		t.sourceMapping(f, r.derivedName(), r.properties, r.properties.get("EventSourceArn"))
	}
}

// sourceMapping translates an event source mapping.
func (t *translator) sourceMapping(f *function, name string, p, source *node) {
	from, ok := t.targetOf(source, p, "queue", "stream", "table")
	if !ok {
		return
	}
	settings := t.addTrigger(p, name, target{"function", f.name}, from.kind, from.name).settings
	settings.set("pattern", t.filterCriteria(from.kind, p.get("FilterCriteria")))
	batch := 100
	if from.kind == "queue" {
		batch = 10
	}
	window := p.get("MaximumBatchingWindowInSeconds").number(0)
	batch = p.get("BatchSize").number(batch)
	if batch > 1 {
		settings.set("batch", batch)
		settings.set("window", seconds(window))
	}
	// Lambda limits the calls, and Covey the events.
	settings.set("maxConcurrency", min(p.get("ScalingConfig", "MaximumConcurrency").number(0)*batch, 1_000_000))
	if from.kind == "queue" {
		t.queueRetries(f, settings, from, source)
	} else {
		t.streamRetries(f, settings, from, p)
	}
	settings.set("paused", !p.get("Enabled").flag(true))
}

// queueRetries retries a message as SQS does: after the visibility timeout, until it is redriven or expires.
func (t *translator) queueRetries(f *function, settings *mapping, from target, at *node) {
	q := t.queues[from.name]
	if q == nil {
		q = &queue{visibility: defaultVisibility, retention: defaultQueueRetention, maxReceives: maxAttempts}
		t.queues[from.name] = q
	}
	if q.consumed {
		t.note(Refused, at, "%s already has a trigger, and can have only one; leave one out with --skip", from)
	}
	q.consumed = true
	if q.maxReceives != 3 {
		settings.set("attempts", q.maxReceives)
	}
	backoff := max(q.visibility, 1)
	settings.set("minBackoff", secondsUnless(backoff, 10))
	settings.set("maxBackoff", secondsUnless(backoff, 120))
	if q.maxReceives*backoff > 6*3600 || q.retention < 6*3600 {
		settings.set("maxAge", seconds(q.retention))
	}
	if q.deadLetters != "" {
		t.deadLetters(settings, q.redrive.get("deadLetterTargetArn"), f)
	}
}

// streamRetries retries a record as Lambda does: by default until it expires.
func (t *translator) streamRetries(f *function, settings *mapping, from target, p *node) {
	switch start := p.get("StartingPosition"); {
	case start.accept("TRIM_HORIZON"):
		settings.set("start", "all")
	case start.accept("AT_TIMESTAMP"):
		settings.set("start", timestamp(p.get("StartingPositionTimestamp").number(0)))
	default:
		start.accept("LATEST")
	}
	attempts := p.get("MaximumRetryAttempts").number(-1) + 1
	if attempts <= 0 || attempts > maxAttempts {
		attempts = maxAttempts
	}
	if attempts != 3 {
		settings.set("attempts", attempts)
	}
	if attempts > 1 {
		// A failing record holds up those behind it. With the default backoff, five retries would take minutes.
		settings.set("minBackoff", "1s")
	}
	if age := p.get("MaximumRecordAgeInSeconds").number(-1); age > 0 {
		settings.set("maxAge", secondsUnless(age, 6*3600))
	} else if attempts == maxAttempts {
		settings.set("maxAge", cmp.Or(t.sources[from.String()].get("retention"), any(seconds(defaultStreamAge))))
	}
	t.destination(settings, "onFailure", p.get("DestinationConfig", "OnFailure"), f)
}
