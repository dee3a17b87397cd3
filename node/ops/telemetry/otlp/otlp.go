// Package otlp exports invocations as traces, and the output of functions as logs, through
// OpenTelemetry's SDK and OTLP over HTTP.
//
// Callers only append to bounded queues, which drop and count what does not fit, so a slow or dead
// collector delays no call. The SDK reads its other settings, such as headers, certificates
// and the sampler, from the standard OTEL_ variables.
package otlp

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlplog/otlploghttp"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/log"
	sdklog "go.opentelemetry.io/otel/sdk/log"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	semconv "go.opentelemetry.io/otel/semconv/v1.43.0"
	"go.opentelemetry.io/otel/trace"
)

const (
	scope = "github.com/covey-dev/covey"
	// flushTimeout is how long a stopping node waits for the collector.
	flushTimeout = 2 * time.Second
	// maxQueued is how many spans, and how many lines, may wait for their export.
	maxQueued = 2048
	// maxAttribute and maxBody bound, in bytes, the text that waits in a queue.
	maxAttribute, maxBody = 1 << 10, 16 << 10
)

// Endpoints holds the complete URL for each signal. An empty URL turns that signal off.
type Endpoints struct{ Traces, Logs string }

// Validate reports URLs that the exporters would silently replace with their default.
func (e Endpoints) Validate() error {
	for _, endpoint := range []string{e.Traces, e.Logs} {
		u, err := url.Parse(endpoint)
		isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https")
		if endpoint != "" && (!isHTTP || u.Host == "") {
			return errors.New("OTEL_EXPORTER_OTLP_ENDPOINT: must be a URL such as http://localhost:4318")
		}
	}
	return nil
}

// Config configures an Exporter. All fields are required.
type Config struct {
	Endpoints Endpoints
	// Node and Build are the node's id and the binary's version.
	Node, Build string
	Logger      zerolog.Logger
	Registerer  prometheus.Registerer
}

// Exporter sends spans and log lines in the background. It is safe for concurrent use.
type Exporter struct {
	tracer trace.Tracer // nil if traces are off
	logger log.Logger   // nil if logs are off

	shutdown []func(context.Context) error
	abort    context.CancelFunc // ends the requests in flight
}

// New starts an exporter, which the caller must close. It does not contact the collector.
func New(ctx context.Context, cfg Config) (*Exporter, error) {
	res, err := resource.New(ctx, resource.WithAttributes(
		semconv.ServiceName("covey"), semconv.ServiceVersion(cfg.Build), semconv.ServiceInstanceID(cfg.Node),
	), resource.WithFromEnv())
	if err != nil {
		return nil, fmt.Errorf("read OTEL_RESOURCE_ATTRIBUTES: %w", err)
	}
	items := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "covey_otlp_items_total", Help: "Spans and log lines sent to the OpenTelemetry collector, by result: ok, failed, or dropped from a full queue.",
	}, []string{"signal", "result"})
	if err := cfg.Registerer.Register(items); err != nil {
		return nil, fmt.Errorf("register OTLP metrics: %w", err)
	}
	aborted, abort := context.WithCancel(context.Background())
	e := &Exporter{abort: abort}
	monitorOf := func(signal string) *monitor {
		return &monitor{
			aborted: aborted, ok: items.WithLabelValues(signal, "ok"), failed: items.WithLabelValues(signal, "failed"),
			dropped: items.WithLabelValues(signal, "dropped"),
			log:     cfg.Logger.With().Str("component", "otlp").Str("signal", signal).Logger(),
		}
	}
	if to := cfg.Endpoints.Traces; to != "" {
		out, err := otlptracehttp.New(ctx, otlptracehttp.WithEndpointURL(to))
		if err != nil {
			e.Close()
			return nil, fmt.Errorf("configure the export of traces: %w", err)
		}
		m := monitorOf("traces")
		queue := spanQueue{sdktrace.NewBatchSpanProcessor(spanExporter{out, m}, sdktrace.WithMaxQueueSize(maxQueued)), m}
		p := sdktrace.NewTracerProvider(sdktrace.WithResource(res), sdktrace.WithIDGenerator(ids{}), sdktrace.WithSpanProcessor(queue))
		e.tracer = p.Tracer(scope)
		e.shutdown = append(e.shutdown, p.Shutdown)
	}
	if to := cfg.Endpoints.Logs; to != "" {
		out, err := otlploghttp.New(ctx, otlploghttp.WithEndpointURL(to))
		if err != nil {
			e.Close()
			return nil, fmt.Errorf("configure the export of logs: %w", err)
		}
		m := monitorOf("logs")
		queue := logQueue{sdklog.NewBatchProcessor(logExporter{out, m}, sdklog.WithMaxQueueSize(maxQueued)), m}
		p := sdklog.NewLoggerProvider(sdklog.WithResource(res), sdklog.WithProcessor(queue))
		e.logger = p.Logger(scope)
		e.shutdown = append(e.shutdown, p.Shutdown)
	}
	return e, nil
}

// Close sends what is queued. It drops what the collector does not take within two seconds.
func (e *Exporter) Close() {
	defer e.abort()
	defer time.AfterFunc(flushTimeout, e.abort).Stop()
	var wg sync.WaitGroup
	for _, shutdown := range e.shutdown {
		wg.Go(func() { _ = shutdown(context.Background()) }) // the monitor has logged any failure
	}
	wg.Wait()
}

// monitor counts exports and logs when they start or stop failing. Left to itself, the SDK
// would print every failure through a global logger.
type monitor struct {
	aborted             context.Context
	ok, failed, dropped prometheus.Counter
	log                 zerolog.Logger
	failing             atomic.Bool
	queued              atomic.Int64
	dropping            atomic.Bool // since the queue was last empty
}

// admit reports whether the queue has room for an item. The SDK would drop it without telling.
func (m *monitor) admit() bool {
	queued := m.queued.Add(1)
	if queued <= maxQueued {
		return true
	}
	m.queued.Add(-1)
	m.dropped.Inc()
	if warned := m.dropping.Swap(true); !warned {
		m.log.Warn().Msg("the collector does not keep up, dropping data")
	}
	return false
}

type spanQueue struct {
	sdktrace.SpanProcessor
	monitor *monitor
}

// OnEnd implements sdktrace.SpanProcessor.
func (q spanQueue) OnEnd(span sdktrace.ReadOnlySpan) {
	if span.SpanContext().IsSampled() && q.monitor.admit() {
		q.SpanProcessor.OnEnd(span)
	}
}

type logQueue struct {
	sdklog.Processor
	monitor *monitor
}

// OnEmit implements sdklog.Processor.
func (q logQueue) OnEmit(ctx context.Context, record *sdklog.Record) error {
	if !q.monitor.admit() {
		return nil
	}
	return q.Processor.OnEmit(ctx, record)
}

func export[T any](ctx context.Context, m *monitor, send func(context.Context, []T) error, batch []T) {
	if left := m.queued.Add(-int64(len(batch))); left == 0 {
		m.dropping.Store(false)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(m.aborted, cancel)()
	if err := send(ctx, batch); err != nil {
		m.failed.Add(float64(len(batch)))
		if !m.failing.Swap(true) {
			m.log.Warn().Err(err).Msg("export to the collector is failing, dropping data")
		}
		return
	}
	m.ok.Add(float64(len(batch)))
	if m.failing.Swap(false) {
		m.log.Info().Msg("export to the collector resumed")
	}
}

type spanExporter struct {
	sdktrace.SpanExporter
	monitor *monitor
}

// ExportSpans implements sdktrace.SpanExporter.
func (e spanExporter) ExportSpans(ctx context.Context, spans []sdktrace.ReadOnlySpan) error {
	export(ctx, e.monitor, e.SpanExporter.ExportSpans, spans)
	return nil
}

type logExporter struct {
	sdklog.Exporter
	monitor *monitor
}

// Export implements sdklog.Exporter.
func (e logExporter) Export(ctx context.Context, records []sdklog.Record) error {
	export(ctx, e.monitor, e.Exporter.Export, records)
	return nil
}

// text returns an attribute whose value a caller or a function chose.
func text(key attribute.Key, value string) attribute.KeyValue {
	return key.String(clean(value, maxAttribute))
}

// clean returns a bounded copy of s. Invalid UTF-8 would make a whole batch fail to encode.
func clean(s string, limit int) string {
	return strings.Clone(strings.ToValidUTF8(s[:min(len(s), limit)], "?"))
}
