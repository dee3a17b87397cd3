package connector

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/plugins/frame"
)

const (
	// policyAge is how long the process reuses a Policy.
	policyAge = 100 * time.Millisecond
	// quietRefusals is how often the node may refuse a call for lack of memory, about ten
	// seconds, before the feed reports it.
	quietRefusals = 16
)

// server is the process's end of the connection to its node.
type server struct {
	engines []Engine
	socket  *frame.Socket
	session *frame.Session
	client  atomic.Pointer[Client] // set by opOpen

	mu       sync.Mutex
	sockets  map[uint64]*os.File // that no dial has taken yet; guarded by mu
	received uint64              // guarded by mu
}

// Serve is the process of one connection. It runs an engine's Client for the node at the other
// end of conn, and returns when that closes it. The caller has printed go-plugin's handshake.
func Serve(conn *net.UnixConn, engines []Engine) (err error) {
	s := &server{engines: engines, sockets: map[uint64]*os.File{}}
	if s.socket, err = frame.NewSocket(conn, true); err != nil {
		return err
	}
	s.session = frame.NewSession(s.socket, frame.SessionConfig{Handler: s.handle, Control: s.control, Direct: true, MaxIncoming: MaxCalls, MaxBody: MaxMessage})
	hello := &frame.Greeting{
		MinVersion: frame.ProtocolVersion, MaxVersion: frame.ProtocolVersion, Agent: "covey-connector/1",
		Attributes: frame.Attributes{{Name: frame.BulkAttribute, Value: frame.NoBulk}},
	}
	if err := errors.Join(s.session.Send(frame.Hello, hello, nil), s.session.Send(frame.Ready, nil, nil)); err != nil {
		return err
	}
	return s.session.Run()
}

func (s *server) control(h frame.Header, _ []byte) error {
	if h.Type == frame.Ping {
		go func() { _ = s.session.Send(frame.Pong, nil, nil) }() // a large write may be under way
	} else if h.Type == frame.Hello && h.Flags&frame.FlagBulk != 0 {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.received++
		s.sockets[s.received] = s.socket.TakeFile()
	}
	return nil
}

// handle answers a call from the node.
func (s *server) handle(call *frame.Incoming) {
	var head frame.Invoke
	in := new(envelope)
	out := new(envelope)
	err := errors.Join(head.Parse(call.Head()), proto.Unmarshal(call.Body(), in))
	if head.Remaining > 0 {
		call.SetTimeout(head.Remaining)
	}
	if err == nil {
		err = s.run(call.Context(), head.Function, in, out)
	}
	out.Error = encodeError(err)
	body, err := proto.Marshal(out)
	if err != nil {
		body, _ = proto.Marshal(&envelope{Error: encodeError(err)}) // its text is valid
	}
	_ = call.Reply(frame.ResultReply, new(frame.Result), body) // a failure ends the session
}

// run calls a method of the Client, and puts its results in out.
func (s *server) run(ctx context.Context, op string, in, out *envelope) (err error) {
	if op == opOpen {
		client, err := openEngine(s.engines, in.GetLogin(), s.dial)
		s.client.Store(&client)
		return err
	}
	client := *s.client.Load()
	f := FeedOf(in.GetTrigger(), in.GetSource())
	producer, produces := client.(Producer)
	receiver, receives := client.(Receiver)
	table, hasOutbox := client.(Outbox)
	sink := (&borrowed{server: s, id: in.GetSink(), call: ctx, reported: map[string]string{}}).sink()
	switch {
	case op == opCheck:
		err = client.Check(ctx, f)
	case op == opConsume:
		err = client.Consume(ctx, f, sink)
	case op == opLag:
		out.Number, err = client.Lag(ctx, f)
	case op == opRelease:
		err = client.Release(ctx, f)
	case op == opAppend && produces:
		out.Receipts, err = producer.Append(ctx, f, in.GetTxn(), in.GetMessages())
	case op == opLease && receives:
		var works []*events.Work
		works, err = receiver.Lease(ctx, f, in.GetLeaseRequest(), sink)
		if len(works) > 0 {
			encodeTasks(out, works[0].Tasks)
		}
	case op == opExtend && receives:
		err = receiver.Extend(ctx, f, in.GetSettles()[0].GetLease(), time.Duration(in.GetSettles()[0].GetDelayMs())*time.Millisecond)
	case op == opSettle && receives:
		err = receiver.Settle(ctx, f, in.GetSettles()[0], sink)
	case op == opRows && hasOutbox:
		var q RowQuery
		if err = json.Unmarshal(in.GetValue(), &q); err == nil {
			out.Rows, err = table.Rows(ctx, f, q)
		}
	default:
		err = errUnable
	}
	return err
}

// ask calls the node, and waits while that is short of memory. If refused is not nil, it gets each
// refusal. After a cancellation, ask returns once the node has ended the call.
func (s *server) ask(ctx context.Context, op string, in *envelope, refused func(n int, err error)) (*envelope, error) {
	body, err := proto.Marshal(in)
	if err != nil {
		return nil, err
	}
	in.Tasks = nil // a call may take minutes
	for n := 0; ; n++ {
		reply, err := s.session.Call(ctx, frame.HostCallRequest, &frame.HostRequest{Op: op}, body)
		if cancelled, ok := errors.AsType[*frame.CanceledError](err); ok {
			<-cancelled.Settled()
		}
		if err != nil {
			return nil, err
		}
		out := new(envelope)
		refusal := new(frame.Refusal)
		kind := reply.Type
		switch kind {
		case frame.HostReply:
			err = proto.Unmarshal(reply.Body, out)
		case frame.RefusedReply:
			err = refusal.Parse(reply.Body)
		default:
			err = fmt.Errorf("the node failed to %s", op)
		}
		reply.Release()
		if err != nil {
			return out, err
		}
		if kind == frame.HostReply {
			return out, decodeError(out.GetError())
		}
		if refused != nil {
			refused(n, fmt.Errorf("%d bytes of events do not fit in the node's memory (%s)", len(body), refusal.Message))
		}
		if !backoff.Sleep(ctx, backoff.Jitter(backoff.Exponential(10*time.Millisecond, time.Second, n))) {
			return nil, ctx.Err()
		}
	}
}

// dial implements [Server.Dial].
func (s *server) dial(ctx context.Context, _, address string) (net.Conn, error) {
	type result struct {
		conn net.Conn
		err  error
	}
	done := make(chan result)
	go func() { // the node bounds the attempt; if it were cancelled, its socket could be left behind
		var r result
		out, err := s.ask(context.WithoutCancel(ctx), opDial, &envelope{Value: []byte(address)}, nil)
		if r.err = err; err == nil {
			s.mu.Lock()
			file := s.sockets[out.GetNumber()]
			delete(s.sockets, out.GetNumber())
			s.mu.Unlock()
			r.conn, r.err = frame.FileConn(file)
		}
		select {
		case done <- r:
		case <-ctx.Done():
			if r.err == nil {
				_ = r.conn.Close()
			}
		}
	}()
	select {
	case r := <-done:
		if r.err != nil { // the libraries try the next server after a *net.OpError
			return nil, errdefs.New(&net.OpError{Op: "dial", Net: "tcp", Err: r.err}, r.err.Error())
		}
		return relayed{r.conn, address}, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("dial %s: %w", address, ctx.Err())
	}
}

// relayed is a connection through the node. It is its own remote address, which the libraries dial again.
type relayed struct {
	net.Conn
	address string
}

func (r relayed) RemoteAddr() net.Addr { return r }
func (r relayed) Network() string      { return "tcp" }
func (r relayed) String() string       { return r.address }

// borrowed is a Sink that the node has lent for one call.
type borrowed struct {
	*server
	id   uint64
	call context.Context

	mu       sync.Mutex        // held during the calls that fill these
	reported map[string]string // by part
	policy   Policy
	fetched  time.Time
	stopping bool // policy was fetched after the call had been cancelled
}

func (b *borrowed) ask(ctx context.Context, op string, in *envelope) (*envelope, error) {
	const part = "memory"
	in.Sink = b.id
	if op != opProcess && op != opCommit {
		return b.server.ask(ctx, op, in, nil)
	}
	return b.server.ask(ctx, op, in, func(n int, err error) {
		if n == quietRefusals {
			b.report(part, errdefs.WithRemedy(err, "raise the nodes' --inflight-memory, or lower the trigger's maxConcurrency"))
			context.AfterFunc(ctx, func() { b.report(part, nil) })
		}
	})
}

func (b *borrowed) sink() Sink {
	return Sink{
		Process: b.process, Policy: b.currentPolicy, Report: b.report,
		Checkpoint: func(ctx context.Context) (Checkpoint, error) {
			out, err := b.ask(ctx, opCheckpoint, new(envelope))
			return Checkpoint{out.GetValue(), out.GetNumber()}, err
		},
		Commit: func(ctx context.Context, c Checkpoint, messages ...*eventspb.Message) (uint64, error) {
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			out, err := b.ask(ctx, opCommit, &envelope{Value: c.Value, Number: c.Revision, Messages: messages})
			return out.GetNumber(), err
		},
		Bury: func(ctx context.Context, m *eventspb.Message, s *eventspb.Settle) error {
			_, err := b.ask(ctx, opBury, &envelope{Messages: []*eventspb.Message{m}, Settles: []*eventspb.Settle{s}})
			return err
		},
		Incident: func(ctx context.Context, incident error) error {
			_, err := b.ask(ctx, opIncident, &envelope{Error: encodeError(incident)})
			return err
		},
	}
}

// done is the verdict of a task that succeeded. Engines do not change verdicts.
var done = &eventspb.Settle{Verdict: eventspb.Verdict_VERDICT_DONE}

func (b *borrowed) process(w *events.Work) ([]*eventspb.Settle, error) {
	revoked, cancel := context.WithCancel(cmp.Or(w.Tasks[0].Revoked, context.Background()))
	defer cancel()
	verdicts := make([]*eventspb.Settle, len(w.Tasks))
	in := new(envelope)
	encodeTasks(in, w.Tasks)
	out, err := b.ask(revoked, opProcess, in)
	if err != nil && revoked.Err() != nil {
		return verdicts, nil
	} else if err != nil {
		return nil, err
	}
	for i := range verdicts {
		if len(out.GetSettles()) == 0 {
			verdicts[i] = done
		} else if v := out.GetSettles()[i]; v.GetVerdict() != eventspb.Verdict_VERDICT_UNSPECIFIED {
			verdicts[i] = v
			v.Lease = w.Tasks[i].GetLease()
		}
	}
	return verdicts, nil
}

func (b *borrowed) currentPolicy() Policy {
	b.mu.Lock()
	defer b.mu.Unlock()
	if stopping := b.call.Err() != nil; time.Since(b.fetched) > policyAge || stopping != b.stopping {
		if out, err := b.ask(context.Background(), opPolicy, new(envelope)); err == nil {
			_ = json.Unmarshal(out.GetValue(), &b.policy) // the node has encoded it
		}
		b.policy.Nodes = max(b.policy.Nodes, 1)
		b.fetched = time.Now()
		b.stopping = stopping
	}
	return b.policy
}

func (b *borrowed) report(part string, problem error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if last, known := b.reported[part]; !known || last != fmt.Sprint(problem) {
		b.reported[part] = fmt.Sprint(problem)
		_, _ = b.ask(context.Background(), opReport, &envelope{Value: []byte(part), Error: encodeError(problem)}) // fails only after the call
	}
}
