package host

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// App is what the host finds in a function app. A deploy gets it from an instance, and derives its plan from it.
type App struct {
	// Functions are sorted by name.
	Functions []*Function
	// Timeout is that of host.json, or 0. Zone is that of the timers, or "".
	Timeout time.Duration
	Zone    string
}

// Function is one of Azure's. All those of an app make one function of Covey.
type Function struct {
	Name string
	// TriggerName is that of the trigger which delivers its events. It is empty for HTTP.
	TriggerName string
	Disabled    bool
	// Problems keep the function from running.
	Problems []Problem
	// Bindings begin with the trigger, unless there are Problems.
	Bindings []*Binding
	Delivery Delivery
	// Settings names those whose values have become part of its Bindings or its Problems.
	Settings []string

	route route
}

// Problem is a feature that the host lacks, or a mistake.
type Problem struct {
	// Feature is a name by which the owner can waive it. It is empty for a mistake.
	Feature, Text string
}

// Delivery holds Azure's rules for a function's events.
type Delivery struct {
	// Attempts is the number of times that a handler may fail.
	Attempts int
	// Checkpointed means that Azure reads the events from a position, and so does not count a crash as an attempt.
	Checkpointed           bool
	MinBackoff, MaxBackoff time.Duration
	// Batch and Concurrency count events. A Concurrency of 0 means any number.
	Batch, Concurrency int
	// DeadLetter is a queue, or "".
	DeadLetter string

	// hasPolicy means that the function states its retries.
	hasPolicy bool
}

// declaration is a function as a function.json or Microsoft's library states it.
type declaration struct {
	Name       string           `json:"name"`
	Bindings   []map[string]any `json:"bindings"`
	Retry      map[string]any   `json:"retry"`
	ScriptFile string           `json:"scriptFile"`
	EntryPoint string           `json:"entryPoint"`
	// Disabled is a boolean, or the name of a variable.
	Disabled any  `json:"disabled"`
	Excluded bool `json:"excluded"`
}

// Trigger returns the binding that starts the function. Without Problems there is one.
func (f *Function) Trigger() *Binding {
	if len(f.Bindings) == 0 || f.Bindings[0].Role != Trigger {
		return new(Binding)
	}
	return f.Bindings[0]
}

// Shows reports whether the function's description may contain the value of a variable.
func (f *Function) Shows(variable string) bool {
	return slices.ContainsFunc(f.Settings, func(name string) bool { return settingName(name) == settingName(variable) })
}

// expand is [settings.expand] for a property of the function, which it refuses if a setting has no value.
func (f *Function) expand(s settings, property, text string) (value string, names []string) {
	value, names = s.expand(text)
	for _, name := range names {
		if _, found := s[settingName(name)]; !found {
			f.refuse("", "its %s needs the setting %s; add it to env in covey.yaml", property, name)
			value = "unset" // one problem is enough
		}
	}
	return value, names
}

func (f *Function) refuse(feature, format string, args ...any) {
	if p := (Problem{feature, fmt.Sprintf(format, args...)}); !slices.Contains(f.Problems, p) {
		f.Problems = append(f.Problems, p)
	}
}

// problem returns the error for a call of a function that has Problems.
func (f *Function) problem() string {
	return fmt.Sprintf("the function %s cannot run: %s", f.Name, f.Problems[0].Text)
}

// describe interprets the declarations of the app that is Covey's function owner.
func describe(owner string, all []declaration, s settings) *App {
	app := &App{Timeout: parseTimeSpan(s.host("functionTimeout")), Zone: cmp.Or(s.get("WEBSITE_TIME_ZONE"), s.get("TZ"))}
	for _, d := range all {
		f := &Function{Name: d.Name}
		f.Disabled = slices.ContainsFunc([]string{
			textOf(d.Disabled), s.get(textOf(d.Disabled)), s.get("AzureWebJobs." + d.Name + ".Disabled"), s.get("AzureWebJobs_" + d.Name + "_Disabled"),
		}, isTrue)
		f.readBindings(d.Bindings, s)
		switch t := f.Trigger(); t.Service {
		case "", Warmup:
		case HTTP:
			f.readRoute(t, s)
		default:
			f.TriggerName = triggerName(owner, d.Name)
			f.Delivery = deliveryOf(t, s)
			f.Delivery.applyPolicy(fieldsOf(d.Retry))
		}
		app.Functions = append(app.Functions, f)
	}
	slices.SortFunc(app.Functions, func(a, b *Function) int { return strings.Compare(a.Name, b.Name) })
	app.connect()
	app.refuseRivals()
	return app
}

func isTrue(text string) bool { return text == "1" || strings.EqualFold(text, "true") }

// triggerName joins two names. A hash stands for what a trigger's name cannot hold.
func triggerName(owner, function string) string {
	name := owner + "." + function
	if isSourceName(name) {
		return name
	}
	return fmt.Sprintf("%.56s-%.3x", strings.Map(sourceRune, name), sha256.Sum256([]byte(name)))
}

// Limits of Covey's triggers, with room for the attempts that crashes take.
const maxAttempts, maxBatch = 990, 10_000

// deliveryOf returns Azure's defaults, with the changes of host.json.
func deliveryOf(t *Binding, s settings) Delivery {
	const queues, serviceBus, eventHubs = "extensions:queues:", "extensions:serviceBus:", "extensions:eventHubs:"
	d := Delivery{Attempts: 1, MinBackoff: time.Second, Batch: 1}
	batch := 100
	switch t.Service {
	case Queue:
		d.Attempts = cmp.Or(s.count(queues+"maxDequeueCount"), 5)
		d.MinBackoff = max(parseTimeSpan(s.host(queues+"visibilityTimeout")), d.MinBackoff)
		if size := s.count(queues + "batchSize"); size > 0 {
			d.Concurrency = size + cmp.Or(s.count(queues+"newBatchThreshold"), size/2)
		}
		if !strings.HasSuffix(t.Source, "-poison") {
			d.DeadLetter = t.Source + "-poison"
		}
	case Blob:
		d.Attempts = cmp.Or(s.count("extensions:blobs:poisonBlobThreshold"), 5)
		d.Concurrency = s.count("extensions:blobs:maxDegreeOfParallelism")
	case ServiceBus:
		d.Attempts = 10
		batch = cmp.Or(s.count(serviceBus+"maxMessageBatchSize", serviceBus+"batchOptions:maxMessageCount"), 1000)
		if !t.Many {
			d.Concurrency = s.count(serviceBus+"maxConcurrentCalls", serviceBus+"messageHandlerOptions:maxConcurrentCalls")
		}
	case EventGrid:
		d.Attempts = 30
		d.MinBackoff = 10 * time.Second
		d.MaxBackoff = 12 * time.Hour
	default:
		d.Checkpointed = true
		batch = cmp.Or(t.maxItems, batch)
		if t.Service == EventHub {
			batch = cmp.Or(s.count(eventHubs+"maxEventBatchSize", eventHubs+"eventProcessorOptions:maxBatchSize"), batch)
		}
	}
	if t.Many {
		d.Batch = min(batch, maxBatch)
	}
	d.Attempts = min(d.Attempts, maxAttempts)
	d.MaxBackoff = max(d.MaxBackoff, d.MinBackoff)
	return d
}

// applyPolicy applies a function's own retries. Azure has them only for the triggers that lack others.
func (d *Delivery) applyPolicy(policy fields) {
	retries, err := strconv.Atoi(textOf(policy["maxretrycount"]))
	if err != nil || !d.Checkpointed {
		return
	}
	d.hasPolicy = true
	d.Attempts = min(retries+1, maxAttempts)
	if retries < 0 {
		d.Attempts = maxAttempts
	}
	interval := func(name string) time.Duration {
		if duration, ok := policy[name].(map[string]any); ok { // the library for Node.js has converted it
			return parseTimeSpan("0:0:" + textOf(duration["seconds"]))
		}
		return parseTimeSpan(textOf(policy[name]))
	}
	d.MinBackoff = max(cmp.Or(interval("delayinterval"), interval("minimuminterval")), time.Second)
	d.MaxBackoff = max(interval("maximuminterval"), d.MinBackoff)
}

// consumer returns the first function with a trigger on a source of a service, or nil.
func (a *App) consumer(service Service, source string) *Function {
	for _, f := range a.Functions {
		if t := f.Trigger(); t.Service == service && t.Source == source && len(f.Problems) == 0 {
			return f
		}
	}
	return nil
}

// connect applies what one function's bindings say about another's.
func (a *App) connect() {
	for _, f := range a.Functions {
		for _, b := range f.Bindings {
			if b.Service == ServiceBus && b.Role == Output { // Azure takes queueName and topicName for the same
				if reader := a.consumer(ServiceBus, b.Source); reader != nil {
					b.Kind = reader.Trigger().Kind
				}
			}
		}
		t := f.Trigger()
		if dead := sourceName(t.Source + "/" + t.Subscription + deadLetterPath); t.Service == ServiceBus && a.consumer(ServiceBus, dead) != nil {
			f.Delivery.DeadLetter = dead
		}
	}
}

// refuseRivals refuses a function that competes with an earlier one for its requests or its messages.
func (a *App) refuseRivals() {
	for i, f := range a.Functions {
		for _, earlier := range a.Functions[:i] {
			if f.Disabled || earlier.Disabled || len(f.Problems)+len(earlier.Problems) > 0 {
				continue
			}
			t, other := f.Trigger(), earlier.Trigger()
			competes := t.Kind == "queue" || t.Subscription != ""
			sameRoute := t.Service == HTTP && other.Service == HTTP && f.route.shape == earlier.route.shape
			sameMessages := t.Kind == other.Kind && t.Source == other.Source && t.Subscription == other.Subscription
			switch {
			case sameRoute && shareMethod(t.Methods, other.Methods):
				f.refuse("", "its route %s is also that of %s; change one", t.Route, earlier.Name)
			case competes && sameMessages:
				f.refuse("", "it competes with %s for the messages of %s/%s, which only one function can read", earlier.Name, t.Kind, t.Source)
			}
		}
	}
}
