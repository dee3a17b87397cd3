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
	"github.com/covey-dev/covey/internal/rpcwait"
)

// minSearchBackoff and maxSearchBackoff bound the delay between attempts to find the leader.
const minSearchBackoff, maxSearchBackoff = 10 * time.Millisecond, 250 * time.Millisecond

// finder finds and caches the leader.
type finder struct {
	broker *Broker
	last   atomic.Pointer[string]
}

// atLeader is [raftgroup.Group.AtLeader] for the events group.
func (f *finder) atLeader(ctx context.Context, longPoll bool, attempt func(ctx context.Context, node string) (retry bool, err error)) (gaveUp bool, _ error) {
	return f.broker.group.AtLeader(ctx, raftgroup.Request{
		Find: f.find, LongPoll: longPoll, Backoff: backoff.New(minSearchBackoff, maxSearchBackoff),
		Attempt: func(ctx context.Context, node raftgroup.NodeID) (bool, error) {
			retry, err := attempt(ctx, string(node))
			if err == nil {
				f.last.Store(new(string(node)))
			} else if retry {
				f.last.Store(nil)
			}
			return retry, err
		},
	})
}

func (f *finder) find() raftgroup.NodeID {
	last := cmp.Or(f.last.Load(), new(""))
	return f.broker.group.FindLeader(raftgroup.NodeID(*last))
}

// connect returns a client for the node of an attempt. An error means that nothing was sent.
func (f *finder) connect(ctx context.Context, node string) (eventspb.EventsClient, error) {
	if node == "" {
		return nil, notLeader("")
	}
	client, err := f.broker.dial(ctx, node)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", events.ErrUnavailable, err)
	}
	return client, nil
}

// callTimeout is how long a call without a deadline waits for its response to begin.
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
		ctx, cancel = rpcwait.WithTimeout(ctx, callTimeout, nil)
		defer cancel()
	}
	gaveUp, err := f.atLeader(ctx, longPoll, func(ctx context.Context, node string) (bool, error) {
		client, err := f.connect(ctx, node)
		if err == nil {
			err = errorCodec().FromStatus(rpc(ctx, client))
		}
		return unanswered(err), err
	})
	if gaveUp {
		return fmt.Errorf("%w: %w", events.ErrUnavailable, context.Cause(ctx))
	}
	return err
}

// unanswered reports whether err means that no leader has answered.
func unanswered(err error) bool { return errors.Is(err, events.ErrUnavailable) || responseLost(err) }

// responseLost reports whether err leaves it unknown if the request arrived.
func responseLost(err error) bool {
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		return true
	default:
		return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
	}
}
