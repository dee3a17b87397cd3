package wrangler

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/covey-dev/covey/events/route"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/project/manifest"
)

// begin sets what every Worker implies. The times are Cloudflare's for a cron or queue handler and for waitUntil. The engine
// needs up to 20 seconds to take over from a dead instance, and more than 256 MiB under heavy garbage.
func (t *translator) begin() {
	t.Implied = &manifest.Implied{
		FunctionSpec: wire.FunctionSpec{TimeoutMS: 15 * 60_000, StopTimeoutMS: 30_000, StartTimeoutMS: 60_000, MemoryBytes: 512 << 20, Permissions: &[]string{}},
		Routes:       map[string]manifest.Route{}, Sources: map[string]manifest.Source{},
	}
}

func (t *translator) permit(rule string) {
	if !slices.Contains(*t.Implied.Permissions, rule) {
		*t.Implied.Permissions = append(*t.Implied.Permissions, rule)
	}
}

// finish adds what state needs.
func (t *translator) finish() {
	t.Implied.StateBucket = StateBucket(t.Function) // even without data, or a client could plant some for a later version
	if t.data == nil {
		return
	}
	t.bundle.Bucket = t.Implied.StateBucket
	t.Implied.Sources["bucket/"+t.bundle.Bucket] = manifest.Source{}
	t.permit("bucket/" + t.bundle.Bucket + ": get, list, put, delete")
	t.Implied.Data = slices.Compact(slices.Sorted(slices.Values(t.data)))
	if t.bundle.HasObjects() { // alarms need an instance, and each new one copies the databases that it opens
		t.Implied.MinInstances = 1
	}
}

// name returns one that starts with the function's. A hash stands for the detail, and for what does not fit.
func (t *translator) name(suffix, detail string) string {
	const maxName = 63
	if name := t.Function + suffix; detail == "" && len(name) <= maxName {
		return name
	}
	return fmt.Sprintf("%.56s-%.3x", t.Function+suffix, sha256.Sum256([]byte(t.Function+suffix+detail)))
}

func (t *translator) cronName(worker, cron string) string { return t.name(".cron", worker+cron) }

// triggers adds a Worker's schedules and consumers, and the routes of the first.
func (t *translator) triggers(from Worker, first bool) {
	add := func(name string, spec wire.TriggerSpec) {
		t.Implied.AddTrigger(name, spec)
		t.bundle.Triggers[name] = nameOf(from)
	}
	for _, cron := range from.Get("triggers.crons").Array() {
		input, _ := json.Marshal(map[string]string{"cron": cron.Str}) // it has only a string
		if schedule := scheduleOf(cron.Str); schedule != "" {
			add(t.cronName(nameOf(from), cron.Str), wire.TriggerSpec{Schedule: schedule, Input: string(input), Attempts: 1})
		} else {
			t.refused["crons:"+cron.Str] = fmt.Sprintf("%q must have five fields, and * for the day or the weekday", cron.Str)
		}
	}
	for _, c := range from.Get("queues.consumers").Array() {
		or := func(key string, otherwise float64) float64 {
			if value := c.Get(key); value.Type == gjson.Number {
				return max(value.Num, 0)
			}
			return otherwise
		}
		const retention = 4 * 24 * 3600_000
		queue := c.Get("queue").Str
		delay := uint64(max(or("retry_delay", 0), 1) * 1000)
		spec := wire.TriggerSpec{
			Queue: queue, Format: "lambda", Batch: uint32(or("max_batch_size", 10)), Attempts: uint32(or("max_retries", 3)) + 1,
			MinBackoffMS: delay, MaxBackoffMS: delay, MaxAgeMS: retention,
		}
		spec.MaxConcurrency = uint32(or("max_concurrency", 0)) * spec.Batch
		if spec.Batch > 1 {
			spec.WindowMS = uint64(or("max_batch_timeout", 5) * 1000)
		}
		t.Implied.Sources["queue/"+queue] = manifest.Source{}
		if dead := c.Get("dead_letter_queue").Str; dead != "" {
			spec.DeadLetter = "queue/" + dead
			t.Implied.Sources[spec.DeadLetter] = manifest.Source{}
		}
		if c.Get("type").Str == "http_pull" {
			t.refused[queue] = "Covey does not serve the API of pull consumers; read the queue with an SQS client"
		} else {
			add(t.name("."+queue, ""), spec)
		}
	}
	routes := append(from.Get("routes").Array(), from.Get("route").Array()...)
	if first {
		t.routes(routes, from.Get("workers_dev"))
		return
	}
	for _, r := range routes { // this Worker may guard paths that the first would now answer
		t.refused["routes:"+patternOf(r)] = fmt.Sprintf("only a function's first Worker gets requests, so these would bypass %s", nameOf(from))
	}
}

// scheduleOf returns a cron expression in AWS's form, whose weekday 1 is Sunday too, or "".
func scheduleOf(cron string) string {
	const day, weekday = 2, 4
	switch f := strings.Fields(cron); {
	case len(f) != 5, f[day] != "*" && f[weekday] != "*":
		return ""
	case f[weekday] == "*":
		f[weekday] = "?"
		return "cron(" + strings.Join(f, " ") + " *)"
	default:
		f[day] = "?"
		return "cron(" + strings.Join(f, " ") + " *)"
	}
}

// routePattern matches those that a route can express: a host or its subdomains, with a path or all below it.
var routePattern = regexp.MustCompile(`^(?:https?://)?(\*\.|\*)?([a-z0-9][a-z0-9.-]*)((?:/[\w.~-]+)*)(/\*|/)?$`)

// routes proposes those on which Cloudflare serves the Worker. The app's own address stands for workers.dev.
func (t *translator) routes(routes []gjson.Result, workersDev gjson.Result) {
	if workersDev.Bool() || !workersDev.Exists() && len(routes) == 0 {
		t.Implied.Routes[manifest.DefaultRoute(t.Function)] = manifest.Route{Pattern: route.Default}
	}
	for _, r := range routes {
		if r.Get("enabled").Type == gjson.False {
			continue
		}
		t.refuseUnknown("a route", r, routeKeys)
		pattern := patternOf(r)
		m := routePattern.FindStringSubmatch(pattern)
		if m == nil {
			t.refused["routes:"+pattern] = "no route of Covey matches exactly that; declare yours under triggers"
			continue
		}
		spec := manifest.Route{Pattern: cmp.Or(m[3]+m[4], "/")}
		if spec.Pattern == "/*" || r.Get("custom_domain").Bool() {
			spec.Pattern = route.Default
		} else if m[4] == "/*" {
			spec.Pattern = m[3] + "/{path*}"
		}
		name := t.name(".route", spec.Pattern)
		hosts := map[string][]string{"": {m[2]}, "*.": {"*." + m[2]}, "*": {m[2], "*." + m[2]}}[m[1]]
		spec.Domains = slices.Compact(slices.Sorted(slices.Values(append(hosts, t.Implied.Routes[name].Domains...))))
		t.Implied.Routes[name] = spec
	}
}

func patternOf(r gjson.Result) string { return cmp.Or(r.Get("pattern").Str, r.Str) }

// StateBucket returns the name of the bucket in which a Worker's engine keeps its data. Changing it loses that data.
func StateBucket(function string) string {
	const longest = 63 // as in S3
	name := function + "-state"
	if len(name) <= longest {
		return name
	}
	return fmt.Sprintf("%.56s-%.3x", name, sha256.Sum256([]byte(name)))
}
