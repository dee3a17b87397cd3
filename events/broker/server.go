package broker

import (
	"context"
	"fmt"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/rpcerr"
)

// server implements the Events service on top of the local leader, if there is one.
type server struct {
	eventspb.UnimplementedEventsServer

	broker *Broker
}

var _ eventspb.EventsServer = (*server)(nil)

// onLeader runs f on the local leader and converts errors to gRPC statuses.
func onLeader[R any](s *server, f func(l *leader) (R, error)) (R, error) {
	l, err := s.broker.leadership()
	if err != nil {
		var none R
		return none, errorCodec().ToStatus(err)
	}
	res, err := f(l)
	return res, errorCodec().ToStatus(unavailable(err))
}

// Commit implements eventspb.EventsServer.
func (s *server) Commit(ctx context.Context, req *eventspb.CommitRequest) (*eventspb.CommitResponse, error) {
	return onLeader(s, func(l *leader) (*eventspb.CommitResponse, error) {
		results, err := l.commit(ctx, req.GetTxns())
		return &eventspb.CommitResponse{Results: results}, err
	})
}

// Lease implements eventspb.EventsServer.
func (s *server) Lease(ctx context.Context, req *eventspb.LeaseRequest) (*eventspb.LeaseResponse, error) {
	return onLeader(s, func(l *leader) (*eventspb.LeaseResponse, error) { return l.lease(ctx, s.broker.caller(ctx), req) })
}

// Renew implements eventspb.EventsServer.
func (s *server) Renew(ctx context.Context, req *eventspb.RenewRequest) (*eventspb.RenewResponse, error) {
	return onLeader(s, func(l *leader) (*eventspb.RenewResponse, error) {
		if req.GetAfterReports() {
			if err := l.awaitReports(ctx); err != nil {
				return nil, err
			}
		}
		if len(req.GetLeases()) > 0 { // a deposed leader must not extend them
			if err := l.proposer.readBarrier(ctx); err != nil {
				return nil, err
			}
		}
		var res *eventspb.RenewResponse
		err := l.leases.do(ctx, func() { res = l.leases.renew(s.broker.caller(ctx), req) })
		if err != nil {
			return nil, err // the posted function may still write res
		}
		return res, nil
	})
}

// Read implements eventspb.EventsServer.
func (s *server) Read(ctx context.Context, req *eventspb.ReadRequest) (*eventspb.ReadResponse, error) {
	return onLeader(s, func(l *leader) (*eventspb.ReadResponse, error) { return l.read(ctx, req) })
}

// Get implements eventspb.EventsServer.
func (s *server) Get(ctx context.Context, req *eventspb.GetRequest) (*eventspb.GetResponse, error) {
	return onLeader(s, func(l *leader) (*eventspb.GetResponse, error) {
		if len(req.GetNames()) == 0 {
			item, err := l.get(ctx, req)
			return &eventspb.GetResponse{Item: item}, err
		}
		return l.getMany(ctx, req)
	})
}

// EndTurn implements eventspb.EventsServer.
func (s *server) EndTurn(_ context.Context, req *eventspb.EndTurnRequest) (*eventspb.EndTurnResponse, error) {
	return onLeader(s, func(l *leader) (*eventspb.EndTurnResponse, error) {
		l.turns.end(req.GetWriter())
		return &eventspb.EndTurnResponse{}, nil
	})
}

// Range implements eventspb.EventsServer.
func (s *server) Range(ctx context.Context, req *eventspb.RangeRequest) (*eventspb.RangeResponse, error) {
	return onLeader(s, func(l *leader) (*eventspb.RangeResponse, error) {
		if err := l.beginRead(ctx, req.GetKeyspace()); err != nil {
			return nil, err
		}
		return l.store.Range(req)
	})
}

// Inspect implements eventspb.EventsServer.
func (s *server) Inspect(ctx context.Context, req *eventspb.InspectRequest) (*eventspb.InspectResponse, error) {
	return onLeader(s, func(l *leader) (*eventspb.InspectResponse, error) {
		if req.GetSizesOf() == "" {
			res, err := l.inspect(ctx, req.GetPrefix())
			queues := res.GetQueues() // sorted, so an exact match comes first
			if req.GetUpcoming() != nil && len(queues) > 0 && queues[0].GetQueue() == req.GetPrefix() {
				l.upcoming.announce(req.GetPrefix(), req.GetUpcoming(), l.cfg.clock.Now())
			}
			l.addUpcoming(queues)
			if err == nil && req.GetFailing() {
				var failing map[string]*eventspb.Failing
				failing, res.FailingTruncated, err = l.store.Failing(l.cfg.clock.Now().UnixMilli())
				for _, q := range queues {
					q.Failing = failing[q.GetQueue()]
				}
			}
			return res, err
		}
		if err := l.proposer.readBarrier(ctx); err != nil {
			return nil, err
		}
		sizes, err := l.store.Sizes(req.GetSizesOf())
		return &eventspb.InspectResponse{Sizes: sizes}, err
	})
}

// Browse implements eventspb.EventsServer.
func (s *server) Browse(ctx context.Context, req *eventspb.BrowseRequest) (*eventspb.BrowseResponse, error) {
	return onLeader(s, func(l *leader) (*eventspb.BrowseResponse, error) {
		if req.GetWaitMs() > 0 {
			if gone, err := l.await(ctx, req); gone || err != nil {
				return &eventspb.BrowseResponse{}, err
			}
		}
		return l.browse(ctx, req)
	})
}

// Cancel implements eventspb.EventsServer.
func (s *server) Cancel(ctx context.Context, req *eventspb.CancelRequest) (*eventspb.CancelResponse, error) {
	return onLeader(s, func(l *leader) (*eventspb.CancelResponse, error) {
		found, err := l.cancel(ctx, req.GetPrefix(), req.GetId())
		return &eventspb.CancelResponse{Message: found}, err
	})
}

// Referrers implements eventspb.EventsServer.
func (s *server) Referrers(ctx context.Context, req *eventspb.ReferrersRequest) (*eventspb.ReferrersResponse, error) {
	return onLeader(s, func(l *leader) (*eventspb.ReferrersResponse, error) {
		if err := l.proposer.readBarrier(ctx); err != nil {
			return nil, err
		}
		return l.store.Referrers(req)
	})
}

// blobsPage is the number of digests per response.
const blobsPage = 10_000

// Blobs implements eventspb.EventsServer.
func (s *server) Blobs(ctx context.Context, req *eventspb.BlobsRequest) (*eventspb.BlobsResponse, error) {
	return onLeader(s, func(l *leader) (*eventspb.BlobsResponse, error) {
		if err := l.proposer.readBarrier(ctx); err != nil {
			return nil, err
		}
		digests, transient, err := l.store.Blobs(req.GetAfter(), blobsPage)
		return &eventspb.BlobsResponse{Digests: digests, Transient: transient}, err
	})
}

// Holding implements eventspb.EventsServer. Every node serves it, not only the leader.
func (s *server) Holding(ctx context.Context, req *eventspb.HoldingRequest) (*eventspb.HoldingResponse, error) {
	return s.broker.held.report(req.GetTerm(), s.broker.caller(ctx)), nil
}

// localClient calls the server in the same process.
type localClient struct{ server eventspb.EventsServer }

var _ eventspb.EventsClient = localClient{}

// Commit implements eventspb.EventsClient.
func (c localClient) Commit(ctx context.Context, req *eventspb.CommitRequest, _ ...grpc.CallOption) (*eventspb.CommitResponse, error) {
	return c.server.Commit(ctx, req)
}

// Lease implements eventspb.EventsClient.
func (c localClient) Lease(ctx context.Context, req *eventspb.LeaseRequest, _ ...grpc.CallOption) (*eventspb.LeaseResponse, error) {
	return c.server.Lease(ctx, req)
}

// Renew implements eventspb.EventsClient.
func (c localClient) Renew(ctx context.Context, req *eventspb.RenewRequest, _ ...grpc.CallOption) (*eventspb.RenewResponse, error) {
	return c.server.Renew(ctx, req)
}

// Read implements eventspb.EventsClient.
func (c localClient) Read(ctx context.Context, req *eventspb.ReadRequest, _ ...grpc.CallOption) (*eventspb.ReadResponse, error) {
	return c.server.Read(ctx, req)
}

// Get implements eventspb.EventsClient.
func (c localClient) Get(ctx context.Context, req *eventspb.GetRequest, _ ...grpc.CallOption) (*eventspb.GetResponse, error) {
	return c.server.Get(ctx, req)
}

// EndTurn implements eventspb.EventsClient.
func (c localClient) EndTurn(ctx context.Context, req *eventspb.EndTurnRequest, _ ...grpc.CallOption) (*eventspb.EndTurnResponse, error) {
	return c.server.EndTurn(ctx, req)
}

// Range implements eventspb.EventsClient.
func (c localClient) Range(ctx context.Context, req *eventspb.RangeRequest, _ ...grpc.CallOption) (*eventspb.RangeResponse, error) {
	return c.server.Range(ctx, req)
}

// Inspect implements eventspb.EventsClient.
func (c localClient) Inspect(ctx context.Context, req *eventspb.InspectRequest, _ ...grpc.CallOption) (*eventspb.InspectResponse, error) {
	return c.server.Inspect(ctx, req)
}

// Browse implements eventspb.EventsClient.
func (c localClient) Browse(ctx context.Context, req *eventspb.BrowseRequest, _ ...grpc.CallOption) (*eventspb.BrowseResponse, error) {
	return c.server.Browse(ctx, req)
}

// Cancel implements eventspb.EventsClient.
func (c localClient) Cancel(ctx context.Context, req *eventspb.CancelRequest, _ ...grpc.CallOption) (*eventspb.CancelResponse, error) {
	return c.server.Cancel(ctx, req)
}

// CountGroup implements eventspb.EventsClient.
func (c localClient) CountGroup(ctx context.Context, req *eventspb.CountGroupRequest, _ ...grpc.CallOption) (*eventspb.CountGroupResponse, error) {
	return c.server.CountGroup(ctx, req)
}

// Holding implements eventspb.EventsClient.
func (c localClient) Holding(ctx context.Context, req *eventspb.HoldingRequest, _ ...grpc.CallOption) (*eventspb.HoldingResponse, error) {
	return c.server.Holding(ctx, req)
}

// Referrers implements eventspb.EventsClient.
func (c localClient) Referrers(ctx context.Context, req *eventspb.ReferrersRequest, _ ...grpc.CallOption) (*eventspb.ReferrersResponse, error) {
	return c.server.Referrers(ctx, req)
}

// Blobs implements eventspb.EventsClient.
func (c localClient) Blobs(ctx context.Context, req *eventspb.BlobsRequest, _ ...grpc.CallOption) (*eventspb.BlobsResponse, error) {
	return c.server.Blobs(ctx, req)
}

// notLeader returns the error that redirects a caller to the leader, which may be empty
// if unknown.
func notLeader(leader string) error {
	return &rpcerr.NotLeaderError{Leader: leader, Err: events.ErrUnavailable}
}

// errorCodec lists the errors that keep their identity between nodes.
var errorCodec = sync.OnceValue(func() rpcerr.Codec {
	return rpcerr.Codec{Domain: "covey.events", Kinds: []rpcerr.Kind{
		{Reason: "OUTCOME_UNKNOWN", Code: codes.Aborted, Err: errdefs.ErrOutcomeUnknown},
		{Reason: "OVERLOADED", Code: codes.ResourceExhausted, Err: errdefs.ErrOverloaded},
		{Reason: "DISK_FULL", Code: codes.ResourceExhausted, Err: errdefs.ErrDiskFull},
		{Reason: "NOT_FOUND", Code: codes.NotFound, Err: events.ErrNotFound},
		{Reason: "DELETED", Code: codes.NotFound, Err: events.ErrDeleted},
		{Reason: "INVALID", Code: codes.InvalidArgument, Err: events.ErrInvalid},
		{Reason: rpcerr.NotLeader, Code: codes.Unavailable, Err: events.ErrUnavailable},
	}}
})

// refusal converts a Refusal to the matching error from package events.
func refusal(r *eventspb.Refusal) error {
	switch r.GetCode() {
	case eventspb.RefusalCode_REFUSAL_CODE_CONDITION:
		return &events.ConditionError{Index: int(r.GetCondition()), Item: r.GetItem()}
	case eventspb.RefusalCode_REFUSAL_CODE_DELETED:
		return fmt.Errorf("%s: %w", r.GetMessage(), events.ErrDeleted)
	case eventspb.RefusalCode_REFUSAL_CODE_LEASE:
		return errdefs.New(events.ErrLeaseLost, r.GetMessage())
	default:
		return errdefs.New(events.ErrInvalid, r.GetMessage())
	}
}
