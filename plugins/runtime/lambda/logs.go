package lambda

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	// lineTime is the timestamp format of structured lines.
	lineTime = "2006-01-02T15:04:05.000000Z07:00"
	// tailSize limits how much output is included in a startup error.
	tailSize = 4 << 10
)

// journal sends the node the program's output. The node itself logs Lambda's START, END and REPORT lines.
type journal struct {
	mu   sync.Mutex
	to   io.Writer
	buf  []byte // guarded by mu
	keep bool   // guarded by mu; the program is starting
	last []byte // guarded by mu; tail of the startup output
}

// note logs a message of the runtime itself. requestID is empty outside a call.
func (j *journal) note(requestID, message string) {
	line, _ := json.Marshal(map[string]string{"@level": "info", "@message": message, "request_id": requestID}) // strings always encode
	j.mu.Lock()
	defer j.mu.Unlock()
	j.buf = append(line, '\n')
	j.flushLocked()
}

// printed forwards complete lines of program output.
func (j *journal) printed(lines [][]byte) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.buf = j.buf[:0]
	for _, line := range lines {
		message, structured := translate(line)
		j.buf = append(append(j.buf, structured...), '\n')
		if j.keep {
			j.last = append(append(j.last, message...), '\n')
			j.last = j.last[max(0, len(j.last)-tailSize):]
		}
	}
	j.flushLocked()
}

// capture starts or stops keeping the tail of the output.
func (j *journal) capture(keep bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.keep = keep
	j.last = nil
}

// tail returns the captured output.
func (j *journal) tail() string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return strings.ToValidUTF8(strings.TrimRight(string(j.last), "\n"), "\uFFFD")
}

func (j *journal) flushLocked() {
	// A write fails only if the node is gone.
	_, _ = j.to.Write(j.buf)
	if cap(j.buf) > 1<<20 {
		j.buf = nil
	}
}

// translate converts a line in Lambda's JSON log format to the node's structured
// format, keeping its level and request id. It returns other lines unchanged.
func translate(line []byte) (message, structured []byte) {
	if len(line) == 0 || line[0] != '{' {
		return line, line
	}
	var fields map[string]json.RawMessage
	if json.Unmarshal(line, &fields) != nil {
		return line, line
	}
	level := levelOf(take(fields, "level", "levelname", "severity"))
	stamp, err := time.Parse(time.RFC3339Nano, take(fields, "timestamp", "time"))
	if err != nil { // loggers such as Powertools have their own formats
		stamp = time.Now()
	}
	text, ok := messageOf(fields)
	if level == "" || !ok {
		return line, line
	}
	out := map[string]any{"@level": level, "@message": text, "@timestamp": stamp.Format(lineTime)}
	if id := take(fields, "requestId", "AWSRequestId", "function_request_id"); id != "" {
		out["request_id"] = id
	}
	for name, value := range fields {
		if _, taken := out[name]; !taken {
			out[name] = value
		}
	}
	if structured, err = json.Marshal(out); err != nil {
		return line, line
	}
	return []byte(text), structured
}

// take removes and returns the first of the named fields that is a string.
func take(fields map[string]json.RawMessage, names ...string) string {
	for _, name := range names {
		var s string
		if raw, ok := fields[name]; ok && json.Unmarshal(raw, &s) == nil {
			delete(fields, name)
			return s
		}
	}
	return ""
}

// messageOf extracts a line's message, which may be a string, an object or an error.
func messageOf(fields map[string]json.RawMessage) (string, bool) {
	if m := take(fields, "message", "msg"); m != "" {
		// AWS's Node.js client replaces LF with CR to keep a message on one line.
		return strings.ReplaceAll(m, "\r", "\n"), true
	}
	if raw, ok := fields["message"]; ok {
		delete(fields, "message")
		return string(raw), true
	}
	var typ, message string
	_, hasType := fields["errorType"]
	if hasType && json.Unmarshal(fields["errorType"], &typ) == nil {
		_ = json.Unmarshal(fields["errorMessage"], &message) // It may be missing.
		return typ + ": " + message, true
	}
	return "", false
}

// levelOf maps a Lambda log level to the node's. It returns "" for an unknown level.
func levelOf(level string) string {
	switch strings.ToUpper(level) {
	case "FATAL", "CRITICAL", "ERROR":
		return "error"
	case "WARN", "WARNING":
		return "warn"
	case "INFO", "INFORMATION", "UNDEFINED": // The last two come from AWS's .NET and Java clients.
		return "info"
	case "DEBUG":
		return "debug"
	case "TRACE":
		return "trace"
	}
	return ""
}

// lines splits text into complete lines and a remainder. A remainder of limit bytes or
// more counts as a line.
func lines(text []byte, limit int) (whole [][]byte, rest []byte) {
	for {
		n := bytes.IndexByte(text, '\n')
		switch {
		case n >= 0:
			whole = append(whole, bytes.TrimSuffix(text[:n], []byte("\r")))
			text = text[n+1:]
		case len(text) >= limit:
			return append(whole, text), nil
		default:
			return whole, text
		}
	}
}

// maxLine is the size at which an unterminated line is flushed. It is large enough for
// a structured line.
const maxLine = 256 << 10

// output reads the program's stdout and stderr. As on Lambda, they share one pipe to
// preserve their order. A goroutine drains the pipe, and each call also flushes it so
// that the output precedes the END line.
type output struct {
	journal *journal
	r, w    *os.File
	conn    syscall.RawConn

	mu   sync.Mutex
	buf  []byte // guarded by mu
	rest []byte // guarded by mu; an unterminated line
}

func newOutput(j *journal) (*output, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("open pipe: %w", err)
	}
	_ = w.Chmod(0o666) // lets any user of an image open /dev/stdout
	conn, err := r.SyscallConn()
	if err != nil {
		return nil, fmt.Errorf("open pipe: %w", errors.Join(err, r.Close(), w.Close()))
	}
	o := &output{journal: j, r: r, w: w, conn: conn, buf: make([]byte, 32<<10)}
	// Both ends stay open for as long as the process lives.
	go func() { _ = conn.Read(func(fd uintptr) bool { return o.drain(int(fd)) }) }()
	return o, nil
}

// flush forwards all pending output, including an unterminated line.
func (o *output) flush() {
	_ = o.conn.Control(func(fd uintptr) { o.drain(int(fd)) })
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.rest) > 0 {
		o.journal.printed([][]byte{o.rest})
		o.rest = o.rest[:0]
	}
}

// drain reads until the pipe is empty and reports whether it reached EOF.
func (o *output) drain(fd int) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	for {
		n, err := syscall.Read(fd, o.buf)
		switch {
		case errors.Is(err, syscall.EINTR):
		case errors.Is(err, syscall.EAGAIN):
			return false
		case err != nil || n <= 0:
			return true
		default:
			o.rest = append(o.rest, o.buf[:n]...)
			whole, rest := lines(o.rest, maxLine)
			if len(whole) > 0 {
				o.journal.printed(whole)
			}
			o.rest = append(o.rest[:0], rest...)
		}
	}
}
