package raftlog

import (
	"errors"
)

// ErrHalted means that this member's DiskFSM failed to apply an entry. The member
// stops applying and gives up leadership, but still serves reads of its old state.
// It tries again after a restart, for example with a newer build or another disk.
var ErrHalted = errors.New("this member stopped applying the log")
