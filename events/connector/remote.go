package connector

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/connector/connectorpb"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/printable"
)

// crashMemory is how long the status shows a crash. It exceeds maxRestart, so that a process
// that keeps crashing never looks healthy.
const crashMemory = 3 * maxRestart

// remote is the node's Client for any engine. It passes each call to the connection's process,
// which it starts at the first call and, with backoff, at the first after a crash.
type remote struct {
	m          *Manager
	connection *clusterpb.Connection
	login      *connectorpb.Envelope_Login
	turn       chan struct{} // capacity 1; held while child is read or replaced
	child      *child        // may be nil

	mu      sync.Mutex
	crash   error     // the latest; guarded by mu
	crashed time.Time // guarded by mu
	crashes int       // in a row; guarded by mu
}

var _ interface {
	Client
	Producer
	Receiver
	Outbox
} = (*remote)(nil)

func (m *Manager) newRemote(c *clusterpb.Connection, login *connectorpb.Envelope_Login) Client {
	return &remote{m: m, connection: c, login: login, turn: make(chan struct{}, 1)}
}

// start returns the running process.
func (r *remote) start(ctx context.Context) (*child, error) {
	select {
	case r.turn <- struct{}{}:
		defer func() { <-r.turn }()
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: its connector is still starting: %w", errdefs.ErrOverloaded, ctx.Err())
	}
	if r.child != nil {
		select {
		case <-r.child.process.Done():
			<-r.child.gone // its calls of functions have ended, and the crash is recorded
		default:
			return r.child, nil
		}
	}
	r.mu.Lock()
	crash := r.crash
	due := r.crashed.Add(backoff.Exponential(minRestart, maxRestart, max(r.crashes-1, 0)))
	r.mu.Unlock()
	if time.Now().Before(due) {
		return nil, crash
	}
	var err error
	r.child, err = startChild(ctx, r)
	return r.child, err
}

// noteCrash records why the process has ended.
func (r *remote) noteCrash(cause error) error {
	err := errdefs.WithRemedy(errdefs.New(errdefs.ErrOverloaded, "its connector "+printable.Text(cause.Error(), maxText)),
		"if this repeats, check that the address is the right one and that the server is healthy, or delete the connection")
	r.m.log.Warn().Err(cause).Str("connection", r.connection.GetApp()+"/"+r.connection.GetName()).Msg("connector failed")
	r.m.restarts.WithLabelValues(r.connection.GetApp(), r.connection.GetName()).Inc()
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.crashed) > crashMemory {
		r.crashes = 0
	}
	r.crash = err
	r.crashed = time.Now()
	r.crashes = r.crashes + 1
	return err
}

// recentCrash returns the latest crash and how much longer the status should show it, or nil.
func (r *remote) recentCrash() (time.Duration, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if left := crashMemory - time.Since(r.crashed); left > 0 {
		return left, r.crash
	}
	return 0, nil
}

// call runs an operation for f. f and sink may be nil.
func (r *remote) call(ctx context.Context, op string, f *Feed, sink *Sink, in *envelope) (*envelope, error) {
	c, err := r.start(ctx)
	if err != nil {
		return nil, err
	}
	if f != nil {
		in.Trigger = f.Trigger
		in.Source = f.Source
	}
	return c.call(ctx, op, f, sink, in)
}

// Check implements [Client].
func (r *remote) Check(ctx context.Context, f *Feed) error {
	_, err := r.call(ctx, opCheck, f, nil, new(envelope))
	if _, crash := r.recentCrash(); f == nil && crash != nil {
		return crash
	}
	return err
}

// Consume implements [Client].
func (r *remote) Consume(ctx context.Context, f *Feed, sink Sink) error {
	const part = "connector" // the engine soon clears the error of the previous Consume
	left, crash := r.recentCrash()
	sink.Report(part, crash)
	if crash != nil {
		defer time.AfterFunc(left, func() { sink.Report(part, nil) }).Stop()
	}
	_, err := r.call(ctx, opConsume, f, &sink, new(envelope))
	return err
}

// Lag implements [Client].
func (r *remote) Lag(ctx context.Context, f *Feed) (uint64, error) {
	out, err := r.call(ctx, opLag, f, nil, new(envelope))
	return out.GetNumber(), err
}

// Release implements [Client].
func (r *remote) Release(ctx context.Context, f *Feed) error {
	_, err := r.call(ctx, opRelease, f, nil, new(envelope))
	return err
}

// Append implements [Producer].
func (r *remote) Append(ctx context.Context, f *Feed, txn *eventspb.Txn, messages []*eventspb.Message) ([]*eventspb.Receipt, error) {
	for _, a := range txn.GetAppends() {
		a.Message = nil // messages has it
	}
	out, err := r.call(ctx, opAppend, f, nil, &envelope{Txn: txn, Messages: messages})
	if err != nil {
		return nil, err
	} else if len(out.GetReceipts()) != len(messages) {
		return nil, fmt.Errorf("%w: its connector confirmed %d of %d messages", errdefs.ErrOutcomeUnknown, len(out.GetReceipts()), len(messages))
	}
	return out.GetReceipts(), nil
}

// Lease implements [Receiver].
func (r *remote) Lease(ctx context.Context, f *Feed, req *eventspb.LeaseRequest, sink Sink) ([]*events.Work, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(req.GetWaitMs())*time.Millisecond+checkTimeout)
	defer cancel()
	out, err := r.call(ctx, opLease, f, &sink, &envelope{LeaseRequest: req})
	if err != nil || out.GetObjects() == 0 {
		return nil, err
	}
	w, err := decodeTasks(out, f)
	if err != nil || len(w.Tasks) > int(max(req.GetMax(), 1)) {
		return nil, errors.New("its connector did not return the messages that were asked for")
	}
	return []*events.Work{w}, nil
}

// Extend implements [Receiver].
func (r *remote) Extend(ctx context.Context, f *Feed, lease *eventspb.Lease, timeout time.Duration) error {
	return r.answer(ctx, opExtend, f, nil, &eventspb.Settle{Lease: lease, DelayMs: timeout.Milliseconds()})
}

// Settle implements [Receiver].
func (r *remote) Settle(ctx context.Context, f *Feed, s *eventspb.Settle, sink Sink) error {
	return r.answer(ctx, opSettle, f, &sink, s)
}

func (r *remote) answer(ctx context.Context, op string, f *Feed, sink *Sink, s *eventspb.Settle) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	_, err := r.call(ctx, op, f, sink, &envelope{Settles: []*eventspb.Settle{s}})
	return err
}

// Rows implements [Outbox].
func (r *remote) Rows(ctx context.Context, f *Feed, q RowQuery) ([]*Row, error) {
	encoded, _ := json.Marshal(q) // numbers and strings
	out, err := r.call(ctx, opRows, f, nil, &envelope{Value: encoded})
	return out.GetRows(), err
}

// Close implements [Client]. It kills the process.
func (r *remote) Close() {
	r.turn <- struct{}{}
	defer func() { <-r.turn }()
	if r.child != nil {
		r.child.kill(errClosed)
		<-r.child.gone
	}
}
