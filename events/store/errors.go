package store

import (
	"errors"
	"fmt"
)

var (
	// ErrUndecodable is wrapped by the HaltError for a corrupt entry or file.
	ErrUndecodable = errors.New("undecodable")
	// ErrTooNew is wrapped by the HaltError for data written by a newer release.
	// Upgrade the node to fix it.
	ErrTooNew = errors.New("written by a newer release")
)

// HaltError reports where and why a replica had to stop applying the log. The entry
// must not be skipped. The last state remains readable.
type HaltError struct {
	// Index of the entry; 0 for the file itself.
	Index uint64
	// Err wraps ErrUndecodable or ErrTooNew.
	Err error
}

// Error names the entry.
func (e *HaltError) Error() string {
	if e.Index == 0 {
		return fmt.Sprintf("read event store: %v", e.Err)
	}
	return fmt.Sprintf("apply events entry %d: %v", e.Index, e.Err)
}

// Unwrap returns Err.
func (e *HaltError) Unwrap() error { return e.Err }
