package otlp

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	semconv "go.opentelemetry.io/otel/semconv/v1.43.0"
	"go.opentelemetry.io/otel/trace"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

const (
	traceparent = "traceparent"
	// spanStart is the parent of the steps of a cold start.
	spanStart = "start"
)

// Span is an invocation in flight. The entry node reports all its spans, from the steps
// in the result, so they share one clock.
type Span struct {
	tracer trace.Tracer
	span   trace.Span
	start  time.Time
	// run is the id of the span "run". The function needs it before that span's times are known.
	run trace.SpanID
}

// Outcome describes a finished invocation.
type Outcome struct {
	Took time.Duration
	// Node and Steps describe the last attempt, if there was one.
	Node     string
	Steps    []plugins.Step
	Attempts int
	Cold     bool
	// ErrorType and Error are empty after a success.
	ErrorType, Error string
}

// Start begins the span of a call, and changes the call's trace context so that the
// function's own spans nest under "run". It returns nil if there is nothing to record.
// e may be nil.
func (e *Exporter) Start(call *plugins.Call, version uint64, start time.Time) *Span {
	if e == nil || e.tracer == nil {
		return nil
	}
	kind, attributes := describe(call, version)
	_, span := e.tracer.Start(contextOf(call.Trace), call.App+"/"+call.Function,
		trace.WithSpanKind(kind), trace.WithTimestamp(start), trace.WithAttributes(attributes...))
	run := newSpanID()
	carrier := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(trace.ContextWithSpanContext(context.Background(), span.SpanContext().WithSpanID(run)), carrier)
	call.Trace = carrier[traceparent]
	if call.Proxied { // a web app gets exactly the headers in the attributes
		const header = asserted.HeaderPrefix + traceparent
		call.Attributes = slices.DeleteFunc(slices.Clone(call.Attributes), func(a frame.Attribute) bool { return strings.EqualFold(a.Name, header) })
		call.Assert(header, call.Trace)
	}
	if !span.IsRecording() {
		return nil
	}
	return &Span{tracer: e.tracer, span: span, start: start, run: run}
}

// ExecutionSpan is a part of a durable execution that has ended.
type ExecutionSpan struct {
	// Parent is a W3C traceparent, or empty.
	Parent, Name             string
	App, Function, Execution string
	Version                  uint64
	Start, End               time.Time
	// Failure is empty after a success.
	Failure string
}

// Record exports a span without blocking, and returns the traceparent for its children.
func (e *Exporter) Record(s ExecutionSpan) string {
	if e.tracer == nil {
		return s.Parent
	}
	attributes := append(identify(s.App, s.Function, s.Version), text("covey.execution", s.Execution))
	ctx, span := e.tracer.Start(contextOf(s.Parent), s.Name, trace.WithTimestamp(s.Start), trace.WithAttributes(attributes...))
	(&Outcome{ErrorType: s.Failure, Error: s.Failure}).mark(span)
	span.End(trace.WithTimestamp(s.End))
	carrier := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(ctx, carrier)
	return carrier[traceparent]
}

// contextOf returns a context with the span that a traceparent names, if it is valid.
func contextOf(header string) context.Context {
	return propagation.TraceContext{}.Extract(context.Background(), propagation.MapCarrier{traceparent: header})
}

// describe applies the FaaS, HTTP and messaging conventions to a call.
func describe(call *plugins.Call, version uint64) (trace.SpanKind, []attribute.KeyValue) {
	all := append(identify(call.App, call.Function, version), text(semconv.FaaSInvocationIDKey, call.RequestID))
	switch method := call.Attributes.Get(asserted.Method); {
	case !call.Synchronous():
		return trace.SpanKindConsumer, append(all, semconv.FaaSTriggerPubSub,
			semconv.MessagingSystemKey.String("covey"), semconv.MessagingOperationTypeProcess, semconv.MessagingOperationName("process"),
			text(semconv.MessagingDestinationNameKey, events.Plain(call.Delivery().Queue)), text(semconv.MessagingMessageIDKey, call.RequestID))
	case method != "":
		return trace.SpanKindServer, append(all, semconv.FaaSTriggerHTTP, text(semconv.HTTPRequestMethodKey, method))
	default:
		return trace.SpanKindServer, append(all, semconv.FaaSTriggerOther)
	}
}

func identify(app, function string, version uint64) []attribute.KeyValue {
	return []attribute.KeyValue{semconv.FaaSName(app + "/" + function), semconv.FaaSVersion(strconv.FormatUint(version, 10))}
}

// End finishes the invocation's span, and adds a child for each step.
func (s *Span) End(o Outcome) {
	s.span.SetAttributes(semconv.FaaSColdstart(o.Cold), attribute.String("covey.node", o.Node), attribute.Int("covey.attempts", o.Attempts))
	o.mark(s.span)
	var hop, cold time.Duration
	for _, step := range o.Steps {
		if step.Name == plugins.StepHop {
			hop = max(step.Took, 0)
		} else if step.Cold() {
			cold += step.Took
		}
	}
	root := trace.ContextWithSpan(context.Background(), s.span)
	at := s.start
	var starting context.Context
	for _, step := range o.Steps {
		parent := root
		switch {
		case step.Name == plugins.StepHop:
			continue // it is the gap on either side of the other node's steps
		case step.Name == plugins.StepRun:
			parent = context.WithValue(root, presetID{}, s.run)
		case step.Cold():
			if starting == nil {
				var span trace.Span
				starting, span = s.tracer.Start(root, spanStart, trace.WithTimestamp(at))
				span.End(trace.WithTimestamp(at.Add(cold)))
			}
			parent = starting
		}
		_, span := s.tracer.Start(parent, step.Name, trace.WithTimestamp(at))
		if step.Name == plugins.StepRun {
			o.mark(span)
		}
		at = at.Add(step.Took)
		span.End(trace.WithTimestamp(at))
		if step.Name == plugins.StepPlace {
			at = at.Add(hop / 2)
		}
	}
	s.span.End(trace.WithTimestamp(s.start.Add(o.Took)))
}

// mark records a failure on a span.
func (o *Outcome) mark(span trace.Span) {
	if o.Error != "" {
		span.SetStatus(codes.Error, clean(o.Error, maxAttribute))
		span.SetAttributes(text(semconv.ErrorTypeKey, o.ErrorType))
	}
}

// presetID is the context key for the id that the next span must have.
type presetID struct{}

// ids implements sdktrace.IDGenerator. Its ids are random unless they are preset.
type ids struct{}

// NewIDs returns the ids of a root span.
func (ids) NewIDs(context.Context) (id trace.TraceID, span trace.SpanID) {
	high := newSpanID()
	low := newSpanID()
	return trace.TraceID(append(high[:], low[:]...)), newSpanID()
}

// NewSpanID returns the id of a child span.
func (ids) NewSpanID(ctx context.Context, _ trace.TraceID) trace.SpanID {
	if id, ok := ctx.Value(presetID{}).(trace.SpanID); ok {
		return id
	}
	return newSpanID()
}

func newSpanID() (id trace.SpanID) {
	binary.BigEndian.PutUint64(id[:], max(rand.Uint64(), 1)) // 0 is invalid
	return id
}
