package cluster

import (
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/rpcerr"
)

var (
	// ErrNoLeader means that no leader was found before the context was done: the
	// control plane has no quorum, or this node is isolated. The command was not
	// proposed. Deployed functions keep running.
	ErrNoLeader = errdefs.New(errdefs.ErrNoLeader, "control plane has no leader")

	// ErrOldFormat means that another machine runs a build of an earlier data format, which cannot share a cluster with this one.
	ErrOldFormat = errdefs.New(errdefs.ErrConflict, "runs a build of an earlier data format; stop all nodes, install the same build on each, and start them again")

	// ErrRemoved means that the node was removed from the cluster and its ID is
	// barred. Wipe its data directory and join again.
	ErrRemoved = errdefs.New(errdefs.ErrConflict, "node was removed from the cluster")

	// ErrDeparted means that an ephemeral node has left the cluster, or was removed while it was
	// away. It wraps ErrRemoved. After [Forget], the machine can join again.
	ErrDeparted = errdefs.New(ErrRemoved, "ephemeral node is no longer a member")

	// errNotMember is a voter's answer to a key that is neither a member's nor barred.
	errNotMember = errors.New("node is not a member")

	// errNoRoom means that an ephemeral node can join only once another has departed. Unlike
	// ErrBadCredential, it is a reason to try again.
	errNoRoom = errors.New("no room for another ephemeral node")

	// ErrWouldLoseQuorum means that a node was not removed because too few of the
	// remaining voters are alive. Restore one of them first.
	ErrWouldLoseQuorum = errdefs.New(errdefs.ErrConflict, "the remaining voters would have no quorum")

	// ErrUnknownNode means that no member has that id.
	ErrUnknownNode = errdefs.New(errdefs.ErrNotFound, "no such node")

	// ErrUnreachable means that the node could not be reached at any known address.
	ErrUnreachable = errors.New("node is unreachable")

	// ErrExists means that the data directory already holds a node.
	ErrExists = errors.New("data directory already holds a node")

	// ErrCloned means that another process runs with a copy of this data directory.
	ErrCloned = errors.New("data directory was cloned")

	// ErrNotInitialized means that the data directory needs Init or Join first.
	ErrNotInitialized = errors.New("data directory holds no node")

	// ErrForeign means that the data directory or the token belongs to another
	// cluster.
	ErrForeign = errors.New("belongs to another cluster")

	// ErrLocked means that another process is using the data directory.
	ErrLocked = errors.New("data directory is in use by another process")

	// ErrBadCredential means that a join token is unknown, expired or used up.
	ErrBadCredential = errors.New("join token was rejected")

	// ErrNoDialBack means that a join was refused because of a firewall or a wrong advertised
	// address. The token was not used.
	ErrNoDialBack = errors.New("the cluster cannot connect to this machine")

	// ErrClosed is returned after Close.
	ErrClosed = errors.New("cluster is closed")

	// ErrTryAnother means that the caller should try another node. This one lacks the
	// CA key or the data that an observer requested.
	ErrTryAnother = errors.New("try another node")

	// ErrDenied means that the calling node is not authorized.
	ErrDenied = errors.New("node is not authorized")

	// ErrNotVoter means that the leader refused a command from this node, which changed nothing.
	// A management request meets it if the node loses its vote while it serves the request.
	ErrNotVoter = errdefs.New(errdefs.ErrNoLeader, "only a voter can make this change, and this node is not one now")

	// ErrTooNew means that the cluster's state requires a newer build. The node
	// serves reads from its last state until it is upgraded.
	ErrTooNew = errors.New("cluster runs a newer build than this node")
)

// errorCodec lists the errors that keep their identity between nodes.
func errorCodec() rpcerr.Codec {
	return rpcerr.Codec{Domain: "covey.cluster", Kinds: []rpcerr.Kind{
		{Reason: rpcerr.NotLeader, Code: codes.FailedPrecondition},
		{Reason: "OVERLOADED", Code: codes.ResourceExhausted, Err: errdefs.ErrOverloaded},
		{Reason: "OUTCOME_UNKNOWN", Code: codes.Aborted, Err: errdefs.ErrOutcomeUnknown},
		{Reason: "DISK_FULL", Code: codes.ResourceExhausted, Err: errdefs.ErrDiskFull},
		{Reason: "REMOVED", Code: codes.PermissionDenied, Err: ErrRemoved},
		{Reason: "NOT_MEMBER", Code: codes.NotFound, Err: errNotMember},
		{Reason: "NO_ROOM", Code: codes.ResourceExhausted, Err: errNoRoom},
		{Reason: "NOT_HERE", Code: codes.FailedPrecondition, Err: ErrTryAnother},
		{Reason: "BAD_CREDENTIAL", Code: codes.Unauthenticated, Err: ErrBadCredential},
		{Reason: "NO_DIAL_BACK", Code: codes.FailedPrecondition, Err: ErrNoDialBack},
		{Reason: "DENIED", Code: codes.PermissionDenied, Err: ErrDenied},
		{Reason: "NO_LEADER", Code: codes.Unavailable, Err: ErrNoLeader},
		{Reason: "TOO_LARGE", Code: codes.InvalidArgument, Err: errdefs.ErrTooLarge},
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
func fromStatus(err error) error { return errorCodec().FromStatus(err) }

// fromGroup converts a raftgroup error to this package's equivalent.
func fromGroup(err error) error {
	if e, ok := errors.AsType[*raftgroup.NotLeaderError](err); ok {
		return &rpcerr.NotLeaderError{Leader: string(e.ID)}
	}
	if errors.Is(err, raftgroup.ErrClosed) && !errors.Is(err, errdefs.ErrOutcomeUnknown) {
		return errdefs.New(ErrClosed, err.Error())
	}
	return err
}
