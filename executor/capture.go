package executor

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/covey-dev/covey/plugins"
)

const (
	// maxLine is the length at which a line of output is split.
	maxLine = 16 << 10
	// readSize times maxReads is twice the capacity of a pipe. A reader stops there, so
	// that a function that prints continuously cannot block calls and log queries.
	readSize, maxReads = 8 << 10, 16
	// tailBytes is how much of a failed start's output goes into its error.
	tailBytes = 4 << 10
)

// instanceLog copies an instance's output to its function's log and attributes each
// line to a request. Structured lines carry a request id. If the instance runs one call
// at a time, plain lines belong to the current call, so pending output is read before
// the next call starts.
type instanceLog struct {
	into      *functionLog
	version   uint64
	instance  string
	exclusive bool // one call at a time

	request atomic.Pointer[string] // id of the latest call
	plain   atomic.Bool            // has printed plain lines

	outputs []*output // set before the process runs

	mu    sync.Mutex
	early []byte // guarded by mu; tail of the output before the first call
}

// instance returns the log of a new instance.
func (s *logStore) instance(key Key, id string, exclusive bool) *instanceLog {
	return &instanceLog{into: s.function(key.App, key.Function), version: key.Version, instance: id, exclusive: exclusive}
}

// begin marks the start of a call.
func (l *instanceLog) begin(requestID *string) {
	if l.exclusive && l.plain.Load() {
		l.flush() // pending output belongs to the previous call
	}
	l.request.Store(requestID)
}

// flush reads all pending output.
func (l *instanceLog) flush() {
	for _, o := range l.outputs {
		o.flush()
	}
}

// platform logs a message from the executor.
func (l *instanceLog) platform(message string) {
	l.into.append([]LogLine{l.line(StreamPlatform, message)})
}

// failure logs a call's error after its output. An asynchronous call has no caller to
// see the error otherwise.
func (l *instanceLog) failure(requestID string, e *plugins.FunctionError) {
	l.flush()
	line := l.line(StreamPlatform, strings.TrimSpace("call failed: "+e.Type+": "+e.Message+"\n"+e.Stack))
	line.RequestID, line.Level = requestID, "error"
	l.into.append([]LogLine{line})
}

// line creates a timestamped line. In exclusive mode it is attributed to the current
// call.
func (l *instanceLog) line(stream, message string) LogLine {
	line := LogLine{
		Time: l.into.s.clock.Now().UTC(), Version: l.version, Instance: l.instance, Stream: stream, Message: message,
	}
	if id := l.request.Load(); id != nil && l.exclusive {
		line.RequestID = *id
	}
	return line
}

// write logs complete lines of output.
func (l *instanceLog) write(stream string, raw [][]byte) {
	lines := make([]LogLine, 0, len(raw))
	for _, b := range raw {
		line := l.line(stream, "")
		parsed := plugins.ParseLogLine(b, line.Time)
		if l.request.Load() == nil {
			l.keepTail(parsed.Message)
		}
		line.Level, line.Message, line.Fields = parsed.Level, strings.ToValidUTF8(parsed.Message, "\uFFFD"), parsed.Fields
		switch {
		case parsed.Level == "":
			l.plain.Store(true)
		case parsed.RequestID != "":
			line.RequestID = parsed.RequestID
		case line.RequestID != "": // no request id, so treat it as a plain line
			l.plain.Store(true)
		}
		lines = append(lines, line)
	}
	if len(lines) > 0 {
		l.into.append(lines)
	}
}

// keepTail saves recent startup output for use in a StartError.
func (l *instanceLog) keepTail(message string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.early = append(append(l.early, message...), '\n')
	if over := len(l.early) - tailBytes; over > 0 {
		l.early = append(l.early[:0], l.early[over:]...)
	}
}

// tail returns the last output printed before the first call.
func (l *instanceLog) tail() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.ToValidUTF8(string(l.early), "\uFFFD")
}

// output is the read end of an instance's stdout or stderr. A goroutine drains it, and
// other goroutines can flush it on demand. mu makes reading and logging atomic, so when
// flush returns, everything that was in the pipe is in the log.
type output struct {
	l      *instanceLog
	stream string
	r      *os.File
	conn   syscall.RawConn
	// handshake, if set, gets every line until it has found go-plugin's handshake.
	handshake plugins.HandshakeFilter

	mu   sync.Mutex
	buf  []byte // guarded by mu; read buffer
	rest []byte // guarded by mu; an unterminated line
	done bool   // guarded by mu
}

// open creates a pipe for one stream and returns the write end. The caller closes it
// after starting the instance.
func (l *instanceLog) open(stream string, handshake plugins.HandshakeFilter) (*os.File, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("open pipe for %s: %w", stream, err)
	}
	if err := l.adopt(stream, r, handshake); err != nil {
		return nil, errors.Join(err, w.Close())
	}
	return w, nil
}

// adopt takes ownership of the read end of an existing pipe.
func (l *instanceLog) adopt(stream string, r *os.File, handshake plugins.HandshakeFilter) error {
	conn, err := r.SyscallConn()
	if err != nil {
		return fmt.Errorf("read pipe of %s: %w", stream, errors.Join(err, r.Close()))
	}
	l.outputs = append(l.outputs, &output{l: l, stream: stream, r: r, conn: conn, handshake: handshake})
	return nil
}

// writer returns an output that has no pipe and is filled through Write.
func (l *instanceLog) writer(stream string) *output { return &output{l: l, stream: stream} }

// Write logs output that a plugin sent over gRPC. After finish it discards b.
func (o *output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.done {
		o.splitLinesLocked(b)
	}
	return len(b), nil
}

// run reads until EOF or until the pipe is closed.
func (o *output) run() {
	var empty, ended bool
	read := func(fd uintptr) bool {
		empty, ended = o.drain(int(fd))
		return !empty
	}
	for !ended {
		if o.conn.Read(read) != nil {
			break
		}
	}
	// On a busy machine, close may time out before this goroutine first runs.
	o.flush()
	o.finish()
}

// finish logs an incomplete last line and accepts no more output.
func (o *output) finish() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.rest) > 0 {
		o.splitLinesLocked([]byte("\n"))
	}
	o.done = true
}

// flush reads the pipe without blocking.
func (o *output) flush() {
	_ = o.conn.Control(func(fd uintptr) { o.drain(int(fd)) })
}

// drain reads until the pipe is empty or at EOF, at most maxReads times.
func (o *output) drain(fd int) (empty, ended bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.buf == nil {
		o.buf = make([]byte, readSize)
	}
	// Check done, because a closed pipe's descriptor may have been reused.
	for reads := 0; reads < maxReads && !o.done; reads++ {
		n, err := syscall.Read(fd, o.buf)
		switch {
		case errors.Is(err, syscall.EINTR):
		case errors.Is(err, syscall.EAGAIN):
			o.buf = nil // thousands of quiet instances must not each hold a buffer
			return true, false
		case err != nil || n <= 0:
			return false, true
		default:
			o.splitLinesLocked(o.buf[:n])
		}
	}
	return false, o.done
}

// splitLinesLocked buffers b and logs any complete lines.
func (o *output) splitLinesLocked(b []byte) {
	o.rest = append(o.rest, b...)
	var lines [][]byte
	text := o.rest
	for len(text) > 0 {
		n := bytes.IndexByte(text, '\n')
		next := n + 1
		if n < 0 || n > maxLine {
			if len(text) < maxLine {
				break
			}
			n, next = maxLine, maxLine
		}
		line := bytes.TrimSuffix(text[:n], []byte("\r"))
		text = text[next:]
		if o.handshake != nil {
			var found bool
			if line, found = o.handshake(line); found {
				o.handshake = nil
				if len(line) == 0 {
					continue
				}
			}
		}
		lines = append(lines, line)
	}
	o.l.write(o.stream, lines)
	if len(text) == 0 {
		o.rest = nil
		return
	}
	o.rest = append(o.rest[:0], text...)
}

// close waits until all output is logged. The writers should have exited; if one has
// not, close stops waiting after exitGrace.
func (l *instanceLog) close(readers *sync.WaitGroup) {
	stop := time.AfterFunc(exitGrace, func() {
		for _, o := range l.outputs {
			_ = o.r.SetReadDeadline(time.Now())
		}
	})
	readers.Wait()
	stop.Stop()
	for _, o := range l.outputs {
		_ = o.r.Close()
	}
}

// abort closes the pipes of an instance that was not started.
func (l *instanceLog) abort() error {
	var errs []error
	for _, o := range l.outputs {
		errs = append(errs, o.r.Close())
	}
	return errors.Join(errs...)
}
