package manifest

import (
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client/wire"
)

const whole = `# A function with everything.
name: resize
app: shop
description: makes pictures small
runtime: python
handler: main.handler
build: pip install -t vendor -r requirements.txt
code: dist
memory: 512MiB
timeout: 1m30s
startTimeout: 5s
idleTTL: 10m
concurrency: 4
maxQueued: 0
minInstances: 1
maxInstances: 8
maxConcurrency: 12
provisioned:
  - {count: 4, from: "08:00", to: "18:00", days: mon-fri, zone: Europe/Berlin}
  - count: 1
rate: 100
burst: 200
idempotent: true
minSandbox: isolated
env:
  LEVEL: 3
  DEBUG: false
  NAME: quail
  EMPTY: ""
labels: {team: birds}
nodeSelector: {disk: ssd, rack: 7}
affinity: true
include: ["*.py", vendor]
exclude: tests/
triggers:
  pack: {queue: orders, batch: 10, window: 1s, onFailure: topic/lost, attempts: 5}
  thumbs: {bucket: photos, suffix: .jpg, changes: created, alias: live}
  bill:
    bus: shop
    pattern: {detail-type: [order.placed], detail: {total: [{numeric: [">", 5]}]}}
  nightly: {schedule: 0 2 * * *, zone: Europe/Berlin, noOverlap: true, jitter: 5m}
  hook: {route: POST /github, webhook: github, webhookSecret: GITHUB_SECRET, cors: "https://a.example"}
  calls: {async: true, maxAge: 1h}
sources:
  queue/orders: {ordered: true, delay: 5s}
  stream/clicks: {retention: 72h}
`

func TestParse(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), FileName)
	if err := os.WriteFile(path, []byte(whole), 0o600); err != nil {
		t.Fatal(err)
	}
	app, err := LoadApp(filepath.Dir(path), "")
	if err != nil {
		t.Fatal(err)
	}
	got := app.Functions[0].Manifest
	want := &Manifest{
		Name: "resize", App: "shop", Build: "pip install -t vendor -r requirements.txt", Code: "dist",
		Include: []string{"*.py", "vendor"}, Exclude: []string{"tests/"},
		FunctionSpec: wire.FunctionSpec{
			Description: "makes pictures small", Runtime: runtimeinfo.Python, Handler: "main.handler",
			MemoryBytes: 512 << 20, TimeoutMS: 90_000, StartTimeoutMS: 5000, IdleTTLMS: 600_000,
			Concurrency: 4, MaxQueued: new(uint32), MinInstances: 1, MaxInstances: 8, MaxConcurrency: 12, Rate: 100, Burst: 200,
			Provisioned: []wire.Provision{{Count: 4, From: "08:00", To: "18:00", Days: "mon-fri", Zone: "Europe/Berlin"}, {Count: 1}},
			Idempotent:  true, MinSandbox: "isolated",
			Env:          map[string]string{"LEVEL": "3", "DEBUG": "false", "NAME": "quail", "EMPTY": ""},
			NodeSelector: map[string]string{"disk": "ssd", "rack": "7"}, Affinity: "true", Labels: map[string]string{"team": "birds"},
		},
		Triggers: map[string]wire.TriggerSpec{
			"pack":    {Queue: "orders", Batch: 10, WindowMS: 1000, OnFailure: "topic/lost", Attempts: 5},
			"thumbs":  {Bucket: "photos", Suffix: ".jpg", Changes: []string{"created"}, Function: ":live"},
			"bill":    {Bus: "shop", Pattern: json.RawMessage(`{"detail":{"total":[{"numeric":["\u003e",5]}]},"detail-type":["order.placed"]}`)},
			"nightly": {Schedule: "0 2 * * *", Zone: "Europe/Berlin", NoOverlap: true, JitterMS: 300_000},
			"hook": {
				Route: "POST /github", Webhook: "github", WebhookSecret: []string{"GITHUB_SECRET"}, CORS: []string{"https://a.example"},
			},
			"calls": {Async: true, MaxAgeMS: 3_600_000},
		},
		Sources: map[string]Source{
			"queue/orders":  {wire.SourceSpec{Ordered: true, DelayMS: 5000}, []string{"ordered", "delay"}},
			"stream/clicks": {wire.SourceSpec{RetentionMS: 72 * 3_600_000}, []string{"retention"}},
		},
	}
	for name, spec := range want.Triggers {
		withDefaults, err := trigger.Parse("", name, "", setting.StructOf(&spec))
		if err != nil {
			t.Fatal(err)
		}
		trigger.Values(withDefaults).CopyTo(&spec)
		want.Triggers[name] = spec
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	if _, err := LoadApp(path+"x", ""); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("missing file: %v", err)
	}
	if m, err := Parse("f", []byte("# nothing\n")); err != nil || m.Name != "" {
		t.Errorf("only comments: %v", err)
	}
}

// Each problem gets one line, in file order.
func TestParseReportsEverythingWithItsLine(t *testing.T) {
	t.Parallel()
	_, err := Parse("covey.yaml", []byte(`name: a/b
memmory: 64MiB
start_timeout: 5s
timeout: 30
memory: lots
runtime: pyton
maxInstances: 1
minInstances: -2
maxQueued: many
idempotent: sometimes
minSandbox: strong
env:
  OK: 1
  9: a
  LIST: [hunter2]
code: ../x
name: again
handler:
include: [5]
description: 2026
zzz: 1
`))
	want := `covey.yaml:1: name: function name "a/b": want 1 to 63 letters, digits, '-' or '_', with a letter or digit at both ends
covey.yaml:2: unknown key "memmory", did you mean "memory"?
covey.yaml:3: unknown key "start_timeout", did you mean "startTimeout"?
covey.yaml:4: timeout: 30 has no unit: write 30s for seconds, or use ms, m, h or d
covey.yaml:5: memory: "lots" is not a size such as 256MiB
covey.yaml:6: runtime: unknown value "pyton", did you mean "python"?
covey.yaml:8: minInstances: must be an integer, 0 or greater
covey.yaml:9: maxQueued: must be an integer, 0 or greater
covey.yaml:10: idempotent: must be true or false
covey.yaml:11: minSandbox: unknown value "strong"; choose from none, hidden, isolated, full
covey.yaml:14: "9" is not a valid variable name: use letters, digits, '_', '.' and '-'
covey.yaml:15: LIST must be a string; write "" for an empty one
covey.yaml:16: code: "../x" is outside the function's directory
covey.yaml:17: duplicate key "name", first used on line 1
covey.yaml:18: handler has no value: add one or delete the line
covey.yaml:19: include: an item must be a string: write "5", with the quotes
covey.yaml:20: description: must be a string: write "2026", with the quotes
covey.yaml:21: unknown key "zzz"; choose from ` + strings.Join(slices.Sorted(maps.Keys(functionSchema()["properties"].(setting.Schema))), ", ")
	if err == nil {
		t.Fatal("Parse succeeded, want an error")
	}
	if diff := cmp.Diff(want, lines(err)); diff != "" {
		t.Error(diff)
	}
	problem, ok := errors.AsType[*Problem](err)
	if !ok || problem.Line != 1 || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("first problem %+v", problem)
	}
}

func TestParseRefusesOtherDocuments(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"name: a\n  b: c\n":                  "f:2: ",
		"- a\n":                              "f:1: the file must be a mapping",
		"a: 1\n---\nb: 2\n":                  "f: contains more than one",
		"env: 5\n":                           "f:1: env must be a mapping",
		"minInstances: 3\nmaxInstances: 2\n": "f:1: minInstances (3) is greater than maxInstances",
		"? [a]\n: b\n":                       "a key must be a non-empty",
		"timeout: 100us\n":                   "is not a whole number of milliseconds",
		"timeout: 0s\n":                      "is 0",
		"memory: 0\n":                        "is 0",
		"memory: 9999999999G":                "is not a size",
		"name: \"\"\n":                       "is empty",
		"concurrency: 0\n":                   "1 or greater",
		"env: &e {A: 1}\nx: 1":               "unknown key",
	} {
		if _, err := Parse("f", []byte(text)); err == nil || !strings.Contains(lines(err), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
	if _, err := Parse("f", []byte("name: &n a\napp: *n\n")); err != nil {
		t.Errorf("an alias: %v", err)
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(whole))
	f.Add([]byte("env: &a [*a]"))
	f.Fuzz(func(t *testing.T, text []byte) {
		m, err := Parse("f", text)
		if (m == nil) == (err == nil) {
			t.Errorf("got %v and %v", m, err)
		}
	})
}

func TestTriggersReportTheirLines(t *testing.T) {
	t.Parallel()
	_, err := Parse("covey.yaml", []byte(`triggers:
  a: {queue: orders, topic: sales}
  b:
    queue: orders
    batches: 5
  c: {schedule: rate(5 minuets)}
  d: 5
  e f: {async: true}
sources:
  queue/orders: {ordered: 1}
  orders: {}
`))
	want := `covey.yaml:2: trigger a: queue and topic: a trigger has only one event source
covey.yaml:5: trigger b: unknown key "batches", did you mean "batch"?
covey.yaml:6: trigger c: schedule "rate(5 minuets)": rate requires a number and a unit, such as 30 seconds, 5 minutes, 1 hour or 7 days
covey.yaml:7: trigger d must be a mapping of keys to values
covey.yaml:8: trigger e f: name "e f": want 1 to 63 letters, digits, '-', '_' or '.', with a letter or digit at both ends
covey.yaml:10: source queue/orders: ordered: must be true or false
covey.yaml:11: source orders: the key must be KIND/NAME, such as queue/orders`
	if err == nil || lines(err) != want {
		t.Errorf("got\n%v\nwant\n%s", err, want)
	}
}

func TestGuaranteesReportTheirLines(t *testing.T) {
	t.Parallel()
	_, err := Parse("covey.yaml", []byte(`provisioned:
  - {count: 0}
  - {count: 2, from: "08:00"}
  - count: 1
    zones: UTC
  - 5
burst: 4
`))
	want := `covey.yaml:1: burst requires a rate
covey.yaml:2: provisioned window: count: must be an integer, 1 or greater
covey.yaml:3: provisioned window: from and to go together
covey.yaml:5: provisioned window: unknown key "zones", did you mean "zone"?
covey.yaml:6: provisioned window must be a mapping of keys to values`
	if err == nil || lines(err) != want {
		t.Errorf("got\n%v\nwant\n%s", err, want)
	}
	m, err := Parse("covey.yaml", []byte("provisioned: 3\nrate: 10\n"))
	if err != nil || len(m.Provisioned) != 1 || m.Provisioned[0].Count != 3 || m.Rate != 10 {
		t.Errorf("the short forms are %+v: %v", m, err)
	}
}

// A deploy sees a trigger as unchanged only if the server returns exactly what it was sent.
func TestTriggersSurviveARoundTripThroughTheAPIType(t *testing.T) {
	t.Parallel()
	m, err := Parse("f", []byte(`triggers:
  a: {queue: orders, batch: 10, window: 500ms, pattern: {detail: {a: [1]}}, onFailure: queue/lost, attempts: 7}
  b: {stream: clicks, start: "2026-12-24T18:00:00.25Z", maxConcurrency: 3, onSuccess: "https://example.org/done"}
  c: {table: users, prefix: u/, changes: removed, start: all, format: cloudevents, minBackoff: 1h}
  d: {schedule: rate(5 minutes), zone: Europe/Berlin, jitter: 9ms, misfire: all, noOverlap: true, input: '{"x":1}'}
  e: {route: "GET /orders/{id}", auth: public, cors: "https://a.example", corsCredentials: true}
  f: {route: POST /hook, webhook: hmac, webhookSecret: KEY, webhookHeader: X-Sign}
  g: {async: true, paused: true, schema: true}
`))
	if err != nil {
		t.Fatal(err)
	}
	m.Triggers["static"] = wire.TriggerSpec{
		Route: "/robots.txt", Auth: "public", Format: "auto", ResponseStatus: 200, ResponseHeaders: map[string]string{"X-A": "b"}, ResponseBody: "x",
	}
	for name, sent := range m.Triggers {
		stored, err := trigger.Parse("shop", name, "", setting.StructOf(&sent))
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		var returned wire.TriggerSpec
		trigger.Values(stored).CopyTo(&returned)
		if diff := cmp.Diff(sent, returned); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
	}
}

// lines returns an error's text without the columns.
func lines(err error) string {
	return regexp.MustCompile(`(:\d+):\d+: `).ReplaceAllString(err.Error(), "$1: ")
}
