package connector

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/printable"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

const (
	// stopGrace is how long a process may go on with a cancelled call, apart from the time in
	// which the node processes the call's events. It is then considered hung.
	stopGrace = 15 * time.Second
	// maxSockets bounds the node's descriptors and buffers for one process. Kafka's client opens
	// up to four connections to each broker for each feed.
	maxSockets = 512
	// relayBuffer is the buffer for each direction of a socket.
	relayBuffer = 32 << 10
)

var (
	errClosed = errors.New("was closed")
	errHung   = fmt.Errorf("was killed because it did not end an operation within %v", stopGrace)
)

// Process is a sandboxed process that runs [Serve].
type Process interface {
	Invoke(context.Context, *plugins.Call) (*plugins.Result, error)
	// SendSocket passes a descriptor to the process, and closes it.
	SendSocket(*os.File) error
	// Done is closed when the process has exited.
	Done() <-chan struct{}
	// Wait returns once the process and its host calls have ended. It returns why, as a phrase
	// such as "crashed: …".
	Wait() error
	// Kill ends the process without waiting. Wait returns cause, unless it had ended already.
	Kill(cause error)
}

// child is the node's end of one process. It trusts nothing that the process sends: a server may
// have taken it over.
type child struct {
	remote  *remote
	process Process
	share   budget.Share
	ctx     context.Context // done once the process has ended
	sockets atomic.Int32
	work    sync.WaitGroup // relays, and the watchers of cancelled calls
	gone    chan struct{}  // closed after work has ended and err is set
	err     error

	passing sync.Mutex
	passed  uint64 // sockets; guarded by passing

	mu    sync.Mutex
	loans map[uint64]*loan // guarded by mu
	lent  uint64           // guarded by mu
}

// loan lets the process use a feed's Sink for the duration of one call.
type loan struct {
	feed *Feed
	sink *Sink
	// busy counts the batches in process, and served all that have ended.
	busy, served atomic.Int64
}

// startChild starts a process and gives it the connection's settings and secrets.
func startChild(ctx context.Context, r *remote) (*child, error) {
	app := r.connection.GetApp()
	name := r.connection.GetName()
	c := &child{remote: r, share: budget.Share{Kind: budget.Connector, Name: app}, gone: make(chan struct{}), loans: map[uint64]*loan{}}
	var ended context.CancelFunc
	c.ctx, ended = context.WithCancel(context.Background())
	// A caller that gives up must not waste the start, or a busy node would never finish one.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*checkTimeout)
	defer cancel()
	started := make(chan struct{})
	process, err := r.m.cfg.Launch(ctx, app+"/"+name, plugins.ConnConfig{
		MaxBody: MaxMessage, MaxHostCalls: MaxCalls,
		Reserve: func(_ frame.Type, _ []byte, size int64) (func(), error) { return r.m.cfg.Budget.Reserve(c.share, size) },
		Host: func(ctx context.Context, call *plugins.HostCall) (*plugins.HostReply, error) {
			select {
			case <-started:
				return c.serve(ctx, call)
			default:
				return nil, errors.New("the connection is not open yet")
			}
		},
	})
	if err != nil {
		ended()
		return nil, r.noteCrash(fmt.Errorf("did not start: %w", err))
	}
	c.process = process
	close(started)
	go func() { // ends with the process
		defer close(c.gone)
		c.err = process.Wait()
		ended()
		c.work.Wait()
		if !errors.Is(c.err, errClosed) {
			c.err = r.noteCrash(c.err)
		}
	}()
	if _, err := c.call(ctx, opOpen, nil, nil, &envelope{Login: r.login}); err != nil {
		c.kill(errClosed)
		<-c.gone
		return nil, err
	}
	return c, nil
}

func (c *child) kill(cause error) { c.process.Kill(cause) }

// call runs an operation in the process. If ctx is done, Consume waits for the process to finish its
// events, and the other operations return at once.
func (c *child) call(ctx context.Context, op string, f *Feed, sink *Sink, in *envelope) (*envelope, error) {
	l := &loan{feed: f, sink: sink}
	if sink != nil {
		c.mu.Lock()
		c.lent++
		in.Sink = c.lent
		c.loans[c.lent] = l
		c.mu.Unlock()
		defer func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			delete(c.loans, in.Sink)
		}()
	}
	call := new(plugins.Call)
	var err error
	if call.Body, err = proto.Marshal(in); err != nil {
		return nil, fmt.Errorf("%w: %w", events.ErrInvalid, err)
	}
	if deadline, ok := ctx.Deadline(); ok {
		call.Remaining = engineTimeout(deadline)
	}
	call.Function = op
	result, err := c.process.Invoke(ctx, call)
	if cancelled, ok := errors.AsType[*plugins.CanceledError](err); ok {
		if op == opConsume {
			c.awaitEnd(cancelled.Settled(), l)
		} else {
			go c.awaitEnd(cancelled.Settled(), l) // ends within stopGrace
		}
		return nil, fmt.Errorf("%w: its connector did not answer: %w", errdefs.ErrOutcomeUnknown, ctx.Err())
	} else if _, exited := errors.AsType[*plugins.ExitError](err); exited || errors.Is(err, frame.ErrClosed) {
		<-c.gone
		if errors.Is(err, plugins.ErrNotStarted) {
			return nil, c.err
		}
		return nil, errdefs.New(errors.Join(errdefs.ErrOutcomeUnknown, c.err), c.err.Error())
	} else if errors.Is(err, frame.ErrTooLarge) && errors.Is(err, plugins.ErrNotStarted) {
		return nil, fmt.Errorf("%w: %w", events.ErrInvalid, err)
	} else if err != nil {
		return nil, fmt.Errorf("%w: its connector failed: %s", errdefs.ErrOverloaded, printable.Text(err.Error(), maxText))
	}
	defer result.Release()
	if result.Stream != nil {
		c.kill(errors.New("was killed because it sent a stream"))
		return nil, errors.Join(errdefs.ErrOutcomeUnknown, result.Stream.Close())
	}
	out, release, err := c.decode(result.Body)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errdefs.ErrOutcomeUnknown, err)
	}
	release()
	return out, decodeError(out.GetError())
}

// engineTimeout returns how long an engine may work on a call. The rest of the time until the
// deadline lets it say what it was waiting for.
func engineTimeout(deadline time.Time) time.Duration { return time.Until(deadline) / 10 * 9 }

// awaitEnd waits until the process has ended a cancelled call, and kills it if it hangs.
func (c *child) awaitEnd(ended <-chan struct{}, l *loan) {
	grace := time.NewTicker(stopGrace)
	defer grace.Stop()
	for served := l.served.Load(); ; served = l.served.Load() {
		select {
		case <-ended:
			return
		case <-grace.C:
		}
		if l.busy.Load() == 0 && l.served.Load() == served {
			c.kill(errHung)
		}
	}
}

// decode parses a message from the process, within the memory that its app may use until release.
func (c *child) decode(body []byte) (e *envelope, release func(), err error) {
	e = new(envelope)
	n, err := objects(body, e.ProtoReflect().Descriptor())
	if err == nil {
		if release, err = c.remote.m.cfg.Budget.Reserve(c.share, int64(len(body))+n*objectMemory); err != nil {
			return nil, nil, fmt.Errorf("%w: %w", plugins.ErrNotStarted, err)
		} else if err = proto.Unmarshal(body, e); err == nil {
			return e, release, nil
		}
		release()
	}
	err = fmt.Errorf("was killed because it sent a malformed message: %w", err)
	c.kill(err)
	return nil, nil, err
}

// serve answers a call from the process.
func (c *child) serve(ctx context.Context, call *plugins.HostCall) (*plugins.HostReply, error) {
	in, release, err := c.decode(call.Body)
	if err != nil {
		return nil, err
	}
	defer release()
	out := new(envelope)
	c.mu.Lock()
	l := c.loans[in.GetSink()]
	c.mu.Unlock()
	switch {
	case call.Op == opDial:
		out.Number, err = c.dial(ctx, string(in.GetValue()))
	case l == nil:
		err = errors.New("the call that had the feed has ended")
	default:
		err = c.serveSink(ctx, l, call.Op, in, out)
	}
	out.Error = encodeError(err)
	body, err := proto.Marshal(out)
	return &plugins.HostReply{Body: body}, err
}

// serveSink calls a function of a lent Sink, and puts its results in out.
func (c *child) serveSink(ctx context.Context, l *loan, op string, in, out *envelope) (err error) {
	for _, m := range in.GetMessages() {
		disarm(l.feed, m)
	}
	switch {
	case op == opProcess && l.feed.Trigger != nil:
		out.Settles, err = l.process(ctx, in)
	case op == opPolicy:
		out.Value, err = json.Marshal(l.sink.Policy())
	case op == opCheckpoint:
		var at Checkpoint
		at, err = l.sink.Checkpoint(ctx)
		out.Value = at.Value
		out.Number = at.Revision
	case op == opCommit:
		out.Number, err = l.sink.Commit(ctx, Checkpoint{in.GetValue(), in.GetNumber()}, in.GetMessages()...)
	case op == opBury && len(in.GetMessages()) == 1 && len(in.GetSettles()) == 1:
		claim := in.GetSettles()[0]
		lease := &eventspb.Lease{Queue: l.feed.StoredName(), Seq: claim.GetLease().GetSeq(), Attempt: claim.GetLease().GetAttempt()}
		err = l.sink.Bury(ctx, in.GetMessages()[0], &eventspb.Settle{Lease: lease, Verdict: claim.GetVerdict(), Reason: printable.Text(claim.GetReason(), 4<<10)})
	case op == opReport:
		l.sink.Report(string(in.GetValue()), decodeError(in.GetError()))
	case op == opIncident && in.GetError() != nil:
		err = l.sink.Incident(ctx, decodeError(in.GetError()))
	default:
		err = fmt.Errorf("%w: operation %.20q", ErrRefused, op)
	}
	return err
}

// process runs the tasks in a message. They are revoked if the process cancels the call, or ends.
func (l *loan) process(ctx context.Context, in *envelope) ([]*eventspb.Settle, error) {
	w, err := decodeTasks(in, l.feed)
	if err != nil || len(w.Tasks) == 0 {
		return nil, err
	}
	for _, t := range w.Tasks {
		t.Revoked = ctx
	}
	l.busy.Add(1)
	defer l.busy.Add(-1)
	defer l.served.Add(1)
	verdicts, err := l.sink.Process(w)
	if !slices.ContainsFunc(verdicts, func(v *eventspb.Settle) bool { return v.GetVerdict() != eventspb.Verdict_VERDICT_DONE }) {
		return nil, err
	}
	for i, v := range verdicts {
		verdicts[i] = &eventspb.Settle{Verdict: v.GetVerdict(), DelayMs: v.GetDelayMs(), Reason: v.GetReason(), FailedOn: v.GetFailedOn()}
	}
	return verdicts, err
}

// disarm removes from a message all that could read another app's blob, name another caller or
// steer the delivery.
func disarm(f *Feed, m *eventspb.Message) {
	m.Blob = ""
	m.BlobBytes = 0
	m.Pieces = nil
	m.Sha256 = nil
	m.Input = nil
	m.Output = nil
	m.Id = strings.ReplaceAll(m.Id, ",", "_") // or it would shift the other IDs in a batch's list
	_, named := m.Attributes[events.AttrCaller]
	maps.DeleteFunc(m.Attributes, func(name, _ string) bool { return !events.Portable(name) })
	if named {
		m.Attributes[events.AttrCaller] = "connection/" + f.Connection
	}
}

// dial connects to an address that the app may reach, and passes the process a Unix socket that
// leads there. With the TCP socket itself, the process could disconnect it and connect it anywhere.
func (c *child) dial(ctx context.Context, address string) (number uint64, err error) {
	defer func() {
		if err != nil {
			c.sockets.Add(-1)
		}
	}()
	if c.sockets.Add(1) > maxSockets {
		return 0, fmt.Errorf("%w: a connection may have %d sockets on each node; spread its triggers over more connections", errdefs.ErrOverloaded, maxSockets)
	}
	release, err := c.remote.m.cfg.Budget.Reserve(c.share, 2*relayBuffer)
	if err != nil {
		return 0, err
	}
	server, err := c.remote.m.cfg.Dial(ctx, c.remote.connection, printable.Text(address, maxText))
	if err != nil {
		release()
		return 0, err
	}
	ours, theirs, err := plugins.Pair()
	if err != nil {
		release()
		return 0, errors.Join(err, server.Close())
	}
	c.work.Go(func() {
		defer c.sockets.Add(-1)
		defer release()
		relay(c.ctx, server, ours)
	})
	c.passing.Lock()
	defer c.passing.Unlock()
	c.passed++
	_ = c.process.SendSocket(theirs) // fails only if the process has ended
	return c.passed, nil
}

// relay copies between a server and the process until either has closed its end, or ctx is done.
func relay(ctx context.Context, server, process net.Conn) {
	end := func() {
		_ = server.Close()
		_ = process.Close()
	}
	defer context.AfterFunc(ctx, end)()
	var other sync.WaitGroup
	defer other.Wait()
	// The wrappers also avoid splice(2), which would take four more descriptors.
	other.Go(func() {
		_, _ = io.CopyBuffer(struct{ io.Writer }{process}, struct{ io.Reader }{server}, make([]byte, relayBuffer))
		end()
	})
	_, _ = io.CopyBuffer(timeoutWriter{server}, struct{ io.Reader }{process}, make([]byte, relayBuffer))
	end()
}

// timeoutWriter fails a write that blocks for a minute. A blocked relay would not notice that the
// process has given up.
type timeoutWriter struct{ conn net.Conn }

func (w timeoutWriter) Write(b []byte) (int, error) {
	_ = w.conn.SetWriteDeadline(time.Now().Add(time.Minute)) // Write reports a closed connection
	return w.conn.Write(b)
}
