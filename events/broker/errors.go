package broker

import (
	"google.golang.org/grpc/codes"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/rpcerr"
)

// notLeader returns the error that redirects a caller to the leader, which may be empty
// if unknown.
func notLeader(leader string) error {
	return &rpcerr.NotLeaderError{Leader: leader, Err: events.ErrUnavailable}
}

// errorCodec lists the errors that keep their identity between nodes.
func errorCodec() rpcerr.Codec {
	return rpcerr.Codec{Domain: "covey.events", Kinds: []rpcerr.Kind{
		{Reason: "OUTCOME_UNKNOWN", Code: codes.Aborted, Err: events.ErrOutcomeUnknown},
		{Reason: "OVERLOADED", Code: codes.ResourceExhausted, Err: events.ErrOverloaded},
		{Reason: "DISK_FULL", Code: codes.ResourceExhausted, Err: events.ErrDiskFull},
		{Reason: "NOT_FOUND", Code: codes.NotFound, Err: events.ErrNotFound},
		{Reason: "INVALID", Code: codes.InvalidArgument, Err: events.ErrInvalid},
		{Reason: rpcerr.NotLeader, Code: codes.Unavailable, Err: events.ErrUnavailable},
	}}
}

// toStatus converts an error for another node.
func toStatus(err error) error {
	if err == nil {
		return nil
	}
	return errorCodec().ToStatus(err)
}

// fromStatus converts an error from another node.
func fromStatus(err error) error {
	if err == nil {
		return nil
	}
	return errorCodec().FromStatus(err)
}

// refusal converts a Refusal to the matching error from package events.
func refusal(r *eventspb.Refusal) error {
	switch r.GetCode() {
	case eventspb.RefusalCode_REFUSAL_CODE_CONDITION:
		return &events.ConditionError{Index: int(r.GetCondition()), Item: r.GetItem()}
	case eventspb.RefusalCode_REFUSAL_CODE_LEASE:
		return rpcerr.WithMessage(events.ErrLeaseLost, r.GetMessage())
	default:
		return rpcerr.WithMessage(events.ErrInvalid, r.GetMessage())
	}
}
