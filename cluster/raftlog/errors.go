package raftlog

import (
	"errors"

	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/integrity"
)

// ErrHalted means that this member's DiskFSM failed to apply an entry. The member
// stops applying and gives up leadership, but still serves reads of its old state.
// It tries again after a restart, for example with a newer build or another disk.
var ErrHalted = errors.New("this member stopped applying the log")

// ErrConflicting is returned by Open after Store.MarkConflicting. It is damage for which the disk is not to blame.
var ErrConflicting = errdefs.New(integrity.ErrDamaged, "its log conflicts with the leader's snapshot")
