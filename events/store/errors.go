package store

import (
	"errors"
	"fmt"
)

var (
	// ErrUndecodable is wrapped by the HaltError of a damaged entry or file.
	ErrUndecodable = errors.New("undecodable")
	// ErrTooNew is wrapped by the HaltError of what a newer release wrote. The cure is to
	// upgrade this node.
	ErrTooNew = errors.New("written by a newer release")
)

// HaltError says that a member cannot go on applying the log, where and why. It must not
// skip the entry; reads of the last state go on.
type HaltError struct {
	// Index of the entry; 0 for the file itself.
	Index uint64
	// Err wraps ErrUndecodable or ErrTooNew.
	Err error
}

// Error names the entry.
func (e *HaltError) Error() string {
	if e.Index == 0 {
		return fmt.Sprintf("read the events' state: %v", e.Err)
	}
	return fmt.Sprintf("apply events entry %d: %v", e.Index, e.Err)
}

// Unwrap returns Err.
func (e *HaltError) Unwrap() error { return e.Err }
