//go:build !wasip1

package frame

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"sync"
	"time"
)

// creditSize is the payload size of a CREDIT frame.
const creditSize = 4

// MinWindow is the smallest window that [StreamWriter.Shrink] accepts.
const MinWindow = 32 << 10

// streamReader is the caller's end of a streamed reply. It buffers up to one window of
// chunks.
type streamReader struct {
	s  *Session
	id uint64
	// abandoning makes Close wait until a concurrent cancellation has set settled.
	abandoning sync.Once

	mu      sync.Mutex
	more    sync.Cond
	chunks  []*Buffer
	off     int // read offset in the first chunk
	queued  int // unread bytes
	owed    int // bytes read since the last CREDIT
	err     error
	stop    func() bool     // stops watching the caller's context
	settled <-chan struct{} // set if the stream was abandoned
}

var _ io.ReadCloser = (*streamReader)(nil)

func newStreamReader(s *Session, id uint64) *streamReader {
	r := &streamReader{s: s, id: id}
	r.more.L = &r.mu
	return r
}

// watch abandons the stream when ctx is done or the deadline passes.
func (r *streamReader) watch(ctx context.Context, deadline time.Time) {
	if !deadline.IsZero() {
		r.follow(context.WithDeadline(ctx, deadline))
	} else if ctx.Done() != nil {
		r.follow(ctx, func() {})
	}
}

// follow abandons the stream when ctx is done, and calls cancel on Close.
func (r *streamReader) follow(ctx context.Context, cancel context.CancelFunc) {
	stopped := context.AfterFunc(ctx, func() { r.abandon(context.Cause(ctx)) })
	stop := func() bool {
		defer cancel()
		return stopped()
	}
	r.mu.Lock()
	r.stop = stop
	r.mu.Unlock()
}

// push adds a chunk. It returns false if the chunk exceeds the credit.
func (r *streamReader) push(b *Buffer) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := len(b.Bytes())
	if r.err != nil || n == 0 {
		b.Release()
		return true
	}
	if r.queued+r.owed+n > r.s.cfg.Window {
		return false
	}
	// Merge small chunks, or each byte of the window could occupy a buffer of its own.
	if last := len(r.chunks) - 1; last >= 0 && n <= cap(r.chunks[last].b)-len(r.chunks[last].b) {
		r.chunks[last].b = append(r.chunks[last].b, b.b...)
		b.Release()
	} else {
		r.chunks = append(r.chunks, b)
	}
	r.queued += n
	r.more.Signal()
	return true
}

// end makes Read return err after the buffered chunks. The first error wins.
func (r *streamReader) end(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.err == nil {
		r.err = err
	}
	r.more.Broadcast()
}

// finish handles a reply frame in mid-stream, which must be an ERROR.
func (r *streamReader) finish(h Header, body []byte) error {
	if h.Type != ErrorReply {
		return fmt.Errorf("%w: %s inside a stream", ErrProtocol, h.Type)
	}
	f := new(Failure)
	if err := f.Parse(body); err != nil {
		return err
	}
	r.end(f)
	return nil
}

// Read blocks until data is available.
func (r *streamReader) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	r.mu.Lock()
	for len(r.chunks) == 0 && r.err == nil {
		r.more.Wait()
	}
	if len(r.chunks) == 0 {
		defer r.mu.Unlock()
		return 0, r.err
	}
	first := r.chunks[0]
	n := copy(p, first.Bytes()[r.off:])
	r.off += n
	if r.off == len(first.Bytes()) {
		r.chunks = r.chunks[1:]
		r.off = 0
		first.Release()
	}
	r.queued -= n
	r.owed += n
	credit := 0
	// Granting half a window at a time keeps the writer busy with few CREDIT frames.
	// If nothing is queued, the writer may be waiting at the end of a smaller window.
	mayBeWaiting := r.queued == 0 && r.owed >= MinWindow
	if r.err == nil && (mayBeWaiting || r.owed >= r.s.cfg.Window/2) {
		credit = r.owed
		r.owed = 0
	}
	r.mu.Unlock()
	if credit > 0 {
		var b [creditSize]byte
		binary.LittleEndian.PutUint32(b[:], uint32(credit))
		// A write error closes the session, which fails the stream.
		_, _ = r.s.w.Message(Header{Type: Credit, ID: r.id}, nil, b[:])
	}
	return n, nil
}

// Close discards unread data and cancels the call if it is still running.
func (r *streamReader) Close() error {
	r.abandon(ErrClosed)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stop != nil {
		r.stop()
	}
	for _, b := range r.chunks {
		b.Release()
	}
	r.chunks = nil
	r.off = 0
	return nil
}

// abandon cancels the call unless the stream has finished.
func (r *streamReader) abandon(err error) {
	r.end(err)
	r.abandoning.Do(r.cancel)
}

func (r *streamReader) cancel() {
	settled := r.s.abandon(r.id)
	if settled == nil {
		return
	}
	r.mu.Lock()
	r.settled = settled
	r.mu.Unlock()
	_, _ = r.s.w.Message(Header{Type: Cancel, ID: r.id}, nil, nil)
}

// Settled returns a channel that is closed when the peer finishes an abandoned stream.
// It returns nil if the stream was not abandoned.
func (r *streamReader) Settled() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.settled
}

// StreamWriter sends a streamed reply. It is not safe for concurrent use.
type StreamWriter struct {
	in *Incoming

	mu     sync.Mutex
	credit int64
	more   chan struct{} // buffered, so that the session's reader never blocks
	closed bool
}

// Shrink limits what the reader has to buffer to window bytes. Call it before Write.
func (w *StreamWriter) Shrink(window int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.credit = min(w.credit, int64(max(window, MinWindow)))
}

// grant adds credit. It returns false if the total exceeds any valid window.
func (w *StreamWriter) grant(n uint32) bool {
	w.mu.Lock()
	w.credit += int64(n)
	ok := w.credit <= 1<<32
	w.mu.Unlock()
	select {
	case w.more <- struct{}{}:
	default:
	}
	return ok
}

// take waits for credit and consumes up to want bytes of it.
func (w *StreamWriter) take(want int) (int, error) {
	for {
		w.mu.Lock()
		n := int(min(w.credit, int64(want), MaxPayload))
		w.credit -= int64(n)
		w.mu.Unlock()
		if n > 0 {
			return n, nil
		}
		ctx := w.in.Context()
		select {
		case <-w.more:
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		}
	}
}

// Write sends p without buffering, waiting for credit as needed. If the call is
// cancelled, it returns the context's cause.
func (w *StreamWriter) Write(p []byte) (int, error) {
	if w.closed {
		return 0, fmt.Errorf("write stream: %w", io.ErrClosedPipe)
	}
	sent := 0
	for sent < len(p) {
		if err := w.in.ctx.Err(); err != nil {
			return sent, fmt.Errorf("write stream: %w", context.Cause(w.in.Context()))
		}
		n, err := w.take(len(p) - sent)
		if err != nil {
			return sent, fmt.Errorf("write stream: %w", err)
		}
		if err := w.chunk(p[sent:sent+n], 0); err != nil {
			return sent, err
		}
		sent += n
	}
	return sent, nil
}

// Close completes the stream successfully. It is idempotent.
func (w *StreamWriter) Close() error {
	if w.closed {
		return nil
	}
	w.closed = true
	w.in.release() // first, as in Incoming.Reply
	return w.chunk(nil, FlagEnd)
}

// Fail aborts the stream. The reader's Read returns f.
func (w *StreamWriter) Fail(f *Failure) error {
	if w.closed {
		return nil
	}
	w.closed = true
	w.in.release() // first, as in Incoming.Reply
	return w.in.send(Header{Type: ErrorReply, ID: w.in.id}, nil, f.AppendTo(nil))
}

func (w *StreamWriter) chunk(p []byte, flags Flags) error {
	return w.in.send(Header{Type: Chunk, Flags: flags | FlagReply, ID: w.in.id}, nil, p)
}
