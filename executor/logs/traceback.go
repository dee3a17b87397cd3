package logs

import (
	"regexp"
	"strings"
	"time"
)

const (
	// maxEntry is the length at which a traceback is split.
	maxEntry = 64 << 10
	// tracebackWait is how long an entry waits for the rest of its traceback. Python and Java write one line at a time.
	tracebackWait = 100 * time.Millisecond

	pythonTraceback = "Traceback (most recent call last):"
	// groupEnd ends the traceback of a Python ExceptionGroup, which has no message below it.
	groupEnd = "+------------------------------------"
)

var (
	// frame matches a line that only a stack trace has, in JavaScript, Java, .NET, Python or Ruby.
	frame = regexp.MustCompile(`^\s+(at .*(:\d+|\))|File ".*", line \d+|from .*:\d+)`)
	// exception matches a line that frames may follow, such as "TypeError: x" or "Exception in thread".
	exception = regexp.MustCompile(`^(Uncaught |Unhandled exception\. )?[\w.$]*(Error|Exception)\b`)
	// aside matches the lines of a traceback that are not indented: Java's causes, Python's chains, the end
	// of Node.js's properties, and Go's goroutines and functions.
	aside = regexp.MustCompile(`^(Caused by: |During handling of |The above exception |}$|\[signal |goroutine \d+ |created by |[\w./-]+\.\S+\(.*\)$|panic\(.*\)$)`)
)

// entry is a line of output, with the lines of its traceback.
type entry struct {
	Line
	more []byte
	last string // the latest line
	// traceback means that further lines are expected, and python that an exception's message ends them.
	traceback, python bool
}

func newEntry(first Line) *entry {
	e := &entry{Line: first, last: first.Message}
	e.python = strings.HasSuffix(first.Message, pythonTraceback)
	crash := strings.HasPrefix(first.Message, "panic: ") || strings.HasPrefix(first.Message, "fatal error: ")
	e.traceback = e.python || crash || strings.Contains(first.Message, "http: panic serving")
	return e
}

// extend adds the next line if it belongs to the entry, and reports whether it did.
func (e *entry) extend(next Line) bool {
	fits := len(e.Message)+len(e.more)+len(next.Message) < maxEntry
	textOfSameCall := next.RequestID == e.RequestID && next.Fields == nil
	if !fits || !textOfSameCall || !e.continuesWith(next) {
		return false
	}
	e.more = append(append(e.more, '\n'), next.Message...)
	e.last = next.Message
	e.traceback = true
	e.python = e.python || next.Message == pythonTraceback
	return true
}

func (e *entry) continuesWith(next Line) bool {
	text := next.Message
	switch {
	case text == pythonTraceback && e.traceback: // a chain has an empty line before each
		return e.last == ""
	case text == pythonTraceback: // behind a logger's message
		return severity(e.Level) > 0
	case !e.traceback:
		return indented(text) && frame.MatchString(text)
	case e.python && indented(e.last) && !strings.HasSuffix(e.last, groupEnd):
		return true
	}
	return text == "" || indented(text) || aside.MatchString(text)
}

// mayGrow reports whether the entry should wait for more output.
func (e *entry) mayGrow() bool {
	return e.traceback || e.Fields == nil && exception.MatchString(e.Message)
}

// finished returns the entry as one line. A traceback is an error, unless its logger has stated a level.
func (e *entry) finished() Line {
	line := e.Line
	line.Message += strings.TrimRight(string(e.more), "\n")
	if e.traceback && line.Level == "" {
		line.Level = "error"
	}
	return line
}

func indented(text string) bool { return strings.HasPrefix(text, " ") || strings.HasPrefix(text, "\t") }

// writeLocked logs lines, and joins those of a traceback. It holds back an entry that may still grow.
func (o *output) writeLocked(lines []Line) {
	if len(lines) == 0 {
		return
	}
	done := lines[:0:0]
	for _, line := range lines {
		if o.open != nil && o.open.extend(line) {
			continue
		}
		if o.open != nil {
			done = append(done, o.open.finished())
		}
		o.open = newEntry(line)
	}
	switch {
	case !o.open.mayGrow():
		done = append(done, o.open.finished())
		o.open = nil
	case o.waiting == nil:
		o.waiting = time.AfterFunc(tracebackWait, o.endEntry)
	default:
		o.waiting.Reset(tracebackWait)
	}
	if len(done) > 0 {
		o.l.append(done)
	}
}

// endEntry logs the entry that was held back, if any.
func (o *output) endEntry() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.open != nil {
		o.waiting.Stop()
		o.l.append([]Line{o.open.finished()})
		o.open = nil
	}
}

// holdsEntryOf reports whether an entry of a call is being held back.
func (o *output) holdsEntryOf(requestID string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.open != nil && o.open.RequestID == requestID
}
