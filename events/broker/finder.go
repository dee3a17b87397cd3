package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/rpcerr"
)

const (
	// minSearchBackoff and maxSearchBackoff bound the delay between attempts to find
	// the leader.
	minSearchBackoff, maxSearchBackoff = 10 * time.Millisecond, 250 * time.Millisecond
	// maxRedirects is how many leader hints are followed without a backoff. After an
	// election, two nodes may point at each other.
	maxRedirects = 3
)

// finder finds and caches the leader.
type finder struct {
	broker *Broker
	last   atomic.Pointer[string]
}

// search is the state of one call's search for the leader.
type search struct {
	finder  *finder
	node    string // the node being tried
	hops    int
	backoff backoff.Backoff
}

func (f *finder) search() *search {
	return &search{finder: f, backoff: backoff.New(minSearchBackoff, maxSearchBackoff)}
}

// next returns a client for the next node to try. An error means that nothing was sent.
func (s *search) next(ctx context.Context) (eventspb.EventsClient, error) {
	if s.node == "" {
		last := cmp.Or(s.finder.last.Load(), new(""))
		s.node = string(s.finder.broker.group.FindLeader(raftgroup.NodeID(*last)))
	}
	if s.node == "" {
		return nil, notLeader("")
	}
	client, err := s.finder.broker.dial(ctx, s.node)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", events.ErrUnavailable, err)
	}
	return client, nil
}

// found caches the current node as the leader.
func (s *search) found() {
	if last := s.finder.last.Load(); last == nil || *last != s.node {
		s.finder.last.Store(&s.node)
	}
}

// retry follows the leader hint in err, or backs off if there is none. It returns false
// if ctx is done.
func (s *search) retry(ctx context.Context, err error) bool {
	s.finder.last.Store(nil)
	hint := ""
	if e, ok := errors.AsType[*rpcerr.NotLeaderError](err); ok && e.Leader != s.node {
		hint = e.Leader
	}
	if s.node = hint; hint != "" && s.hops < maxRedirects {
		s.hops++
		return ctx.Err() == nil
	}
	s.node, s.hops = "", 0
	return s.backoff.Wait(ctx)
}

// callTimeout applies to calls without a deadline.
const callTimeout = 15 * time.Second

// call is like poll, but gives up early without a quorum.
func (f *finder) call(ctx context.Context, rpc func(context.Context, eventspb.EventsClient) error) error {
	ctx, cancel := f.broker.group.WhileLed(ctx)
	defer cancel()
	return f.retry(ctx, false, rpc)
}

// poll retries an RPC until the leader responds or ctx is done. The RPC may wait on the
// leader, and must be safe to retry.
func (f *finder) poll(ctx context.Context, rpc func(context.Context, eventspb.EventsClient) error) error {
	return f.retry(ctx, true, rpc)
}

func (f *finder) retry(ctx context.Context, longPoll bool, rpc func(context.Context, eventspb.EventsClient) error) error {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, callTimeout)
		defer cancel()
	}
	for s := f.search(); ; {
		client, err := s.next(ctx)
		if err == nil {
			attempt, cancel := f.broker.group.WhileLeads(ctx, raftgroup.NodeID(s.node), longPoll)
			err = errorCodec().FromStatus(rpc(attempt, client))
			cancel()
		}
		if err == nil {
			s.found()
			return nil
		}
		if !errors.Is(err, events.ErrUnavailable) && !responseLost(err) {
			return err
		}
		if !s.retry(ctx, err) {
			return fmt.Errorf("%w: %w", events.ErrUnavailable, context.Cause(ctx))
		}
	}
}

// responseLost reports whether err leaves it unknown if the request arrived.
func responseLost(err error) bool {
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		return true
	default:
		return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
	}
}
