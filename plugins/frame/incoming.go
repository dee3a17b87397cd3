//go:build !wasip1

package frame

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"
)

// Incoming is a call from the peer. Only the handler's goroutine may use it.
type Incoming struct {
	s          *Session
	id         uint64
	typ        Type
	head, body *Buffer
	headLen    int
	assembly   assembly
	ctx        callContext
	callerCtx  callContext
	replied    bool
	stream     *StreamWriter // guarded by Session.mu
}

// Type returns InvokeCall or HostCallRequest.
func (in *Incoming) Type() Type { return in.typ }

// Head returns the encoded message head.
func (in *Incoming) Head() []byte { return in.head.Bytes()[:in.headLen] }

// Body returns the whole body.
func (in *Incoming) Body() []byte {
	if in.body != nil {
		return in.body.Bytes()
	}
	return in.head.Bytes()[in.headLen:]
}

// TakeBody transfers ownership of the body to the caller, who may keep it after the
// handler returns. Body is empty afterwards.
func (in *Incoming) TakeBody() []byte {
	if in.body != nil {
		b := in.body.Bytes()
		in.body = nil
		return b
	}
	b := bytes.Clone(in.head.Bytes()[in.headLen:])
	in.head.b = in.head.b[:in.headLen]
	return b
}

// SetTimeout sets the context's deadline. Call it at most once, before Context.
func (in *Incoming) SetTimeout(d time.Duration) {
	in.ctx.deadline = time.Now().Add(d)
	in.callerCtx.deadline = in.ctx.deadline
}

// Context returns a context that is done when the caller cancels, the timeout expires,
// the session closes or the handler returns. It may outlive the Incoming.
func (in *Incoming) Context() context.Context { return &in.ctx }

// CallerContext is like Context, but it is also done, with the cause [ErrDisconnected], when the
// caller disconnects. The peer then still waits for the reply.
func (in *Incoming) CallerContext() context.Context { return &in.callerCtx }

func (in *Incoming) cancel(cause error) {
	in.ctx.cancel(cause)
	in.callerCtx.cancel(cause)
}

// Reply completes the call with a frame of type t. Later replies are ignored. If head
// or body is too large, it sends a ResponseTooLarge ERROR instead and returns an error
// wrapping [ErrTooLarge].
func (in *Incoming) Reply(t Type, head Appender, body []byte) error {
	if in.replied {
		return nil
	}
	in.replied = true
	// Release the slot before replying, or the peer's next call could find it in use.
	in.release()
	var err error
	if len(body) > in.s.cfg.MaxBody {
		err = fmt.Errorf("%w: body of %d bytes, %d allowed", ErrTooLarge, len(body), in.s.cfg.MaxBody)
	} else {
		err = in.send(Header{Type: t, ID: in.id}, head, body)
	}
	if tooLarge(err) {
		f := Failure{Kind: KindPlatform, Type: ErrorResponseTooLarge, Message: err.Error()}
		err = errors.Join(err, in.send(Header{Type: ErrorReply, ID: in.id}, nil, f.AppendTo(nil)))
	}
	return err
}

// Fail replies with an ERROR.
func (in *Incoming) Fail(head Appender, f *Failure) error {
	return in.Reply(ErrorReply, head, f.AppendTo(nil))
}

// Refuse replies with REFUSED, which guarantees that the call had no effect.
func (in *Incoming) Refuse(head Appender, r *Refusal) error {
	return in.Reply(RefusedReply, head, r.AppendTo(nil))
}

// Stream starts a streamed reply of type t. The handler must close it before returning.
func (in *Incoming) Stream(t Type, head Appender) (*StreamWriter, error) {
	if in.replied {
		return nil, errors.New("start stream: the call already has a reply")
	}
	in.replied = true
	w := &StreamWriter{in: in, credit: in.s.peerWindow.Load(), more: make(chan struct{}, 1)}
	in.s.mu.Lock()
	in.stream = w
	in.s.mu.Unlock()
	err := in.send(Header{Type: t, Flags: FlagStream, ID: in.id}, head, nil)
	if tooLarge(err) {
		err = errors.Join(err, w.Fail(&Failure{Kind: KindPlatform, Type: ErrorResponseTooLarge, Message: err.Error()}))
	}
	return w, err
}

func (in *Incoming) send(h Header, head Appender, body []byte) error {
	if _, err := in.s.w.Message(h, head, body); err != nil {
		return fmt.Errorf("send reply: %w", err)
	}
	return nil
}

// release unregisters the call. A later CANCEL has no effect.
func (in *Incoming) release() {
	in.s.mu.Lock()
	delete(in.s.served, in.id)
	in.s.mu.Unlock()
}

// readCall reads the first frame of a call.
func (s *Session) readCall(h Header) error {
	first := int(h.Length)
	var size uint64
	if h.Flags&FlagMore != 0 {
		first = int(h.Head)
	}
	buf := s.cfg.Pool.Get(first)
	if err := s.r.Payload(buf.Bytes()); err != nil {
		return err
	}
	if h.Flags&FlagMore != 0 {
		var err error
		if size, err = s.readSize(h); err != nil {
			return err
		}
	}
	in := &Incoming{s: s, id: h.ID, typ: h.Type, head: buf, headLen: int(h.Head)}
	refusal, err := s.admit(in, size)
	switch {
	case err != nil:
		return err
	case refusal != nil:
		buf.Release()
		return s.refuse(h.ID, refusal)
	case size == 0:
		s.start(in)
	}
	return nil
}

// admit registers or refuses a call.
func (s *Session) admit(in *Incoming, size uint64) (*Refusal, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.err != nil:
		return nil, s.err
	case in.id == 0 || s.served[in.id] != nil:
		return nil, fmt.Errorf("%w: call id %d is in use", ErrProtocol, in.id)
	case s.cfg.Handler == nil:
		return &Refusal{Code: RefusedBusy, Message: "this endpoint does not serve calls"}, nil
	case s.draining:
		return &Refusal{Code: RefusedDraining, Message: "not accepting new calls"}, nil
	case len(s.served) >= s.cfg.MaxIncoming:
		return &Refusal{Code: RefusedBusy, Message: fmt.Sprintf("%d calls are running", len(s.served))}, nil
	case size > uint64(s.cfg.MaxBody):
		return &Refusal{Code: RefusedTooLarge, Message: fmt.Sprintf("body of %d bytes, %d allowed", size, s.cfg.MaxBody)}, nil
	}
	if err := s.reserveLocked(in, in.typ, in.Head(), size+uint64(len(in.Body()))); err != nil {
		return &Refusal{Code: RefusedBusy, Message: err.Error(), RetryAfter: time.Second}, nil
	}
	if size > 0 {
		in.body = s.cfg.Pool.Get(int(size))
		in.assembly = assembly{buf: in.body}
	}
	s.served[in.id] = in
	return nil, nil
}

// readCallChunk reads a chunk of an incoming call's body.
func (s *Session) readCallChunk(h Header) error {
	s.mu.Lock()
	in := s.served[h.ID]
	s.mu.Unlock()
	if in == nil || in.assembly.buf == nil {
		return nil // The call was refused or cancelled while chunks were in flight.
	}
	complete, err := s.readChunk(&in.assembly, h)
	if complete && err == nil {
		in.assembly = assembly{}
		s.start(in)
	}
	return err
}

// start runs the handler for a complete call, or holds the call until Admit.
func (s *Session) start(in *Incoming) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.err != nil:
	case s.holding:
		s.held = append(s.held, in)
	default:
		// Holding the lock ensures that no handler starts after fail, when Run waits
		// for them.
		s.serving.Add(1)
		select {
		case s.work <- in:
		default: // No goroutine is idle.
			s.handlers.Add(1)
			go s.serve(in)
		}
	}
}

// maxIdle limits a session's idle handler goroutines.
const maxIdle = 64

// serve runs handlers until the session closes or has enough idle goroutines.
// Goroutines are reused because growing a new stack costs more than the rest of serving
// a call.
func (s *Session) serve(in *Incoming) {
	defer s.handlers.Done()
	for in != nil {
		s.handle(in)
		in = s.next()
	}
}

func (s *Session) handle(in *Incoming) {
	// Deferred in case the handler calls runtime.Goexit.
	defer s.finish(in)
	s.cfg.Handler(in)
}

// next waits for a call. It returns nil if the goroutine should exit.
func (s *Session) next() *Incoming {
	defer s.idle.Add(-1)
	if s.idle.Add(1) > maxIdle {
		return nil
	}
	select {
	case in := <-s.work:
		return in
	case <-s.done:
		return nil
	}
}

// finish sends any missing reply, closes any open stream and frees the call's buffers.
func (s *Session) finish(in *Incoming) {
	s.serving.Add(-1)
	if !in.replied {
		_ = in.Fail(nil, &Failure{Kind: KindPlatform, Type: "NoAnswer", Message: "the handler returned without replying"})
	}
	if in.stream != nil {
		_ = in.stream.Close()
	}
	in.cancel(context.Canceled)
	in.head.Release()
	in.body.Release()
	in.head = nil
	in.body = nil
	s.unreserve(in)
}

// cancelServed cancels an incoming call, and drops it if its body is incomplete.
func (s *Session) cancelServed(id uint64) {
	s.mu.Lock()
	in := s.served[id]
	if in != nil && in.assembly.buf != nil {
		delete(s.served, id)
		defer s.unreserve(in)
	}
	s.mu.Unlock()
	if in != nil {
		in.cancel(context.Canceled)
	}
}

// disconnectServed tells an incoming call that its caller has disconnected.
func (s *Session) disconnectServed(id uint64) {
	s.mu.Lock()
	in := s.served[id]
	s.mu.Unlock()
	if in != nil {
		in.callerCtx.cancel(ErrDisconnected)
	}
}

// readCredit adds credit to the call's stream.
func (s *Session) readCredit(h Header) error {
	var b [creditSize]byte
	if h.Length != creditSize {
		return fmt.Errorf("%w: CREDIT of %d bytes", ErrProtocol, h.Length)
	}
	if err := s.r.Payload(b[:]); err != nil {
		return err
	}
	var w *StreamWriter
	s.mu.Lock()
	if in := s.served[h.ID]; in != nil {
		w = in.stream
	}
	s.mu.Unlock()
	if w != nil && !w.grant(binary.LittleEndian.Uint32(b[:])) {
		return fmt.Errorf("%w: credit overflows", ErrProtocol)
	}
	return nil
}

func tooLarge(err error) bool { return errors.Is(err, ErrTooLarge) }
