package logs

import (
	"fmt"
	"strconv"
	"time"
)

// Report holds the figures of Lambda's REPORT line.
type Report struct {
	// Init is how long the instance took to start. It is 0 after the first call.
	Init, Duration, Billed time.Duration
	// Memory is the instance's limit and Peak its highest use, in bytes.
	Memory, Peak int64
}

// ReportStart logs Lambda's START line. Call it after Begin.
func (l *Instance) ReportStart(requestID string) {
	l.note(requestID, "START RequestId: "+requestID+" Version: "+strconv.FormatUint(l.source.Version, 10))
}

// ReportEnd logs the call's pending output, and then Lambda's END and REPORT lines. Call it before End.
func (l *Instance) ReportEnd(requestID string, r Report) {
	l.Flush()
	for _, o := range l.outputs {
		if o.holdsEntryOf(requestID) { // the traceback of another call may still grow
			o.endEntry()
		}
	}
	l.note(requestID, "END RequestId: "+requestID, r.line(requestID))
}

// line follows Lambda's format, because tools parse it.
func (r Report) line(requestID string) string {
	const megabyte = 1 << 20
	var start string
	if r.Init > 0 {
		start = fmt.Sprintf("\tInit Duration: %.2f ms", r.Init.Seconds()*1000)
	}
	return fmt.Sprintf("REPORT RequestId: %s%s\tDuration: %.2f ms\tBilled Duration: %d ms\tMemory Size: %d MB\tMax Memory Used: %d MB",
		requestID, start, r.Duration.Seconds()*1000, r.Billed.Milliseconds(), r.Memory/megabyte, (r.Peak+megabyte-1)/megabyte)
}

// note logs lines that every call causes, so the rate limit applies, and they get no write of their own.
func (l *Instance) note(requestID string, messages ...string) {
	lines := make([]Line, len(messages))
	size := 0
	for i, message := range messages {
		lines[i] = l.line(Platform, message)
		lines[i].RequestID = requestID
		lines[i].Level = "info"
		size += len(message)
	}
	if into := l.into.Load(); into.admit(size, len(lines)) {
		into.appendLater(lines)
		l.export(lines)
	}
}
