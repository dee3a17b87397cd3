package cli

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/cmd/covey/localrun"
	"github.com/covey-dev/covey/executor/logs"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
)

// ANSI colors for log levels.
const (
	plain  = "\x1b[0m"
	red    = "\x1b[31m"
	yellow = "\x1b[33m"
	blue   = "\x1b[34m"
	gray   = "\x1b[90m"
)

// runPrinter shows the logs and calls of `covey run`.
type runPrinter struct{ *printer }

// color wraps text in a color code, unless color is disabled.
func (out runPrinter) color(code, text string) string {
	if out.noColor() {
		return text
	}
	return code + text + plain
}

// localLog returns a function that prints log lines as text or, with -o json, as JSON
// objects.
func (out runPrinter) localLog() func(logs.Line) {
	if out.json() {
		return func(line logs.Line) { _ = json.NewEncoder(out.env.Stderr).Encode(line) }
	}
	return func(line logs.Line) {
		level := strings.ToLower(line.Level)
		shown := map[string]string{
			"error": out.color(red, "error"), "warn": out.color(yellow, "warn "), "info": out.color(blue, "info "), "debug": out.color(gray, "debug"),
		}[level]
		switch {
		case line.Stream == logs.Platform:
			shown = out.color(yellow, "covey")
		case shown == "":
			shown = out.color(gray, fmt.Sprintf("%-5.5s", map[string]string{logs.Stdout: "out", logs.Stderr: "err"}[line.Stream]))
		}
		// Indent continuation lines under the first.
		text := strings.ReplaceAll(strings.TrimRight(line.Message, "\n"), "\n", "\n"+strings.Repeat(" ", 15))
		out.say("%s %s %s%s", out.color(gray, line.Time.Local().Format("15:04:05")), shown, text, out.fields(line.Fields))
	}
}

// fields formats the extra fields of a structured log line.
func (out runPrinter) fields(raw json.RawMessage) string {
	var fields map[string]any
	if len(raw) == 0 || json.Unmarshal(raw, &fields) != nil {
		return ""
	}
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		value, ok := fields[name].(string)
		if !ok {
			encoded, _ := json.Marshal(fields[name]) // just decoded, so it cannot fail
			value = string(encoded)
		}
		b.WriteString(" " + out.color(gray, name+"=") + value)
	}
	return b.String()
}

// localCall prints a summary of a call.
func (out runPrinter) localCall(c localrun.Call) {
	if out.json() {
		response := map[string]any{
			"time": time.Now(), "request_id": c.RequestID, "method": c.Method, "path": c.Path,
			"status": c.Status, "bytes": c.Bytes, "cold": c.Cold, "took_ms": wire.Duration(c.Took),
		}
		if c.Err != nil {
			response["problem"] = rest.FailureOf(c.Err).Problem(c.RequestID)
		}
		_ = json.NewEncoder(out.env.Stderr).Encode(response) // nowhere to report a failure
		return
	}
	status := fmt.Sprint(c.Status)
	if c.Status >= 400 {
		status = out.color(red, status)
	}
	start := "warm"
	if c.Cold {
		start = "cold: " + stepSummary(c.Steps)
	}
	out.say("%s %s %s %s, %s, %s, %s", out.color(gray, time.Now().Format("15:04:05")), out.color(gray, "call "),
		c.Method+" "+c.Path, status, size(c.Bytes), millis(wire.Duration(c.Took)), start)
	if c.Err == nil {
		return
	}
	p := rest.FailureOf(c.Err).Problem(c.RequestID)
	if p.Error == nil && p.Code != wire.CodeStartFailed { // the log shows those
		out.say("%15s%s", "", p.Detail)
	}
}

// stepSummary formats the step timings of a cold start.
func stepSummary(steps []plugins.Step) string {
	var parts []string
	for _, step := range steps {
		if step.Took > 0 {
			parts = append(parts, step.Name+" "+millis(wire.Duration(step.Took)))
		}
	}
	return strings.Join(parts, ", ")
}
