package stdio

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"sync"
	"time"

	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

const (
	// maxLine is the size at which an unterminated line is split.
	maxLine = 64 << 10
	// An error includes the last maxTail bytes of output as its stack and the last
	// tailLines lines in its message.
	maxTail   = 16 << 10
	tailLines = 20
)

// Log writes log lines, usually to the process's stderr. It is safe for concurrent use.
type Log struct {
	mu sync.Mutex
	w  io.Writer
}

// NewLog returns a Log that calls w.Write once per line.
func NewLog(w io.Writer) *Log { return &Log{w: w} }

// Stderr turns a program's stderr into log lines for one call. A line in go-plugin's
// log format (a JSON object with "@message") keeps its level and fields. The last line
// is held back until the call finishes, because it may be a typed error. See
// [Stderr.Failure].
type Stderr struct {
	// Live logs each line at once, which rules out a typed error.
	Live bool

	log       *Log
	requestID string
	line      []byte // the current, unterminated line
	last      []byte // the last complete line, not yet logged
	tail      []byte
	// typed is the error that Failure has found in the last line, or nil.
	typed *typedError
}

var _ io.Writer = (*Stderr)(nil)

// Stderr returns a writer for one call. An empty requestID is for output outside any
// call.
func (l *Log) Stderr(requestID string) *Stderr { return &Stderr{log: l, requestID: requestID} }

// Write never fails. It drops output that cannot be logged.
func (s *Stderr) Write(p []byte) (int, error) {
	n := len(p)
	s.keep(p)
	for {
		line, rest, found := bytes.Cut(p, []byte{'\n'})
		s.line = append(s.line, line...)
		if !found && len(s.line) < maxLine {
			return n, nil
		}
		s.flush()
		s.last = append(s.last[:0], s.line...)
		s.line = s.line[:0]
		p = rest
		if s.Live {
			s.flush()
		}
	}
}

// keep appends p to the tail, discarding old output.
func (s *Stderr) keep(p []byte) {
	s.tail = append(s.tail, p...)
	if len(s.tail) <= 2*maxTail {
		return
	}
	s.tail = append(s.tail[:0], s.tail[len(s.tail)-maxTail:]...)
}

// flush logs the held-back line.
func (s *Stderr) flush() {
	if len(bytes.TrimSpace(s.last)) > 0 {
		s.log.write(structured(s.last, s.requestID))
	}
	s.last = s.last[:0]
}

// Flush logs all buffered output. Use it when a call succeeds.
func (s *Stderr) Flush() {
	s.flush()
	s.last = s.line
	s.line = nil
	s.flush()
}

// typedError is the JSON error that a program can print as its last line.
type typedError struct {
	Type    string          `json:"errorType"`
	Message string          `json:"errorMessage"`
	Stack   json.RawMessage `json:"stackTrace"` // a string, or a list of lines
	// Final and RetryAfter, in seconds, say when to retry.
	Final      bool    `json:"final"`
	RetryAfter float64 `json:"retryAfterSeconds"`
}

// Failure returns the error for a failed program. If the last line is a JSON object
// with "errorType", "errorMessage" and optionally "stackTrace" (a string or a list of
// lines), it becomes the error and is not logged. Otherwise the error is unhandled and
// has type typ; its message is the what argument followed by the last lines of output.
func (s *Stderr) Failure(typ, what string) *covey.Error {
	if len(s.line) > 0 {
		s.flush()
		s.last = s.line
		s.line = nil
	}
	if s.typed = parseTyped(s.last); s.typed != nil && !s.Live {
		s.last = nil
		return s.typed.asError()
	}
	s.Flush()
	e := &covey.Error{Type: typ, Message: what, Unhandled: true, Stack: s.Tail()}
	if lines := lastLines(e.Stack, tailLines); lines != "" {
		e.Message += ": " + lines
	}
	return e
}

// exitDataError is EX_DATAERR of sysexits.h: the input was wrong.
const exitDataError = 65

// Exited is [Stderr.Failure] for a program that exited with a status other than 0. The error is final after
// exitDataError. The JSON object may also have "final" or "retryAfterSeconds".
func (s *Stderr) Exited(status int) error {
	e := s.Failure("ExitCode", fmt.Sprintf("exit status %d", status))
	e.ExitCode = status
	asked := cmp.Or(s.typed, new(typedError))
	delay := time.Duration(min(asked.RetryAfter, math.MaxInt32) * float64(time.Second))
	return Advise(e, asked.Final || status == exitDataError, delay)
}

// Advise marks err as final, or else with a delay if that is positive.
func Advise(err error, final bool, delay time.Duration) error {
	switch {
	case final:
		return covey.Final(err)
	case delay > 0:
		return covey.RetryAfter(err, delay)
	}
	return err
}

// Tail returns the most recent output, starting at a line boundary if possible.
func (s *Stderr) Tail() string {
	tail := s.tail
	if len(tail) > maxTail {
		tail = tail[len(tail)-maxTail:]
		if i := bytes.IndexByte(tail, '\n'); i >= 0 {
			tail = tail[i+1:]
		}
	}
	return strings.ToValidUTF8(strings.TrimSpace(string(tail)), "\uFFFD")
}

// lastLines returns the last n lines of s.
func lastLines(s string, n int) string {
	lines := strings.Split(s, "\n")
	return strings.Join(lines[max(len(lines)-n, 0):], "\n")
}

func parseTyped(line []byte) *typedError {
	line = bytes.TrimSpace(line)
	if len(line) == 0 || line[0] != '{' {
		return nil
	}
	var e typedError
	if err := json.Unmarshal(line, &e); err != nil || e.Type == "" {
		return nil
	}
	return &e
}

func (e *typedError) asError() *covey.Error {
	var lines []string
	var stack string
	if json.Unmarshal(e.Stack, &lines) == nil {
		stack = strings.Join(lines, "\n")
	} else {
		// Ignore a malformed stack rather than lose the error.
		_ = json.Unmarshal(e.Stack, &stack)
	}
	return &covey.Error{Type: e.Type, Message: e.Message, Stack: stack}
}

// write logs one line.
func (l *Log) write(line []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, _ = l.w.Write(append(line, '\n'))
}

// Entry logs a message, which may have several lines, with a level such as "info".
func (l *Log) Entry(requestID, level, message string) {
	l.write(entry(map[string]any{"@level": level}, message, requestID))
}

// structured converts line to go-plugin's log format and adds the request id.
func structured(line []byte, requestID string) []byte {
	line = bytes.TrimSuffix(line, []byte{'\r'})
	if line[0] == '{' {
		var fields map[string]json.RawMessage
		if json.Unmarshal(line, &fields) == nil && fields["@message"] != nil {
			if requestID == "" {
				return line
			}
			// Encoding a string or already decoded JSON cannot fail.
			fields["request_id"], _ = json.Marshal(requestID)
			out, _ := json.Marshal(fields)
			return out
		}
	}
	return entry(map[string]any{}, string(line), requestID)
}

func entry(fields map[string]any, message, requestID string) []byte {
	fields["@message"] = message
	fields["@timestamp"] = time.Now().Format(time.RFC3339Nano)
	if requestID != "" {
		fields["request_id"] = requestID
	}
	// Encoding strings cannot fail.
	out, _ := json.Marshal(fields)
	return out
}

// Encode formats err the way [Stderr.Failure] expects, so that a program can propagate
// a host call's error. It adds the "unhandled" and "platform" flags.
func Encode(err error) []byte {
	failure := new(covey.Error)
	if !errors.As(err, &failure) {
		failure = &covey.Error{Type: "HostCallFailed", Message: err.Error()}
	}
	// Encoding strings cannot fail.
	out, _ := json.Marshal(map[string]any{
		"errorType": failure.Type, "errorMessage": failure.Message, "stackTrace": failure.Stack, "unhandled": failure.Unhandled,
		"platform": failure.Platform,
	})
	return out
}
