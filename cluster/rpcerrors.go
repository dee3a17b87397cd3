package cluster

import (
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/internal/rpcerr"
)

// errorCodec lists the errors that keep their identity between nodes.
func errorCodec() rpcerr.Codec {
	return rpcerr.Codec{Domain: "covey.cluster", Kinds: []rpcerr.Kind{
		{Reason: rpcerr.NotLeader, Code: codes.FailedPrecondition},
		{Reason: "OVERLOADED", Code: codes.ResourceExhausted, Err: ErrOverloaded},
		{Reason: "OUTCOME_UNKNOWN", Code: codes.Aborted, Err: ErrOutcomeUnknown},
		{Reason: "DISK_FULL", Code: codes.ResourceExhausted, Err: ErrDiskFull},
		{Reason: "REMOVED", Code: codes.PermissionDenied, Err: ErrRemoved},
		{Reason: "NOT_HERE", Code: codes.FailedPrecondition, Err: ErrNotHere},
		{Reason: "BAD_CREDENTIAL", Code: codes.Unauthenticated, Err: ErrBadCredential},
		{Reason: "DENIED", Code: codes.PermissionDenied, Err: ErrDenied},
		{Reason: "NO_LEADER", Code: codes.Unavailable, Err: ErrNoLeader},
		{Reason: "TOO_LARGE", Code: codes.InvalidArgument, Err: ErrTooLarge},
		// A closed node did nothing, so its peers treat it as having no leader.
		{Reason: "NO_LEADER", Code: codes.Unavailable, Err: ErrClosed},
	}}
}

// toStatus converts an error for another node. A status from another service or from a
// third node passes through unchanged.
func toStatus(err error) error {
	if _, ok := status.FromError(err); ok {
		return err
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

// fromGroup turns an error of the Raft group into one of ours.
func fromGroup(err error) error {
	if e, ok := errors.AsType[*raftgroup.NotLeaderError](err); ok {
		return &rpcerr.NotLeaderError{Leader: string(e.ID)}
	}
	for _, k := range []struct{ from, to error }{
		{raftgroup.ErrOutcomeUnknown, ErrOutcomeUnknown},
		{raftgroup.ErrOverloaded, ErrOverloaded},
		{raftgroup.ErrDiskLow, ErrDiskFull},
		{raftgroup.ErrTooLarge, ErrTooLarge},
		{raftgroup.ErrClosed, ErrClosed},
	} {
		if errors.Is(err, k.from) {
			return rpcerr.WithMessage(k.to, err.Error())
		}
	}
	return err
}
