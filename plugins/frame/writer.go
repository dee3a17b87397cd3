//go:build !wasip1

package frame

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"slices"
	"sync"
	"time"
)

const (
	// keepBuffer is the maximum size of each of the two buffers that an idle Writer
	// retains.
	keepBuffer = 16 << 10
	// With fewer than yieldBelow bytes buffered, the flusher may yield to batch more
	// frames.
	yieldBelow = 32 << 10
	// yieldWithin is how closely frames must follow each other for that. Otherwise the other
	// goroutines may be computing, and Go would let each run for 10 ms before the flusher.
	yieldWithin = 250 * time.Microsecond
	// directBody is the smallest body that a direct writer sends without copying. For
	// smaller ones, a copy is cheaper than a vectored write.
	directBody = 16 << 10
	// stallTimeout fails a connection whose peer has stopped reading. It protects
	// callers on connections that lack non-blocking writes, such as TLS. On a full link, TCP may pause for many seconds.
	stallTimeout = time.Minute
	// progressBytes is how much must leave within at least half of that time.
	progressBytes = 64 << 10
)

// errEOF is an alias for io.EOF.
var errEOF = io.EOF

// Writer sends frames from many goroutines on one connection. The first caller becomes
// the flusher and also writes any frames that arrive meanwhile, so under load one
// system call carries many frames.
//
// On a [Socket], callers do not block on a slow peer: a background goroutine writes the
// data that does not fit. On other connections the flusher blocks for as long as its bytes move.
type Writer struct {
	conn   net.Conn
	socket *Socket // conn, if it supports non-blocking writes
	pool   *Pool
	direct bool // see SessionConfig.Direct
	wg     sync.WaitGroup
	// busy reports whether other goroutines are likely to send soon. If so, the flusher
	// yields before writing.
	busy func() bool
	// failed is called, with no lock held, when the Writer fails. It must be
	// idempotent.
	failed func(error)

	mu        sync.Mutex
	idle      sync.Cond // signalled after each write, and when flushing becomes false
	buf       *Buffer   // frames waiting to be flushed
	spare     *Buffer   // the buffer of the last flush, or nil
	files     []sentFile
	flushing  bool
	err       error
	accepted  uint64 // bytes of all frames accepted so far
	flushed   uint64 // bytes written to the connection
	deadline  time.Time
	flushedAt time.Time // when the latest flush began while others were busy
}

// sentFile is a descriptor attached to the n bytes at offset off in the buffer.
type sentFile struct {
	off, n int
	file   *os.File
}

// NewWriter returns a Writer on conn with buffers from pool. direct is SessionConfig.Direct.
func NewWriter(conn net.Conn, pool *Pool, direct bool) *Writer {
	w := &Writer{conn: conn, pool: pool, direct: direct, buf: pool.empty(0)}
	w.socket, _ = conn.(*Socket)
	w.idle.L = &w.mu
	return w
}

// Message sends a head and body, using several frames if the body is large. Only Type,
// Flags and ID need to be set in h. It returns the message's end offset in the stream,
// for [Writer.Sent]. An error means that the connection has failed, unless it wraps
// [ErrTooLarge], in which case nothing was sent.
func (w *Writer) Message(h Header, head Appender, body []byte) (end uint64, err error) {
	w.mu.Lock()
	if w.err != nil {
		err := w.err
		w.mu.Unlock()
		return w.never(), err
	}
	if w.direct && len(body) >= directBody {
		return w.messageDirect(h, head, body)
	}
	before := len(w.buf.b)
	w.buf = w.pool.grow(w.buf, messageSize(len(body)))
	if w.buf.b, err = appendMessage(w.buf.b, h, head, body); err != nil {
		w.mu.Unlock()
		return w.never(), err
	}
	w.accepted += uint64(len(w.buf.b) - before)
	end = w.accepted
	return end, w.flushLocked()
}

// File sends an empty frame that carries f, and closes f whether or not that succeeds.
// It requires a [Socket].
func (w *Writer) File(h Header, f *os.File) error {
	w.mu.Lock()
	if w.err != nil || w.socket == nil {
		err := w.err
		w.mu.Unlock()
		_ = f.Close()
		if err == nil {
			err = fmt.Errorf("send descriptor: %T cannot carry one", w.conn)
		}
		return err
	}
	w.files = append(w.files, sentFile{off: len(w.buf.b), n: HeaderSize, file: f})
	w.buf = w.pool.grow(w.buf, HeaderSize)
	w.buf.b = h.AppendTo(w.buf.b)
	w.accepted += HeaderSize
	return w.flushLocked()
}

// never returns an end offset that is never reached.
func (w *Writer) never() uint64 { return 1<<64 - 1 }

// Sent reports whether everything up to end was written. It waits for any write in
// progress, so it can block unless the connection has failed or closed.
func (w *Writer) Sent(end uint64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.flushing {
		w.idle.Wait()
	}
	return w.flushed >= end
}

// isLast reports whether no frame follows the offset end.
func (w *Writer) isLast(end uint64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.accepted == end
}

// Fail makes all later writes fail with err.
func (w *Writer) Fail(err error) {
	w.mu.Lock()
	if w.err == nil {
		w.err = err
	}
	w.mu.Unlock()
}

// Wait waits for the Writer's goroutines. Call Fail and close the connection first.
func (w *Writer) Wait() {
	// A flush in progress may still start a goroutine. None can start after it, because
	// the Writer has failed.
	w.Sent(0)
	w.wg.Wait()
}

// flushLocked writes the buffered frames unless a flush is in progress. It releases the
// lock.
func (w *Writer) flushLocked() error {
	if w.flushing {
		w.mu.Unlock()
		return nil
	}
	w.flushing = true
	if w.shouldYieldLocked() {
		// Let other senders add their frames to this system call.
		w.mu.Unlock()
		runtime.Gosched()
		w.mu.Lock()
	}
	for len(w.buf.b) > 0 && w.err == nil {
		buf, files := w.takeLocked()
		w.mu.Unlock()
		if len(files) > 0 {
			w.wg.Go(func() { w.finish(buf, 0, files) })
			return nil
		}
		n, err := w.write(buf.b)
		if err == nil && n < len(buf.b) {
			w.add(n)
			w.wg.Go(func() { w.finish(buf, n, nil) })
			return nil
		}
		w.mu.Lock()
		w.settleLocked(buf, n, err)
	}
	return w.stopLocked()
}

// shouldYieldLocked reports whether other goroutines are likely to add frames at once.
func (w *Writer) shouldYieldLocked() bool {
	if len(w.buf.b) >= yieldBelow || w.busy == nil || !w.busy() {
		return false
	}
	previous := w.flushedAt
	w.flushedAt = time.Now()
	return w.flushedAt.Sub(previous) < yieldWithin
}

// finish writes the rest of buf, from off, and any later frames with blocking writes.
// It returns when the buffer is empty or the connection fails.
func (w *Writer) finish(buf *Buffer, off int, files []sentFile) {
	for {
		n, err := w.writeAll(buf.b[off:], files)
		w.mu.Lock()
		w.settleLocked(buf, n, err)
		if len(w.buf.b) == 0 || w.err != nil {
			_ = w.stopLocked()
			return
		}
		buf, files = w.takeLocked()
		off = 0
		w.mu.Unlock()
	}
}

// takeLocked hands the buffered frames to the flusher.
func (w *Writer) takeLocked() (*Buffer, []sentFile) {
	buf := w.buf
	files := w.files
	w.buf, w.spare = w.spare, nil
	if w.buf == nil {
		w.buf = w.pool.empty(0)
	}
	w.files = nil
	return buf, files
}

// settleLocked records a write of n bytes and keeps buf as the spare unless it is
// large.
func (w *Writer) settleLocked(buf *Buffer, n int, err error) {
	w.flushed += uint64(n)
	w.idle.Broadcast()
	if cap(buf.b) <= keepBuffer && w.spare == nil {
		buf.b = buf.b[:0]
		w.spare = buf
	} else {
		buf.Release()
	}
	if err != nil && w.err == nil {
		w.err = err
	}
}

func (w *Writer) add(n int) {
	w.mu.Lock()
	w.flushed += uint64(n)
	w.mu.Unlock()
}

// stopLocked finishes a flush and releases the lock.
func (w *Writer) stopLocked() error {
	w.flushing = false
	err := w.err
	if err != nil {
		for _, f := range w.files {
			_ = f.file.Close()
		}
		w.files = nil
	}
	w.idle.Broadcast()
	w.mu.Unlock()
	if err != nil && w.failed != nil {
		w.failed(err)
	}
	return err
}

// write writes b. On a Socket it returns a short count instead of blocking.
func (w *Writer) write(b []byte) (int, error) {
	if w.socket != nil {
		return w.socket.TryWrite(b)
	}
	return steadyWriter{w}.Write(b)
}

// steadyWriter fails a write only if it stops moving. Only the flusher uses it, so the deadline needs no lock.
type steadyWriter struct{ *Writer }

// Write renews the deadline when it is about to expire; renewing it each time would be too expensive.
func (w steadyWriter) Write(b []byte) (written int, _ error) {
	for part := range slices.Chunk(b, progressBytes) {
		if now := time.Now(); w.deadline.Sub(now) < stallTimeout/2 {
			w.deadline = now.Add(stallTimeout)
			if err := w.conn.SetWriteDeadline(w.deadline); err != nil {
				return written, fmt.Errorf("set write deadline: %w", err)
			}
		}
		n, err := w.conn.Write(part)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

func (w *Writer) writeAll(b []byte, files []sentFile) (n int, err error) {
	for i, f := range files {
		if err == nil {
			n, err = w.writeWithFile(b, n, f)
		}
		_ = files[i].file.Close()
	}
	if err != nil || n == len(b) {
		return n, err
	}
	m, err := w.conn.Write(b[n:])
	return n + m, err
}

// writeWithFile writes b from n up to the end of f's frame.
func (w *Writer) writeWithFile(b []byte, n int, f sentFile) (int, error) {
	if n < f.off {
		m, err := w.conn.Write(b[n:f.off])
		n += m
		if err != nil {
			return n, err
		}
	}
	m, err := w.socket.writeFile(b[f.off:f.off+f.n], f.file)
	n += m
	if err == nil && m < f.n {
		m, err = w.conn.Write(b[n : f.off+f.n])
		n += m
	}
	return n, err
}

// messageDirect waits for any flush in progress, then writes a large message without
// copying it. It is called with the lock held and releases it.
func (w *Writer) messageDirect(h Header, head Appender, body []byte) (uint64, error) {
	for w.flushing && w.err == nil {
		w.idle.Wait()
	}
	if w.err != nil {
		err := w.err
		w.mu.Unlock()
		return w.never(), err
	}
	vector, size, err := vectorMessage(h, head, body)
	if err != nil {
		w.mu.Unlock()
		return w.never(), err
	}
	w.flushing = true
	w.accepted += uint64(size)
	end := w.accepted
	w.mu.Unlock()
	n, err := vector.WriteTo(w.target())
	w.mu.Lock()
	w.flushed += uint64(n)
	if err != nil && w.err == nil {
		w.err = err
	}
	// Other goroutines may have buffered small frames meanwhile.
	w.flushing = false
	if w.err == nil && len(w.buf.b) > 0 {
		return end, w.flushLocked()
	}
	return end, w.stopLocked()
}

// messageSize estimates the encoded size of a message with an n-byte body.
func messageSize(n int) int { return n + HeaderSize*(n/MaxPayload+2) + 256 }

// target returns the underlying connection, which net.Buffers needs in order to use
// writev.
func (w *Writer) target() io.Writer {
	if w.socket != nil {
		return w.socket.UnixConn
	}
	return steadyWriter{w}
}

// appendMessage appends the frames of one message. On error it returns b unchanged.
func appendMessage(b []byte, h Header, head Appender, body []byte) ([]byte, error) {
	start := len(b)
	b = append(b, make([]byte, HeaderSize)...)
	if head != nil {
		b = head.AppendTo(b)
	}
	n := len(b) - start - HeaderSize
	if n > MaxHead {
		return b[:start], fmt.Errorf("%w: headers and attributes of %d bytes, %d allowed", ErrTooLarge, n, MaxHead)
	}
	h.Head = uint16(n)
	if n+len(body) <= MaxPayload {
		h.Length = uint32(n + len(body))
		h.AppendTo(b[:start])
		return append(b, body...), nil
	}
	h.Flags |= FlagMore
	h.Length = uint32(n + 8)
	h.AppendTo(b[:start])
	b = binary.LittleEndian.AppendUint64(b, uint64(len(body)))
	for len(body) > 0 {
		c := chunkHeader(h, len(body))
		b = append(c.AppendTo(b), body[:c.Length]...)
		body = body[c.Length:]
	}
	return b, nil
}

// vectorMessage is appendMessage without copying the body.
func vectorMessage(h Header, head Appender, body []byte) (net.Buffers, int, error) {
	first, err := appendMessage(make([]byte, 0, 512), h, head, nil)
	if err != nil {
		return nil, 0, err
	}
	h.Head = uint16(len(first) - HeaderSize)
	size := len(first) + len(body)
	if int(h.Head)+len(body) <= MaxPayload {
		h.Length = uint32(int(h.Head) + len(body))
		h.AppendTo(first[:0])
		return net.Buffers{first, body}, size, nil
	}
	h.Flags |= FlagMore
	h.Length = uint32(h.Head) + 8
	h.AppendTo(first[:0])
	first = binary.LittleEndian.AppendUint64(first, uint64(len(body)))
	size += 8
	vector := net.Buffers{first}
	for len(body) > 0 {
		c := chunkHeader(h, len(body))
		vector = append(vector, c.AppendTo(nil), body[:c.Length])
		body = body[c.Length:]
		size += HeaderSize
	}
	return vector, size, nil
}

// chunkHeader returns the header of the next chunk when left bytes remain.
func chunkHeader(first Header, left int) Header {
	c := Header{Type: Chunk, ID: first.ID, Length: uint32(min(left, MaxPayload))}
	if first.Type.endsCall() {
		c.Flags |= FlagReply
	}
	if left <= MaxPayload {
		c.Flags |= FlagEnd
	}
	return c
}
