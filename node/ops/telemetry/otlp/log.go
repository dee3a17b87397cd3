package otlp

import (
	"encoding/json"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/log"
	semconv "go.opentelemetry.io/otel/semconv/v1.43.0"

	"github.com/covey-dev/covey/executor/logs"
)

// maxFields limits the fields of a structured line that become attributes.
const maxFields = 32

// Log exports a line of a function's log, as part of the trace that traceparent names, if any.
func (e *Exporter) Log(key logs.Source, line logs.Line, traceparent string) {
	if e.logger == nil {
		return
	}
	var r log.Record
	r.SetTimestamp(line.Time)
	r.SetBody(attribute.StringValue(clean(line.Message, maxBody)))
	r.SetSeverityText(clean(line.Level, maxAttribute))
	r.SetSeverity(severity(line.Level))
	var fields map[string]json.RawMessage
	if len(line.Fields) > 0 && json.Unmarshal(line.Fields, &fields) == nil {
		for name, raw := range fields {
			// A function must not pass its lines off as another's.
			if r.AttributesLen() < maxFields && !strings.HasPrefix(name, "faas.") {
				r.AddAttributes(field(attribute.Key(clean(name, maxAttribute)), raw))
			}
		}
	}
	r.AddAttributes(identify(key.App, key.Function, key.Version)...)
	r.AddAttributes(semconv.FaaSInstance(line.Instance), semconv.LogIostreamKey.String(line.Stream))
	if line.RequestID != "" {
		r.AddAttributes(text(semconv.FaaSInvocationIDKey, line.RequestID))
	}
	e.logger.Emit(contextOf(traceparent), r)
}

// field converts a JSON value. All but strings keep their JSON form.
func field(key attribute.Key, raw json.RawMessage) attribute.KeyValue {
	var s string
	if json.Unmarshal(raw, &s) != nil {
		s = string(raw)
	}
	return text(key, s)
}

func severity(level string) log.Severity {
	switch strings.ToLower(level) {
	case "trace":
		return log.SeverityTrace
	case "debug":
		return log.SeverityDebug
	case "info":
		return log.SeverityInfo
	case "warn", "warning":
		return log.SeverityWarn
	case "error":
		return log.SeverityError
	case "fatal", "critical", "panic":
		return log.SeverityFatal
	}
	return log.SeverityUndefined
}
