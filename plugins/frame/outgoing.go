//go:build !wasip1

package frame

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"syscall"
	"time"
)

// Reply is the peer's response to a call. Head and Body are valid until Release.
type Reply struct {
	// Type is ResultReply, ErrorReply, RefusedReply or HostReply.
	Type Type
	// Head is the encoded message head.
	Head []byte
	// Body is the output, an encoded [Failure] for ERROR, or an encoded [Refusal] for
	// REFUSED.
	Body []byte
	// Stream replaces Body for streamed output. It must be read to EOF or closed. Read
	// returns a *Failure if the peer fails the stream.
	Stream io.ReadCloser

	head, body *Buffer
}

// Release frees the buffers. Call it once per Reply, after closing Stream.
func (a *Reply) Release() {
	a.head.Release()
	a.body.Release()
	*a = Reply{}
}

// call is an outgoing call in flight.
type call struct {
	id uint64
	// woken is signalled when reply or err is set. It is buffered so that the reader
	// never blocks.
	woken  chan struct{}
	reply  Reply
	err    error
	body   assembly
	stream *streamReader // set for a streamed reply
	timer  *time.Timer   // created on first use
	// arriving is set once the reader assembles the reply's body.
	arriving atomic.Bool
}

// until returns a channel that fires at deadline, or nil if deadline is zero. Call stop
// afterwards.
func (c *call) until(deadline time.Time) <-chan time.Time {
	if deadline.IsZero() {
		return nil
	}
	if left := time.Until(deadline); c.timer == nil {
		c.timer = time.NewTimer(left)
	} else {
		c.timer.Reset(left)
	}
	return c.timer.C
}

func (c *call) stop() {
	if c.timer != nil {
		c.timer.Stop()
	}
}

// fail delivers the session's error to the caller.
func (c *call) fail(err error) {
	if c.stream != nil {
		c.stream.end(err)
		return
	}
	c.err = err
	c.woken <- struct{}{}
}

func (p *Pool) getCall() *call {
	if c, ok := p.calls.Get().(*call); ok {
		return c
	}
	return &call{woken: make(chan struct{}, 1)}
}

// putCall recycles c, which must have an empty woken channel and no other references.
func (p *Pool) putCall(c *call) {
	c.reply = Reply{}
	c.err = nil
	c.body = assembly{}
	c.stream = nil
	c.arriving.Store(false)
	p.calls.Put(c)
}

// Call sends an InvokeCall or HostCallRequest and waits for the reply. body must not
// change until Call returns. If ctx is done, Call sends CANCEL and returns an error
// wrapping ctx's. ctx also applies to a stream until it is closed.
//
// Transport errors wrap [ErrClosed], and also [ErrNotStarted] if the call did not
// start. ERROR and REFUSED are returned as replies, not errors.
func (s *Session) Call(ctx context.Context, t Type, head Appender, body []byte) (Reply, error) {
	return s.CallWith(ctx, CallOptions{}, t, head, body)
}

// CallOptions says how long a call waits for its reply. The zero value waits until the context is done.
type CallOptions struct {
	// Deadline is optional, and cheaper than a context's.
	Deadline time.Time
	// ToEnd is for a call that must not stop halfway. If the context is done after the call was sent, the peer hears
	// that the caller has disconnected, and the wait goes on until the deadline. The context still ends a streamed reply.
	ToEnd bool
	// Unhurried gives a buffered reply that has begun to arrive by the deadline another 30 minutes.
	Unhurried bool
	// Sent, if set, is called once the call has been written. It is not called if the call fails before that begins.
	Sent func()
}

// CallWith is [Session.Call] with options.
func (s *Session) CallWith(ctx context.Context, p CallOptions, t Type, head Appender, body []byte) (Reply, error) {
	if err := ctx.Err(); err != nil {
		return Reply{}, notStarted(err)
	}
	if len(body) > s.cfg.MaxBody {
		return Reply{}, notStarted(fmt.Errorf("%w: body of %d bytes, %d allowed", ErrTooLarge, len(body), s.cfg.MaxBody))
	}
	c, err := s.register()
	if err != nil {
		return Reply{}, notStarted(err)
	}
	s.inFlight.Add(1)
	defer s.inFlight.Add(-1)
	end, err := s.sendCall(ctx, p, Header{Type: t, ID: c.id}, head, body)
	if p.Sent != nil {
		p.Sent()
	}
	unsent := err != nil && (tooLarge(err) || !s.w.Sent(end))
	if unsent && s.unregister(c) {
		s.cfg.Pool.putCall(c)
		return Reply{}, notStarted(err)
	}
	if cause := s.wait(ctx, c, p); cause != nil {
		if settled := s.abandon(c.id); settled != nil {
			// Do not recycle c: the reader may still be filling its body.
			_, _ = s.w.Message(Header{Type: Cancel, ID: c.id}, nil, nil)
			return Reply{}, &CanceledError{Cause: cause, settled: settled}
		}
		// The reply is already being delivered.
		<-c.woken
	}
	if c.err != nil {
		// Do not recycle c: the reader may still be filling its body.
		err := s.classify(c.err, end)
		if cause := context.Cause(ctx); cause != nil && !p.ToEnd {
			err = fmt.Errorf("%w (%w)", cause, err)
		}
		return Reply{}, err
	}
	reply := c.reply
	if c.stream != nil {
		c.stream.watch(ctx, p.Deadline)
		return reply, nil
	}
	s.cfg.Pool.putCall(c)
	return reply, nil
}

// arrivalTimeout is how long a peer can keep a call's buffer by withholding the rest of a reply. 8 MiB take that long at 40 kbit/s.
const arrivalTimeout = 30 * time.Minute

// wait returns nil when the call completes, or the reason for giving it up.
func (s *Session) wait(ctx context.Context, c *call, p CallOptions) error {
	defer c.stop()
	expired := c.until(p.Deadline)
	done := ctx.Done()
	for {
		select {
		case <-c.woken:
			return nil
		case <-expired:
			if !p.Unhurried || !c.arriving.Load() {
				return context.DeadlineExceeded
			}
			p.Unhurried = false
			expired = c.until(time.Now().Add(arrivalTimeout))
		case <-done:
			if !p.ToEnd {
				return context.Cause(ctx)
			}
			done = nil
			// A write error closes the session, which completes the call.
			_, _ = s.w.Message(Header{Type: Cancel, Flags: FlagNotice, ID: c.id}, nil, nil)
		}
	}
}

// sendCall writes the call's frames. Only closing a bulk connection interrupts a large write to it.
func (s *Session) sendCall(ctx context.Context, p CallOptions, h Header, head Appender, body []byte) (uint64, error) {
	if !s.cfg.Bulk || len(body) < directBody {
		return s.w.Message(h, head, body)
	}
	if p.ToEnd {
		ctx = context.WithoutCancel(ctx)
	}
	if !p.Deadline.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, p.Deadline)
		defer cancel()
	}
	stop := context.AfterFunc(ctx, func() { _ = s.Close() })
	end, err := s.w.Message(h, head, body)
	if !stop() {
		_ = s.Close() // now, so that the session is not reused before the callback has run
	}
	return end, err
}

func (s *Session) register() (*call, error) {
	c := s.cfg.Pool.getCall()
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.err != nil:
		return nil, s.err
	case s.writeErr != nil:
		return nil, s.writeErr
	}
	s.lastID++
	c.id = s.lastID
	s.calls[c.id] = c
	return c, nil
}

// unregister removes the call and reports whether it was still registered.
func (s *Session) unregister(c *call) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.calls[c.id] != c {
		return false
	}
	delete(s.calls, c.id)
	return true
}

// classify adds ErrNotStarted to err if the call was not fully written or read.
func (s *Session) classify(err error, end uint64) error {
	// Unlike TCP, a Unix socket is reset only if the peer closed it with data unread.
	unread := errors.Is(err, syscall.ECONNRESET) && s.conn.LocalAddr().Network() == "unix" && s.w.isLast(end)
	if unread || !s.w.Sent(end) {
		return notStarted(err)
	}
	return fmt.Errorf("wait for reply: %w", err)
}

// notStarted wraps err with ErrNotStarted.
func notStarted(err error) error { return fmt.Errorf("%w: %w", ErrNotStarted, err) }

// readReply reads the first frame of a reply. More follow only if the body is large or
// streamed.
func (s *Session) readReply(h Header) error {
	if h.Flags&(FlagMore|FlagStream) != 0 {
		return s.readLongReply(h)
	}
	buf := s.cfg.Pool.Get(int(h.Length))
	if err := s.r.Payload(buf.Bytes()); err != nil {
		return err
	}
	s.mu.Lock()
	c := s.calls[h.ID]
	if c == nil {
		// The call was abandoned, and the peer has now finished it.
		s.settleLocked(h.ID)
		s.mu.Unlock()
		buf.Release()
		return nil
	}
	delete(s.calls, h.ID)
	s.mu.Unlock()
	payload := buf.Bytes()
	if c.stream != nil {
		defer buf.Release()
		return c.stream.finish(h, payload[h.Head:])
	}
	c.reply = Reply{Type: h.Type, Head: payload[:h.Head:h.Head], Body: payload[h.Head:], head: buf}
	c.woken <- struct{}{}
	return nil
}

func (s *Session) readLongReply(h Header) error {
	head := s.cfg.Pool.Get(int(h.Head))
	if err := s.r.Payload(head.Bytes()); err != nil {
		return err
	}
	s.mu.Lock()
	c := s.calls[h.ID]
	s.mu.Unlock()
	if c == nil {
		return nil
	}
	if c.stream != nil || c.body.buf != nil {
		return fmt.Errorf("%w: duplicate reply to a call", ErrProtocol)
	}
	reply := Reply{Type: h.Type, Head: head.Bytes(), head: head}
	if h.Flags&FlagStream != 0 {
		stream := newStreamReader(s, c.id)
		reply.Stream = stream
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.calls[h.ID] != c {
			return nil
		}
		// The call stays registered until the stream ends.
		c.stream = stream
		c.reply = reply
		c.woken <- struct{}{}
		return nil
	}
	size, err := s.readSize(h)
	if err != nil {
		return err
	}
	if size > uint64(s.cfg.MaxBody) {
		return s.rejectReply(c, ErrorResponseTooLarge, ExceedsLimit(int64(s.cfg.MaxBody)))
	}
	s.mu.Lock()
	err = s.reserveLocked(h.ID, h.Type, reply.Head, size)
	s.mu.Unlock()
	if err != nil {
		return s.rejectReply(c, "ResponseDropped", err.Error())
	}
	reply.body = s.cfg.Pool.Get(int(size))
	reply.Body = reply.body.Bytes()
	c.body = assembly{buf: reply.body}
	c.arriving.Store(true)
	c.reply = reply
	return nil
}

// rejectReply fails a call whose reply does not fit. The remaining chunks are
// skipped because the call is no longer registered.
func (s *Session) rejectReply(c *call, kind, message string) error {
	if !s.unregister(c) {
		return nil
	}
	f := Failure{Kind: KindPlatform, Type: kind, Message: message}
	body := f.AppendTo(nil)
	c.reply = Reply{Type: ErrorReply, Body: body}
	c.woken <- struct{}{}
	return nil
}

// readReplyChunk reads a chunk of a reply.
func (s *Session) readReplyChunk(h Header) error {
	if h.Flags&FlagEnd != 0 {
		defer s.unreserve(h.ID)
	}
	s.mu.Lock()
	c := s.calls[h.ID]
	s.mu.Unlock()
	switch {
	case c == nil:
		if h.Flags&FlagEnd != 0 {
			s.settle(h.ID)
		}
		return nil
	case c.stream != nil:
		return s.readStreamChunk(c, h)
	case c.body.buf == nil:
		return fmt.Errorf("%w: chunk before its reply", ErrProtocol)
	}
	complete, err := s.readChunk(&c.body, h)
	if err != nil || !complete {
		return err
	}
	if s.unregister(c) {
		c.woken <- struct{}{}
	} else {
		s.settle(h.ID) // The call was abandoned after the lookup.
	}
	return nil
}

func (s *Session) readStreamChunk(c *call, h Header) error {
	buf := s.cfg.Pool.Get(int(h.Length))
	if err := s.r.Payload(buf.Bytes()); err != nil {
		return err
	}
	if !c.stream.push(buf) {
		return fmt.Errorf("%w: stream overran its credit", ErrProtocol)
	}
	if h.Flags&FlagEnd == 0 {
		return nil
	}
	if s.unregister(c) {
		c.stream.end(io.EOF)
	} else {
		s.settle(h.ID) // The stream was abandoned after the lookup.
	}
	return nil
}

// CanceledError means that a call's context was done before the reply arrived. The peer
// has been notified but may still be running the call. A caller that limits the peer's
// concurrency must wait for Settled.
type CanceledError struct {
	// Cause is the context's cause.
	Cause error

	settled <-chan struct{}
}

// Canceled returns the error for an abandoned call. settled, unless it is nil, must be closed when the
// peer finishes it.
func Canceled(cause error, settled <-chan struct{}) *CanceledError {
	return &CanceledError{Cause: cause, settled: settled}
}

// Error describes the cause.
func (e *CanceledError) Error() string { return "wait for reply: " + e.Cause.Error() }

// Unwrap returns the cause.
func (e *CanceledError) Unwrap() error { return e.Cause }

// Settled is closed when the peer finishes the call or the session closes.
func (e *CanceledError) Settled() <-chan struct{} { return e.settled }

// abandon stops waiting for a call. It returns a channel that is closed when the peer
// finishes the call, or nil if it already has.
func (s *Session) abandon(id uint64) <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.calls[id] == nil {
		return nil
	}
	delete(s.calls, id)
	settled := make(chan struct{})
	s.abandoned[id] = settled
	return settled
}

// settle records that the peer has finished an abandoned call.
func (s *Session) settle(id uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.settleLocked(id)
}

func (s *Session) settleLocked(id uint64) {
	if settled, ok := s.abandoned[id]; ok {
		close(settled)
		delete(s.abandoned, id)
	}
}
