package nodejs_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/tidwall/gjson"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/test/testenv"
)

const (
	callerTrace = "4bf92f3577b34da6a3ce929d0e0e4736"
	callerSpan  = "00f067aa0ba902b7"
)

// monitoredTasks follows the lines with which an app sets up its monitoring.
const monitoredTasks = `
	const { CoveyError, task } = require('covey');
	const child = task('child', () => {});
	task('parent', async () => { await child.submit(); });
	task('failing', async (message) => { throw new RangeError(message); });
	task('postponed', async () => { throw new CoveyError('Busy', 'not now', { retryAfterMs: 1000 }); });`

// runMonitored calls each of monitoredTasks, and lets the instance exit. It returns the trace of the parent's submission.
func runMonitored(t *testing.T, setup string) (code, submitted string) {
	t.Helper()
	code = writeDir(t, map[string]string{"tasks.js": setup + monitoredTasks})
	if err := os.Symlink(testenv.Dependency(t, "tasks-node")+"/node_modules", filepath.Join(code, "node_modules")); err != nil {
		t.Fatal(err)
	}
	traces := make(chan string, 1)
	i := startTasks(t, "tasks", code, plugins.ConnConfig{Host: func(_ context.Context, call *plugins.HostCall) (*plugins.HostReply, error) {
		var last string // as on a node
		for _, a := range call.Attributes {
			if a.Name == frame.OptionTrace {
				last = a.Value
			}
		}
		traces <- last
		return &plugins.HostReply{}, nil
	}})
	parent := taskCall("parent", "")
	parent.Trace = "00-" + callerTrace + "-" + callerSpan + "-01"
	i.wantResult(t, parent, "null")
	i.wantFailure(t, taskCall("postponed", ""), "Busy", "not now")
	i.wantFailure(t, taskCall("failing", `"too wide"`), "RangeError", "too wide")
	if err := i.conn.Drain(); err != nil {
		t.Fatal(err)
	}
	if status := i.wait(t); status != 0 {
		t.Fatalf("exit status %d: %s", status, &i.stderr)
	}
	return code, <-traces
}

// Sentry 10 keeps its scopes in OpenTelemetry's context, and Sentry 11 by itself.
func TestIntegrationSentryHearsOfATasksError(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, module := range []string{"@sentry/node", "sentry-10"} {
		t.Run(module, func(t *testing.T) {
			t.Parallel()
			var mu sync.Mutex
			var items []string
			sentry := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				envelope, _ := io.ReadAll(r.Body) // a part would fail the test
				mu.Lock()
				defer mu.Unlock()
				items = slices.AppendSeq(items, strings.Lines(string(envelope)))
			}))
			defer sentry.Close()
			_, submitted := runMonitored(t, fmt.Sprintf(`require(%q).init({ dsn: 'http://key@%s/1', tracesSampleRate: 1 });`, module, sentry.Listener.Addr()))
			if !strings.Contains(submitted, callerTrace) {
				t.Errorf("the submission has the trace %q", submitted)
			}
			mu.Lock()
			defer mu.Unlock()
			var got []string
			for _, item := range items {
				if gjson.Get(item, "exception").Exists() {
					got = append(got, gjson.Get(item, `[exception.values.0.value,exception.values.0.mechanism.handled,transaction,tags.covey\.task]`).Raw)
				}
			}
			if want := []string{`["too wide",false,"failing","failing"]`}; !slices.Equal(got, want) {
				t.Errorf("Sentry has got %s, want %s", got, want)
			}
		})
	}
}

func TestIntegrationTasksSpanContinuesTheCallersTrace(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	// The processor holds the spans until the instance stops.
	code, submitted := runMonitored(t, `
		const { BatchSpanProcessor, NodeTracerProvider } = require('@opentelemetry/sdk-trace-node');
		const describe = (span) => ({ name: span.name, ...span.spanContext(), parent: span.parentSpanContext?.spanId, status: span.status.code });
		const exporter = { export(spans, done) { require('fs').writeFileSync('spans.json', JSON.stringify(spans.map(describe))); done({ code: 0 }); } };
		new NodeTracerProvider({ spanProcessors: [new BatchSpanProcessor(exporter, { scheduledDelayMillis: 1e9 })] }).register();`)
	spans, err := os.ReadFile(filepath.Join(code, "spans.json"))
	if err != nil {
		t.Fatal(err)
	}
	want := `[["parent",0,"` + callerSpan + `"],["postponed",0],["failing",2]]`
	if got := gjson.GetBytes(spans, "#.[name,status,parent]").Raw; got != want || gjson.GetBytes(spans, "0.traceId").Str != callerTrace {
		t.Errorf("got the spans %s, want %s", spans, want)
	}
	if want := "00-" + callerTrace + "-" + gjson.GetBytes(spans, "0.spanId").Str + "-01"; submitted != want {
		t.Errorf("the submission has the trace %s, want that of the task's span, %s", submitted, want)
	}
}
