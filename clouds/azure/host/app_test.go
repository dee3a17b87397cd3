package host

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/covey-dev/covey/plugins/frame"
)

// appOf describes functions, each given as NAME and the JSON of its bindings.
func appOf(t testing.TB, s settings, functions ...string) *App {
	t.Helper()
	var all []declaration
	for _, text := range functions {
		name, bindings, _ := strings.Cut(text, " ")
		d := declaration{Name: name}
		if err := decode([]byte("["+bindings+"]"), &d.Bindings); err != nil {
			t.Fatal(err)
		}
		all = append(all, d)
	}
	return describe("shop", all, s)
}

func TestWhatOnlyAzureServesIsRefusedByName(t *testing.T) {
	t.Parallel()
	const request = `{"type": "httpTrigger"}, `
	for bindings, want := range map[string]string{
		`{"type": "orchestrationTrigger"}`:                                                             "durable: Covey has no bindings for Durable Functions",
		request + `{"type": "durableClient", "direction": "in"}`:                                       "durable:",
		request + `{"type": "signalRConnectionInfo", "direction": "in"}`:                               "signalr:",
		`{"type": "sqlTrigger"}`:                                                                       "sql:",
		`{"type": "mcpToolTrigger"}`:                                                                   "mcp:",
		`{"type": "kafkaTrigger"}`:                                                                     "kafka: Covey has no bindings for kafkaTrigger",
		`{"type": "blobTrigger", "path": "a/b", "sdkBinding": true}`:                                   "sdk-bindings:",
		`{"type": "serviceBusTrigger", "queueName": "a", "isSessionsEnabled": true}`:                   "sessions:",
		request + `{"type": "table", "direction": "in", "tableName": "a", "filter": "x"}`:              "filter:",
		request + `{"type": "cosmosDB", "databaseName": "a", "containerName": "b", "sqlQuery": "all"}`: "sqlQuery:",
		`{"type": "queueTrigger", "queueName": "%ORDERS%"}`:                                            ": its queueName needs the setting ORDERS",
		`{"type": "queueTrigger", "queueName": "{name}"}`:                                              ": its binding",
		`{"type": "httpTrigger", "route": "{id:odd}"}`:                                                 ": its route /api/{id:odd} has the unknown constraint",
		`{"type": "httpTrigger", "methods": "get"}`:                                                    ": its methods",
		`{"type": "queue", "direction": "out", "queueName": "a"}`:                                      ": it has 0 triggers",
	} {
		problems := appOf(t, nil, "f "+bindings).Functions[0].Problems
		if len(problems) != 1 || !strings.HasPrefix(problems[0].Feature+": "+problems[0].Text, want) {
			t.Errorf("%s: got %q, want %s", bindings, problems, want)
		}
	}
}

func TestRivalsAreRefused(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		first, second string
		refused       bool
	}{
		{`"httpTrigger", "route": "A/{x}"`, `"httpTrigger", "route": "/a/{y}/", "methods": ["get"]`, true},
		{`"httpTrigger", "route": "a", "methods": ["post"]`, `"httpTrigger", "route": "a", "methods": ["get"]`, false},
		{`"httpTrigger", "route": "{x:int}"`, `"httpTrigger", "route": "{x}"`, false},
		{`"queueTrigger", "queueName": "a"`, `"serviceBusTrigger", "queueName": "A"`, true},
		{`"serviceBusTrigger", "topicName": "a", "subscriptionName": "x"`, `"serviceBusTrigger", "topicName": "a", "subscriptionName": "x"`, true},
		{`"serviceBusTrigger", "topicName": "a", "subscriptionName": "x"`, `"serviceBusTrigger", "topicName": "a", "subscriptionName": "y"`, false},
	} {
		app := appOf(t, nil, `a {"type": `+c.first+"}", `b {"type": `+c.second+"}")
		if got := app.Functions[1].Problems; (got != nil) != c.refused {
			t.Errorf("%s after %s: got the problems %q", c.second, c.first, got)
		}
	}
}

func TestHostFileAndVariablesChangeTheDelivery(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	const file = "\ufeff" + `{"functionTimeout": "00:10:00", // it's "ten"
		"extensions": {"http": {"routePrefix": "//a"}, /* few */ "queues": {"maxDequeueCount": 2, "visibilityTimeout": "1.00:00:30.5",},}}`
	if err := os.WriteFile(filepath.Join(dir, "host.json"), []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
	s, err := readSettings(dir, frame.Attributes{{Name: "AzureFunctionsJobHost__extensions__queues__batchSize", Value: "4"}, {Name: "Shop__Queue", Value: "Orders"}})
	if err != nil {
		t.Fatal(err)
	}
	app := appOf(t, s, `a {"type": "queueTrigger", "queueName": "%shop:queue%"}`, `b {"type": "httpTrigger"}`,
		`c {"type": "serviceBusTrigger", "queueName": "jobs"}, {"type": "serviceBus", "direction": "out", "topicName": "jobs"}`,
		`d_ {"type": "serviceBusTrigger", "queueName": "jobs/$DeadLetterQueue"}`)
	const wait = 24*time.Hour + 30500*time.Millisecond
	a, b, c, d := app.Functions[0], app.Functions[1], app.Functions[2], app.Functions[3]
	got := []any{app.Timeout, a.Delivery, b.Trigger().Route, c.Delivery.DeadLetter, c.Bindings[1].Kind, isSourceName(d.TriggerName)}
	want := []any{
		10 * time.Minute,
		Delivery{Attempts: 2, MinBackoff: wait, MaxBackoff: wait, Batch: 1, Concurrency: 6, DeadLetter: "orders-poison"},
		"/a/b", d.Trigger().Source, "queue", true,
	}
	if diff := cmp.Diff(want, got, cmp.AllowUnexported(Delivery{})); diff != "" {
		t.Error(diff)
	}
}

func TestASendersValuesStayWithinTheirBinding(t *testing.T) {
	t.Parallel()
	values := bindingData{objectOf([]byte(`{"id": 12345678901234567890, "Name": "a/b", "other": "x@billing", "empty": "", "sys": {"methodName": "forged"},
		"data": {"url": "https://shop.blob.core.windows.net/photos/a%20b.png"}}`))}
	in := &invocation{Function: &Function{Name: "pack"}, values: func() bindingData { return values }}
	for _, c := range []struct{ source, key, want string }{
		{"files", "{id}/{name}-{{x}}-{sys.methodName}", "files 12345678901234567890/a/b-{x}-pack"},
		{"{data.url}", "", "photos a b.png"},
		{"{name}", "key", ""},
		{"{other}", "key", ""},
		{"files", "{empty}", ""},
		{"files", "{missing}", ""},
	} {
		b, err := in.resolve(&Binding{Service: Blob, Source: c.source, Key: c.key})
		if got := b.Source + " " + b.Key; (err != nil) != (c.want == "") || err == nil && got != c.want {
			t.Errorf("%s/%s: got %s, %v, want %q", c.source, c.key, got, err, c.want)
		}
	}
}

func TestAnArrayIsSeveralMessages(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		output data
		want   string
	}{
		{data{JSON: new(`["a", {"b":1}, null, [2]]`)}, `a|{"b":1}|[2]|`},
		{data{String: new(` [1, 2]`)}, "1|2|"},
		{data{String: new(`[urgent] call`)}, "[urgent] call|"},
		{data{Bytes: []byte("[1]")}, "[1]|"},
		{data{JSON: new("[]")}, ""},
	} {
		got := ""
		for _, item := range c.output.items() {
			got += string(item) + "|"
		}
		if got != c.want {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}
}

func TestADescriptionNamesTheSettingsThatItShows(t *testing.T) {
	t.Parallel()
	app := appOf(t, settings{"token": "hunter2", "jobs": "work"},
		`f {"type": "httpTrigger", "route": "hook/%TOKEN%"}, {"type": "queue", "direction": "out", "queueName": "%JOBS%", "connection": "%TOKEN%"}`)
	if got := string(encode(app)); strings.Contains(got, "hunter2") || !strings.Contains(got, `"Settings":["JOBS"]`) {
		t.Errorf("got %s", got)
	}
	if f, _ := find(routesOf(app), "GET", "/api/hook/hunter2"); f == nil {
		t.Error("the route lacks its setting")
	}
}
