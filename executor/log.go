package executor

import (
	"context"
	"encoding/json"
	"iter"
	"time"
)

// The values of LogLine.Stream.
const (
	StreamStdout   = "stdout"
	StreamStderr   = "stderr"
	StreamPlatform = "platform" // messages from the executor
)

// LogLine is one line of a function's log.
type LogLine struct {
	Time     time.Time `json:"time"`
	Version  uint64    `json:"version"`
	Instance string    `json:"instance"`
	// RequestID is the call that the line belongs to, or empty.
	RequestID string `json:"request_id,omitempty"`
	Stream    string `json:"stream"`
	// Level is set only for structured lines.
	Level   string `json:"level,omitempty"`
	Message string `json:"message"`
	// Fields holds the remaining fields of a structured line as a JSON object.
	Fields json.RawMessage `json:"fields,omitempty"`
}

// LogQuery selects lines of one function's log on this node.
type LogQuery struct {
	App, Function string
	// Version selects one version; 0 means all.
	Version uint64
	// RequestID selects the lines of one call; empty means all.
	RequestID string
	// Since, if set, excludes older lines.
	Since time.Time
	// Tail limits the existing lines to the last Tail matches; 0 means no limit.
	Tail int
	// Follow streams new lines until the context is done.
	Follow bool
}

// match reports whether l satisfies the query.
func (q *LogQuery) match(l *LogLine) bool {
	return (q.Version == 0 || q.Version == l.Version) &&
		(q.RequestID == "" || q.RequestID == l.RequestID) &&
		!l.Time.Before(q.Since)
}

// Logs returns a function's log lines on this node, oldest first. It includes output
// printed up to this call, from both live and past instances. With Follow, the sequence
// stops without an error when ctx is done.
func (e *Executor) Logs(ctx context.Context, q LogQuery) iter.Seq2[LogLine, error] {
	return func(yield func(LogLine, error) bool) {
		for _, p := range *e.pools.Load() {
			if p.key.App == q.App && p.key.Function == q.Function {
				p.flushLogs()
			}
		}
		e.logs.function(q.App, q.Function).read(ctx, &q, yield)
	}
}

// flushLogs logs the pending output of the pool's instances.
func (p *pool) flushLogs() {
	p.mu.Lock()
	logs := make([]*instanceLog, 0, len(p.all))
	for in := range p.all {
		if in.state != StateStarting { // a starting instance's pipes may not exist yet
			logs = append(logs, in.log)
		}
	}
	p.mu.Unlock()
	for _, l := range logs {
		l.flush()
	}
}
