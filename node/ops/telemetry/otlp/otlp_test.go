package otlp

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/covey-dev/covey/executor/logs"
	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/plugins"
)

const parent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-0"

func recording() (*Exporter, *tracetest.SpanRecorder) {
	spans := tracetest.NewSpanRecorder()
	return &Exporter{tracer: sdktrace.NewTracerProvider(sdktrace.WithIDGenerator(ids{}), sdktrace.WithSpanProcessor(spans)).Tracer(scope)}, spans
}

func TestStepsBecomeConsecutiveSpans(t *testing.T) {
	t.Parallel()
	e, spans := recording()
	call, start := plugins.NewCall("", "shop", "pay", "", nil), time.Now()
	o := Outcome{Took: 90}
	for _, name := range []string{"place", "queue", "fetch", "spawn", "handshake", "init", "run", "hop"} {
		o.Steps = append(o.Steps, plugins.Step{Name: name, Took: 10})
	}
	e.Start(&call, 1, start).End(o)
	names := map[string]string{}
	for _, s := range spans.Ended() {
		names[s.SpanContext().SpanID().String()] = s.Name()
	}
	var got []string
	for _, s := range spans.Ended() {
		got = append(got, fmt.Sprintf("%s>%s %d-%d", names[s.Parent().SpanID().String()], s.Name(), s.StartTime().Sub(start), s.EndTime().Sub(start)))
	}
	if diff := cmp.Diff([]string{
		"shop/pay>place 0-10", "shop/pay>queue 15-25", "shop/pay>start 25-65", "start>fetch 25-35", "start>spawn 35-45",
		"start>handshake 45-55", "start>init 55-65", "shop/pay>run 65-75", ">shop/pay 0-90",
	}, got); diff != "" {
		t.Errorf("spans (-want +got):\n%s", diff)
	}
	if name := names[strings.Split(call.Trace, "-")[2]]; name != "run" {
		t.Errorf("the function's parent is %q", name)
	}
}

func TestAWebAppGetsOneTraceparent(t *testing.T) {
	t.Parallel()
	e, _ := recording()
	const header = asserted.HeaderPrefix + "traceparent"
	original := plugins.Call{Proxied: true}
	original.Trace = parent + "1"
	original.Assert(header, original.Trace)
	call := original
	e.Start(&call, 1, time.Now())
	if len(call.Attributes) != 1 || call.Attributes.Get(header) != call.Trace || call.Trace == original.Trace {
		t.Errorf("the headers are %v for the trace %s", call.Attributes, call.Trace)
	}
	if original.Attributes.Get(header) != original.Trace {
		t.Errorf("the caller's attributes changed to %v", original.Attributes)
	}
}

func TestAnUnsampledTraceIsPassedOnButNotRecorded(t *testing.T) {
	t.Parallel()
	e, _ := recording()
	var call plugins.Call
	call.Trace = parent + "0"
	if span := e.Start(&call, 1, time.Now()); span != nil || !strings.HasPrefix(call.Trace, parent[:36]) || !strings.HasSuffix(call.Trace, "-00") {
		t.Errorf("span %v, trace %s", span, call.Trace)
	}
}

func TestTextFromFunctionsIsValidAndBounded(t *testing.T) {
	t.Parallel()
	e, spans := recording()
	bad := "\xff" + strings.Repeat("é", maxBody)
	call := plugins.NewCall(bad, "shop", "pay", "", nil)
	e.Start(&call, 1, time.Now()).End(Outcome{ErrorType: bad, Error: bad})
	texts := []string{spans.Ended()[0].Status().Description}
	for _, a := range spans.Ended()[0].Attributes() {
		texts = append(texts, a.Value.AsString())
	}
	if slices.ContainsFunc(texts, func(s string) bool { return len(s) > maxAttribute || !utf8.ValidString(s) }) {
		t.Errorf("the span has %.20q", texts)
	}
}

func TestAHangingCollectorBlocksNeitherCallsNorClose(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	}))
	defer server.Close()
	var logged strings.Builder
	e, err := New(t.Context(), Config{
		Endpoints: Endpoints{server.URL, server.URL}, Logger: zerolog.New(zerolog.SyncWriter(&logged)), Registerer: prometheus.NewRegistry(),
	})
	if err != nil {
		t.Fatal(err)
	}
	for range 10_000 { // several times what the queues hold
		var call plugins.Call
		e.Start(&call, 1, time.Now()).End(Outcome{})
		e.Log(logs.Source{}, logs.Line{Message: "hello"}, call.Trace)
	}
	e.Close()
	if n := strings.Count(logged.String(), "does not keep up"); n < 2 {
		t.Errorf("want a warning of the drops of each signal, got:\n%s", &logged)
	}
	if n := strings.Count(logged.String(), "is failing"); n != 2 {
		t.Errorf("want one warning for each signal, got:\n%s", &logged)
	}
}

func TestEndpointsMustBeURLs(t *testing.T) {
	t.Parallel()
	for endpoint, valid := range map[string]bool{"": true, "https://c/v1/logs": true, "localhost:4318/v1/logs": false, "http://%": false} {
		if err := (Endpoints{Logs: endpoint}).Validate(); (err == nil) != valid {
			t.Errorf("%q: %v", endpoint, err)
		}
	}
}
