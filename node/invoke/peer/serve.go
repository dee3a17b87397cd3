package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// serve handles one inbound connection until it closes.
func (l *Link) serve(ctx context.Context, conn net.Conn) {
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	from, err := l.cfg.PeerID(conn)
	if err != nil {
		_ = conn.Close()
		l.log.Debug().Err(err).Msg("peer connection refused")
		return
	}
	var session *frame.Session
	caller := &tether{from: from, turn: make(chan struct{}, 1)}
	session = frame.NewSession(conn, frame.SessionConfig{
		Handler: func(in *frame.Incoming) { l.handle(caller, in) },
		Control: func(h frame.Header, payload []byte) error {
			if h.Type != frame.Hello {
				return nil
			}
			if err := negotiate(payload[:h.Head]); err != nil {
				return err
			}
			session.Admit()
			return nil
		},
		Hold:        true, // until the version is negotiated
		Direct:      true,
		MaxIncoming: l.cfg.InFlightMax,
		MaxBody:     l.cfg.BodyMax,
		Pool:        &l.pool,
		Reserve:     l.reserver(from),
	})
	caller.session = session
	if !l.enter(session, from) {
		_ = session.Close()
		_ = session.Run()
		return
	}
	// Run also waits for the calls that outlive the connection, which must not count against new ones.
	var leaving sync.WaitGroup
	defer leaving.Wait()
	leaving.Go(func() {
		<-session.Done()
		l.leave(session)
	})
	l.Wake(from) // the caller is evidently up
	if err := l.handshake(session); err != nil {
		_ = session.Close()
	}
	if err := session.Run(); err != nil {
		l.log.Debug().Err(err).Str("peer", string(from)).Msg("peer connection ended")
	}
}

// freePings is how many pings of one connection may be in progress without a charge, so that a full node still answers them.
const freePings = 4

// reserver charges the calls of one connection. Only a large one is worth parsing twice to find its app.
func (l *Link) reserver(from state.NodeID) frame.ReserveFunc {
	pings := make(chan struct{}, freePings)
	return func(t frame.Type, head []byte, size int64) (func(), error) {
		share := budget.Share{Kind: budget.Peer, Name: string(from)}
		if t != frame.InvokeCall && size < 2*frame.CallMemory {
			select {
			case pings <- struct{}{}:
				return func() { <-pings }, nil
			default:
			}
		}
		if size >= 2*frame.CallMemory {
			if call := new(callHead); call.parse(head) == nil {
				share = budget.Share{Kind: budget.App, Name: call.App}
			}
		}
		return l.cfg.Budget.Reserve(share, size)
	}
}

// handshake sends HELLO, followed by DRAIN if this node is draining.
func (l *Link) handshake(s *frame.Session) error {
	if err := s.Send(frame.Hello, l.greeting(), nil); err != nil {
		return err
	}
	if l.draining.Load() {
		return sendDraining(s, true)
	}
	return nil
}

// enter registers an inbound connection. It reports false if the peer has too many.
func (l *Link) enter(s *frame.Session, from state.NodeID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := 0
	for _, id := range l.inbound {
		if id == from {
			n++
		}
	}
	if l.closed || n >= l.cfg.InboundMax {
		return false
	}
	l.inbound[s] = from
	return true
}

// leave unregisters a closed connection.
func (l *Link) leave(s *frame.Session) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.inbound, s)
}

// opPing is the host call that checks a link.
const opPing = "ping"

// handle serves one call from another node.
func (l *Link) handle(caller *tether, in *frame.Incoming) {
	if in.Type() == frame.HostCallRequest {
		// Ping is the only host call. Treat unknown ones the same way.
		_ = in.Reply(frame.HostReply, nil, nil)
		return
	}
	if l.draining.Load() {
		l.sendError(in, nil, ErrDraining)
		return
	}
	call := new(plugins.Call)
	if err := errors.Join((*callHead)(call).parse(in.Head()), setBody(call, in.Body())); err != nil {
		l.sendError(in, nil, &RefusedError{Code: "malformed", Message: err.Error()})
		return
	}
	if call.Remaining > 0 {
		call.Deadline = time.Now().Add(call.Remaining)
	}
	if call.Proxied || call.Upload != nil {
		cost := l.cfg.Budget.DescriptorCost()
		if u := call.Upload; u != nil {
			cost = max(cost, int64(window(u.Length == 0)+2*streamBuffer))
			u.Source = &remoteUpload{ctx: in.Context(), session: caller.session, id: u.ID, stream: stream{trailer: &u.Trailer}}
		}
		release, err := l.cfg.Budget.Reserve(budget.Share{Kind: budget.App, Name: call.App}, cost)
		if err != nil {
			l.sendError(in, nil, &RefusedError{Code: codeNotStarted, Message: err.Error()})
			return
		}
		defer release()
	}
	l.metrics.served.Inc()
	var reply *plugins.Result
	var err error
	if call.Delivery().Exclusive {
		reply, err = l.runExclusive(in.Context(), caller, call)
	} else {
		reply, err = l.cfg.Handler(in.CallerContext(), caller.from, call)
	}
	defer reply.Release()
	switch {
	case err != nil:
		l.sendError(in, reply, err)
	case reply == nil:
		l.sendError(in, nil, errors.New("handler returned no result"))
	case reply.FunctionError != nil:
		l.sendError(in, reply, reply.FunctionError)
	case reply.Stream != nil:
		l.sendStream(in, call, reply)
	default:
		l.sendResult(in, call.App, reply)
	}
}

// sendResult sends a buffered result, which stays reserved while the link is congested.
func (l *Link) sendResult(in *frame.Incoming, app string, reply *plugins.Result) {
	if len(reply.Body) > budget.Small {
		release, err := l.cfg.Budget.Reserve(budget.Share{Kind: budget.Result, Name: app}, int64(len(reply.Body)-len(in.Body())))
		if err != nil {
			l.sendError(in, reply, &RemoteError{Code: "response_dropped", Message: err.Error()})
			return
		}
		defer release()
	}
	_ = in.Reply(frame.ResultReply, &report{reply: reply, result: true}, reply.Body) // it tells the caller if the result is too large
}

// sendError completes a call with an error and the result's metadata. A failed send
// means that the caller is gone.
func (l *Link) sendError(in *frame.Incoming, reply *plugins.Result, err error) {
	if reply == nil {
		reply = new(plugins.Result)
	}
	v := encodeError(err)
	head := &report{reply: reply, details: v.details}
	if v.refusal != nil {
		_ = in.Refuse(head, v.refusal)
		return
	}
	_ = in.Fail(head, v.failure)
}

// streamBuffer is the chunk size for copying a stream.
const streamBuffer = 32 << 10

// sendStream copies the function's stream to the caller, with backpressure.
func (l *Link) sendStream(in *frame.Incoming, call *plugins.Call, reply *plugins.Result) {
	w, err := in.Stream(frame.ResultReply, &report{reply: reply, result: true})
	if err != nil {
		return
	}
	if call.Proxied {
		w.Shrink(window(reply.LongLived()))
	}
	l.copyStream(w, reply.Stream, &reply.Trailer)
}

// copyStream copies r to w, followed by the trailer that r has set by then.
func (l *Link) copyStream(w *frame.StreamWriter, r io.Reader, trailer *plugins.Attributes) {
	buf := l.pool.Get(streamBuffer)
	defer buf.Release()
	for {
		n, err := r.Read(buf.Bytes())
		if n > 0 {
			if _, werr := w.Write(buf.Bytes()[:n]); werr != nil {
				return // the caller has canceled
			}
		}
		if errors.Is(err, io.EOF) {
			if len(*trailer) > 0 {
				_ = w.Fail(&frame.Failure{Kind: frame.KindPlatform, Type: codeTrailer, Message: string(frame.AppendAttributes(nil, *trailer))})
			}
			_ = w.Close()
			return
		}
		if err != nil {
			_ = w.Fail(streamFailure(err))
			return
		}
	}
}

// streamFailure encodes an error in mid-stream. It is never a refusal, because the call
// has started.
func streamFailure(err error) *frame.Failure {
	if v := encodeError(err); v.failure != nil {
		return v.failure
	}
	return &frame.Failure{Kind: frame.KindPlatform, Type: codeInternal, Message: fmt.Sprintf("stream: %v", err)}
}
