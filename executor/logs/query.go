package logs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"os"
	"strings"
	"time"

	"github.com/covey-dev/covey/plugins"
)

// The values of Line.Stream.
const (
	Stdout   = "stdout"
	Stderr   = "stderr"
	Platform = "platform" // messages from the executor
)

// Line is one line of a function's log.
type Line struct {
	Time     time.Time `json:"time"`
	Version  uint64    `json:"version"`
	Instance string    `json:"instance"`
	// RequestID is the call that the line belongs to, or empty.
	RequestID string `json:"request_id,omitempty"`
	// Task is the one that the call has run, or empty.
	Task   string `json:"task,omitempty"`
	Stream string `json:"stream"`
	// Level is empty if the line states none.
	Level   string `json:"level,omitempty"`
	Message string `json:"message"`
	// Fields holds the remaining fields of a structured line as a JSON object.
	Fields json.RawMessage `json:"fields,omitempty"`
}

// Query selects lines of one function's log on this node.
type Query struct {
	App, Function string
	// Version selects one version; 0 means all.
	Version uint64
	// RequestID selects the lines of one call, and Task those of a task's calls; empty means all.
	RequestID, Task string
	// Since and Until, if set, exclude older and newer lines.
	Since, Until time.Time
	// Level is the lowest level to include, and Text what a line must contain, in any case. Both are optional.
	Level, Text string
	// Tail limits the existing lines to the last Tail matches; 0 means no limit.
	Tail int
	// Window, if set, limits the search to that many bytes at the end of the log, or to its last two segments.
	Window int64
	// Follow streams new lines until the context is done.
	Follow bool
}

// Match reports whether l satisfies the query.
func (q *Query) Match(l *Line) bool {
	switch {
	case q.Version != 0 && q.Version != l.Version,
		q.RequestID != "" && q.RequestID != l.RequestID,
		q.Task != "" && q.Task != l.Task,
		q.Level != "" && severity(l.Level) < severity(q.Level),
		l.Time.Before(q.Since),
		!q.Until.IsZero() && l.Time.After(q.Until):
		return false
	}
	return q.Text == "" || strings.Contains(strings.ToLower(l.Message+" "+string(l.Fields)), strings.ToLower(q.Text))
}

// severity orders the levels of common logging libraries. A line without one counts as info.
func severity(level string) int {
	switch plugins.LogLevel(level) {
	case "trace", "debug":
		return -1
	case "warn":
		return 1
	case "error":
		return 2
	}
	return 0
}

// Read returns the stored lines that match q, oldest first. With Follow, the sequence
// stops without an error when ctx is done.
func (s *Store) Read(ctx context.Context, q Query) iter.Seq2[Line, error] {
	return func(yield func(Line, error) bool) {
		for s.function(q.App, q.Function).read(ctx, &q, yield) {
			q.Tail = 0 // all lines of the next function with this name are new
		}
	}
}

// Beginning returns the time of a function's oldest line, if older ones were deleted to stay within
// Config.Bytes. Otherwise it returns the zero time.
func (s *Store) Beginning(app, function string) time.Time {
	l := s.function(app, function)
	l.mu.Lock()
	defer l.mu.Unlock()
	numbers, _ := l.numbers() // Read reports the error
	if len(numbers) == 0 || numbers[0] == 1 {
		return time.Time{}
	}
	if first := firstTime(l.path(numbers[0])); !first.IsZero() {
		return first
	}
	return s.clock.Now().UTC()
}

// position is an offset in a function's log.
type position struct {
	segment uint64
	offset  int64
}

// read yields the lines that match q. With q.Follow, it continues until ctx is done or
// yield returns false, or until the log ends, which it reports.
func (l *functionLog) read(ctx context.Context, q *Query, yield func(Line, error) bool) (ended bool) {
	l.flush()
	var at position
	pass := func(line Line, _ int64) bool { return ctx.Err() == nil && yield(line, nil) }
	end, changed, err := l.end(q.Follow)
	if q.Window > 0 {
		at = l.rewind(end, q.Window)
	}
	if err == nil && q.Tail > 0 {
		at, err = l.tailStart(ctx, at, end, q)
	}
	// end and changed are read atomically, so a line appended during the scan is not
	// missed.
	for more := true; err == nil; {
		if at, more, err = l.scan(ctx, at, end, q, pass); err != nil || !more || !q.Follow {
			break
		}
		select {
		case <-ctx.Done():
			return false
		case <-changed:
		}
		end, changed, err = l.end(true)
	}
	if errors.Is(err, errLogEnded) {
		return q.Follow
	} else if err != nil {
		yield(Line{}, fmt.Errorf("read log: %w", err))
	}
	return false
}

// rewind returns the position n bytes before end, but none before the previous segment. It may be within a line.
func (l *functionLog) rewind(end position, n int64) position {
	if end.offset >= n {
		return position{end.segment, end.offset - n}
	}
	previous, err := os.Stat(l.path(end.segment - 1))
	if err != nil {
		return position{end.segment, 0}
	}
	return position{end.segment - 1, max(previous.Size()+end.offset-n, 0)}
}

var errLogEnded = errors.New("the log has ended")

// end returns the current end of the log. If follow is set, it also returns a channel
// that the next append closes.
func (l *functionLog) end(follow bool) (position, <-chan struct{}, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended {
		return position{}, nil, errLogEnded
	}
	if follow && l.changed == nil {
		l.changed = make(chan struct{})
	}
	if l.file != nil {
		return position{l.last, l.size}, l.changed, nil
	}
	numbers, err := l.numbers()
	if err != nil || len(numbers) == 0 {
		return position{}, l.changed, err
	}
	newest := numbers[len(numbers)-1]
	info, err := os.Stat(l.path(newest))
	if err != nil {
		return position{}, nil, fmt.Errorf("inspect log: %w", err)
	}
	return position{newest, info.Size()}, l.changed, nil
}
