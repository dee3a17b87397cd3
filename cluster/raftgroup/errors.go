package raftgroup

import (
	"errors"
	"fmt"

	"github.com/covey-dev/covey/cluster/raftlog"
	"github.com/covey-dev/covey/internal/errdefs"
)

var (
	// ErrNoQuorum is wrapped by the cause of a context that WhileLed canceled.
	ErrNoQuorum   = errdefs.New(errdefs.ErrNoQuorum, "there is no quorum, because a majority of the voters is unreachable; see `covey node list`")
	errOverloaded = errdefs.New(errdefs.ErrOverloaded, "too many proposals or reads are in flight")

	// ErrClosed is returned after Close, or before Run.
	ErrClosed = errors.New("group is closed")

	// ErrNotLeader is wrapped by every NotLeaderError, for callers that need no
	// address.
	ErrNotLeader = errors.New("not the leader")

	// ErrBootstrapped is returned by Bootstrap when the directory already holds a
	// group.
	ErrBootstrapped = errors.New("group already exists")

	// ErrEmpty is returned by Recover if this node never received a log or a snapshot.
	ErrEmpty = errors.New("directory holds no group")

	// ErrNoSnapshot is returned when no snapshot was ever taken.
	ErrNoSnapshot = errors.New("no snapshot")

	// ErrConflictingLog is returned by Run if the member must start over. Close the group and open it
	// again, which leads to Repair.
	ErrConflictingLog = raftlog.ErrConflicting

	// ErrNoRepair is returned by Repair if no leader removed the damaged member. Start the
	// other nodes and try again.
	ErrNoRepair = errors.New("no quorum of healthy nodes is available to replace this replica")
)

// NotLeaderError means that a proposal was not started because this node is not the
// leader. ID is the leader, or empty if none is known.
type NotLeaderError struct {
	ID   NodeID
	Addr string
}

// Error describes the leader.
func (e *NotLeaderError) Error() string {
	if e.ID == "" {
		return "not the leader; no leader is known"
	}
	return fmt.Sprintf("not the leader; the leader is %s at %s", e.ID, e.Addr)
}

// Unwrap returns ErrNotLeader.
func (e *NotLeaderError) Unwrap() error { return ErrNotLeader }
