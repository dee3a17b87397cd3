package cloudflare

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/covey-dev/covey/executor/logs"
	"github.com/covey-dev/covey/plugins"
)

func TestAWorkersExceptionIsOneErrorWithItsStack(t *testing.T) {
	t.Parallel()
	const (
		stack     = "Error: boom\n    at Object.fetch (index.js:13:19)"
		addresses = "\nstack: ./workerd@573b740 ./workerd@2abf393"
		thrown    = "info uncaught exception; source = Uncaught (in promise); stack = " + stack
		unwound   = "info uncaught exception; exception = workerd/jsg/value.h:1456: failed: jsg.Error: boom" + addresses
		answered  = "error Uncaught exception: workerd/jsg/value.h:1456: failed: remote.jsg.Error: boom"
		hung      = "info uncaught exception; exception = workerd/io/io-context.c++:2107: failed: jsg.Error: your code had hung" + addresses
		ofD1      = "info uncaught exception; source = Uncaught; stack = Error: boom\n    at statement (covey-internal/engine.js:200:22)"
		gone      = "info uncaught exception; exception = kj/async-io.c++:1: disconnected: the client has left"
	)
	for _, c := range []struct {
		name        string
		lines, want []string
	}{
		{"requests", []string{thrown, unwound, answered, thrown, unwound, answered}, []string{"error Uncaught " + stack, "error Uncaught " + stack}},
		{"an event or waitUntil", []string{thrown, unwound}, []string{"error Uncaught " + stack}},
		{"no stack", []string{thrown, hung, hung}, []string{"error Uncaught " + stack, "error Uncaught Error: your code had hung", "error Uncaught Error: your code had hung"}},
		{"no Error", []string{"info uncaught exception; source = Uncaught; exception = boom", unwound}, []string{"error Uncaught boom"}},
		{"a binding's own", []string{ofD1, unwound}, []string{ofD1}},
		{"no exception of the code", []string{gone + addresses}, []string{gone}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			var got []string
			keep := newLogFilter()
			for _, line := range c.lines {
				level, message, _ := strings.Cut(line, " ")
				text, _ := json.Marshal(map[string]any{"timestamp": "1", "level": level, "source": "workerd/io/worker.c++:3117", "message": message, "context_depth": 0})
				parsed := plugins.ParseLogLine(text, time.Now())
				if line := (logs.Line{Level: parsed.Level, Message: parsed.Message, Fields: parsed.Fields}); keep(&line) {
					got = append(got, line.Level+" "+line.Message)
				}
			}
			if diff := cmp.Diff(c.want, got); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}
