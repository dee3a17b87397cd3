package peer

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

const (
	// tetherHold is how long an exclusive call may run after this node sent the last ping that its
	// caller answered. The rest of events.StopTime is for the executor to cancel and kill it.
	tetherHold = events.StopTime - 3*time.Second
	// tetherEvery is the interval of those pings.
	tetherEvery = 500 * time.Millisecond
)

// tether ties the exclusive calls of an inbound connection to their caller, which holds their
// leases. A reply to a ping cannot overtake a CANCEL, and a caller that has died or closed the
// connection sends none. So a call is cancelled within tetherHold after its caller gives it
// up, however long the network delays either side's frames.
type tether struct {
	session *frame.Session
	from    state.NodeID
	turn    chan struct{} // holds a value during a ping
	// answered is when the last ping was sent that got a reply, or nil.
	answered atomic.Pointer[time.Time]
}

// confirm returns a recent time at which the caller still used the connection, or nil.
func (t *tether) confirm(ctx context.Context) *time.Time {
	recent := func() bool {
		at := t.answered.Load()
		return at != nil && time.Since(*at) < tetherEvery
	}
	if recent() {
		return t.answered.Load()
	}
	select {
	case t.turn <- struct{}{}:
		defer func() { <-t.turn }()
	case <-ctx.Done():
		return nil
	}
	if sent := time.Now(); !recent() {
		answer, err := t.session.Call(ctx, frame.HostCallRequest, &frame.HostRequest{Op: opPing}, nil)
		if err != nil {
			return nil
		}
		answer.Release() // even a refusal will do
		t.answered.Store(&sent)
	}
	return t.answered.Load()
}

// runExclusive runs a call for as long as its caller answers. It buffers a stream, so that the
// reply proves that the handler has stopped.
func (l *Link) runExclusive(ctx context.Context, t *tether, call *plugins.Call) (*plugins.Result, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	expiry := time.AfterFunc(tetherHold, cancel)
	defer expiry.Stop()
	renew := func() bool {
		at := t.confirm(ctx)
		if at != nil {
			expiry.Reset(tetherHold - time.Since(*at))
		}
		return at != nil
	}
	if !renew() { // the call may have been in transit for any length of time
		return nil, &RefusedError{Code: codeNotStarted, Message: "the node that holds the event's lease does not respond"}
	}
	defer time.AfterFunc(tetherEvery, func() { // ends with ctx
		for renew() && backoff.Sleep(ctx, tetherEvery) {
		}
	}).Stop()
	reply, err := l.cfg.Handler(ctx, t.from, call)
	if err == nil && reply != nil && reply.Stream != nil {
		reply.Body, err = reply.ReadAll(int64(l.cfg.BodyMax))
		_ = reply.Stream.Close() // ReadAll has reported any error
		reply.Stream = nil
	}
	return reply, err
}

// awaitStop waits until an exclusive call that failed on s has stopped on the other node.
func (l *Link) awaitStop(s *frame.Session, err error) {
	if errors.Is(err, ErrNotStarted) {
		return
	}
	stopped := time.After(events.StopTime)
	if canceled, ok := errors.AsType[*frame.CanceledError](err); ok {
		select {
		case <-canceled.Settled():
			if s.Err() == nil {
				return
			}
		case <-stopped:
			return
		}
	}
	select {
	case <-stopped:
	case <-l.ctx.Done():
	}
}
