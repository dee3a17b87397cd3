package logs

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/covey-dev/covey/internal/redact"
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
	// A reader pauses for dropPause after dropping dropBurst bytes. Otherwise a function
	// could keep it busy just discarding output.
	dropBurst, dropPause = 64 << 10, 5 * time.Millisecond
	// maxHeld is how many lines an instance holds back until its function exists.
	maxHeld = 500
	// closeGrace is how long Close waits for EOF.
	closeGrace = 250 * time.Millisecond
)

// Instance copies an instance's output to its function's log and attributes each
// line to a request. Structured lines carry a request id. Plain lines belong to a call
// only while it has the instance to itself.
type Instance struct {
	into     atomic.Pointer[functionLog]
	source   Source
	instance string
	filter   Filter // may be nil
	masker   atomic.Pointer[redact.Masker]

	calls roster
	// turn keeps a call from beginning while the output of earlier ones is read.
	turn sync.Mutex

	outputs, writers []*output // with and without a pipe; set before the process runs
	readers          sync.WaitGroup

	mu    sync.Mutex
	early []byte // guarded by mu; tail of the output before the first call

	heldMu sync.Mutex
	held   []Line // guarded by heldMu; see Commit
}

// Instance returns the log of a new instance.
func (s *Store) Instance(source Source, id string) *Instance {
	l := &Instance{source: source, instance: id}
	if s.newFilter != nil {
		l.filter = s.newFilter()
	}
	l.into.Store(s.logOf(source))
	return l
}

// Mask hides secrets in all lines from now on. m may be nil.
func (l *Instance) Mask(m *redact.Masker) { l.masker.Store(m) }

// logOf returns the log that a version writes to.
func (s *Store) logOf(source Source) *functionLog {
	into := s.function(source.App, source.Function)
	if s.created(source) != into.created { // a late start of a deleted function
		return s.newLog(source.App, source.Function, 0)
	}
	return into
}

// Commit tells the log that the instance's version has been deployed. If the function did not
// exist before, its log now gets the lines that the instance has written so far.
func (l *Instance) Commit() {
	l.heldMu.Lock()
	defer l.heldMu.Unlock()
	into := l.into.Load().s.logOf(l.source)
	if len(l.held) > 0 {
		into.append(l.held)
	}
	l.held = nil
	l.into.Store(into)
}

// store writes lines to the function's log, or holds them back while there is no such function.
func (l *Instance) store(lines []Line) {
	for i := range lines {
		call, _ := l.calls.find(lines[i].RequestID)
		lines[i].Task = call.Task
	}
	l.heldMu.Lock()
	into := l.into.Load()
	if into.created == 0 {
		l.held = append(l.held, lines[:min(len(lines), maxHeld-len(l.held))]...)
	}
	l.heldMu.Unlock()
	into.append(lines)
}

// Begin marks the start of a call. Pending output belongs to earlier calls.
func (l *Instance) Begin(requestID string, of Lineage) {
	l.turn.Lock()
	defer l.turn.Unlock()
	idle, ended, read := l.calls.pending()
	if read {
		l.collect(idle)
	} else {
		ended = 0
	}
	l.calls.begin(requestID, of, idle, ended)
}

// End marks the end of a call.
func (l *Instance) End(requestID string) { l.calls.end(requestID) }

// Running returns the number of calls that have begun and not ended.
func (l *Instance) Running() int { return l.calls.count() }

// Lineage returns that of a running call. For any other id, it has the greatest depth that could apply,
// and is a backlog's only if all running calls are.
func (l *Instance) Lineage(requestID string) Lineage { return l.calls.lineage(requestID) }

// Anonymous returns the lineage of a request of the instance that names no call.
func (l *Instance) Anonymous() Lineage { return l.calls.lineage("") }

// Sync logs everything that finished calls have printed.
func (l *Instance) Sync() {
	l.turn.Lock()
	defer l.turn.Unlock()
	idle, _, _ := l.calls.pending()
	l.collect(idle)
}

// collect reads all pending output. In an idle instance it also ends incomplete lines,
// which the next call would otherwise continue.
func (l *Instance) collect(idle bool) {
	l.Flush()
	if !idle {
		return
	}
	for _, o := range l.outputs {
		o.endLine()
	}
	for _, o := range l.writers {
		o.endLine()
	}
}

// Flush reads all pending output.
func (l *Instance) Flush() {
	for _, o := range l.outputs {
		o.flush()
	}
}

// append stores lines, and passes them to Config.OnLine.
func (l *Instance) append(lines []Line) {
	l.store(lines)
	l.export(lines)
}

func (l *Instance) export(lines []Line) {
	if onLine := l.into.Load().s.onLine; onLine != nil {
		for _, line := range lines {
			call, _ := l.calls.find(line.RequestID)
			onLine(l.source, line, call.Trace)
		}
	}
}

// Platform logs a message from the executor.
func (l *Instance) Platform(message string) {
	l.append([]Line{l.line(Platform, message)})
}

// Notice is Platform for a message that the function can provoke, so the rate limit applies.
func (l *Instance) Notice(message string) {
	if l.into.Load().admit(len(message), 1) {
		l.keepTail(l.masker.Load().Text(message)) // it may be why the start fails
		l.Platform(message)
	}
}

// Exited logs a crash, under each call that it interrupted.
func (l *Instance) Exited(message string) {
	ids := l.calls.ids()
	if len(ids) == 0 {
		l.Platform(message)
	}
	for _, id := range ids {
		l.CallError(id, message)
	}
}

// Failure logs a function's error, which counts as its output. An asynchronous call has
// no caller to see the error otherwise.
func (l *Instance) Failure(requestID string, e *plugins.FunctionError) {
	if l.into.Load().admit(len(e.Type)+len(e.Message)+len(e.Stack), 1) {
		l.CallError(requestID, strings.TrimSpace("call failed: "+e.Type+": "+e.Message+"\n"+e.Stack))
	}
}

// CallError logs why a call failed, after its output.
func (l *Instance) CallError(requestID, message string) {
	l.Flush()
	for _, o := range l.outputs {
		o.endEntry()
	}
	line := l.line(Platform, message)
	line.RequestID = requestID
	line.Level = "error"
	l.append([]Line{line})
}

// line creates a line with the node's time, for the call that owns the output.
func (l *Instance) line(stream, message string) Line {
	owner, _ := l.calls.current()
	return Line{
		Time: l.into.Load().s.clock.Now().UTC(), Version: l.source.Version, Instance: l.instance, RequestID: owner, Stream: stream,
		Message: l.masker.Load().Text(message),
	}
}

// parse reads complete lines of output, and attributes them.
func (l *Instance) parse(stream string, raw [][]byte) []Line {
	lines := make([]Line, 0, len(raw))
	_, used := l.calls.current()
	masker := l.masker.Load()
	for _, b := range raw {
		line := l.line(stream, "")
		parsed := plugins.ParseLogLine(b, line.Time)
		line.Level = parsed.Level
		line.Message = parsed.Message
		line.Fields = parsed.Fields
		if l.filter != nil && !l.filter(&line) {
			continue
		}
		line.Message = strings.ToValidUTF8(masker.Text(line.Message), "\uFFFD")
		line.Fields = masker.JSON(line.Fields)
		if !used {
			l.keepTail(line.Message)
		}
		switch {
		case parsed.RequestID == "":
		case l.calls.has(parsed.RequestID):
			line.RequestID = parsed.RequestID
		default:
			line.Fields = withField(line.Fields, "claimed_request_id", parsed.RequestID)
			line.RequestID = ""
		}
		lines = append(lines, line)
	}
	return lines
}

// withField adds a field to a JSON object, which may be nil.
func withField(object json.RawMessage, name, value string) json.RawMessage {
	fields := map[string]json.RawMessage{}
	_ = json.Unmarshal(object, &fields) // fails only for nil
	fields[name], _ = json.Marshal(value)
	object, _ = json.Marshal(fields)
	return object
}

// keepTail saves recent startup output for Tail.
func (l *Instance) keepTail(message string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.early = append(append(l.early, message...), '\n')
	if over := len(l.early) - tailBytes; over > 0 {
		l.early = append(l.early[:0], l.early[over:]...)
	}
}

// Tail returns the last output printed before the first call.
func (l *Instance) Tail() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.ToValidUTF8(string(l.early), "\uFFFD")
}

// output is the read end of an instance's stdout or stderr. A goroutine drains it, and
// other goroutines can flush it on demand. mu makes reading and logging atomic, so when
// flush returns, everything that was in the pipe is in the log.
type output struct {
	l      *Instance
	stream string
	r      *os.File
	conn   syscall.RawConn
	// handshake, if set, gets every line until it has found go-plugin's handshake.
	handshake plugins.HandshakeFilter

	// drainFD is drain for conn.Control. It is kept so that a flush does not allocate.
	drainFD func(uintptr)
	dropped atomic.Int64 // bytes since the last pause

	mu      sync.Mutex
	rest    []byte      // guarded by mu; an unterminated line
	done    bool        // guarded by mu
	open    *entry      // guarded by mu; see writeLocked
	waiting *time.Timer // guarded by mu; ends the open entry
}

// Pipe creates a pipe for one stream and returns the write end. The caller closes it
// after starting the instance.
func (l *Instance) Pipe(stream string, handshake plugins.HandshakeFilter) (*os.File, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("open pipe for %s: %w", stream, err)
	}
	if err := l.Adopt(stream, r, handshake); err != nil {
		return nil, errors.Join(err, w.Close())
	}
	return w, nil
}

// Adopt takes ownership of the read end of an existing pipe.
func (l *Instance) Adopt(stream string, r *os.File, handshake plugins.HandshakeFilter) error {
	conn, err := r.SyscallConn()
	if err != nil {
		return fmt.Errorf("read pipe of %s: %w", stream, errors.Join(err, r.Close()))
	}
	o := &output{l: l, stream: stream, r: r, conn: conn, handshake: handshake}
	o.drainFD = func(fd uintptr) { o.drain(int(fd)) }
	l.outputs = append(l.outputs, o)
	return nil
}

// Start reads the pipes in the background until Close. No pipe may be added afterwards.
func (l *Instance) Start() {
	for _, o := range l.outputs {
		l.readers.Go(o.run)
	}
}

// Writer returns a stream for output that does not arrive through a pipe.
func (l *Instance) Writer(stream string) io.Writer {
	o := &output{l: l, stream: stream}
	l.writers = append(l.writers, o)
	return o
}

// Write logs output that a plugin sent over gRPC. After finish it discards b.
func (o *output) Write(b []byte) (int, error) {
	o.throttle()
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
		o.throttle()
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

// throttle slows down a function that prints far beyond its rate limit.
func (o *output) throttle() {
	if o.dropped.Load() >= dropBurst {
		o.dropped.Store(0)
		<-time.After(dropPause) // sleeps to slow the writer, and waits for nothing
	}
}

// endLine logs an incomplete line or traceback.
func (o *output) endLine() {
	defer o.endEntry()
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.rest) > 0 {
		o.splitLinesLocked([]byte("\n"))
	}
}

// finish logs an incomplete last line and accepts no more output.
func (o *output) finish() {
	o.endLine()
	o.mu.Lock()
	defer o.mu.Unlock()
	o.done = true
}

// flush reads the pipe without blocking.
func (o *output) flush() {
	_ = o.conn.Control(o.drainFD)
}

// drain reads until the pipe is empty or at EOF, at most maxReads times.
func (o *output) drain(fd int) (empty, ended bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	// Thousands of quiet instances must not each hold a buffer.
	buf := o.l.into.Load().s.buffers.Get().(*[readSize]byte)
	defer o.l.into.Load().s.buffers.Put(buf)
	// Check done, because a closed pipe's descriptor may have been reused.
	for reads := 0; reads < maxReads && !o.done; reads++ {
		n, err := syscall.Read(fd, buf[:])
		switch {
		case errors.Is(err, syscall.EINTR):
		case errors.Is(err, syscall.EAGAIN):
			return true, false
		case err != nil || n <= 0:
			return false, true
		default:
			o.splitLinesLocked(buf[:n])
		}
	}
	return false, o.done
}

// splitLinesLocked buffers b and logs any complete lines that the rate limit allows.
func (o *output) splitLinesLocked(b []byte) {
	admitted := o.l.into.Load().admit(len(b), bytes.Count(b, []byte("\n")))
	if !admitted {
		o.dropped.Add(int64(len(b)))
		if o.handshake == nil { // otherwise the lines must still be searched
			o.rest = o.rest[:0]
			b = b[bytes.LastIndexByte(b, '\n')+1:]
		}
	}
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
			n = o.l.masker.Load().Boundary(text, maxLine)
			next = n
		}
		line := bytes.TrimSuffix(text[:n], []byte("\r"))
		text = text[next:]
		if o.handshake != nil {
			var found bool
			line, found = o.handshake(line)
			if found {
				o.handshake = nil
				if len(line) == 0 {
					continue
				}
			}
		}
		if admitted {
			lines = append(lines, line)
		}
	}
	o.writeLocked(o.l.parse(o.stream, lines))
	if len(text) == 0 {
		o.rest = nil
		return
	}
	o.rest = append(o.rest[:0], text...)
}

// Close waits until all output is logged. The writers should have exited; if one has
// not, Close stops waiting after closeGrace.
func (l *Instance) Close() {
	for _, o := range l.writers {
		o.finish()
	}
	stop := time.AfterFunc(closeGrace, func() {
		for _, o := range l.outputs {
			_ = o.r.SetReadDeadline(time.Now())
		}
	})
	l.readers.Wait()
	stop.Stop()
	for _, o := range l.outputs {
		_ = o.r.Close()
	}
}
