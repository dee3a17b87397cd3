package scale

import "errors"

// ErrBacklogged refuses an event that has come without a place and finds none free, or for which no instance can start.
var ErrBacklogged = errors.New("enough calls are running")

// errOverloaded refuses a client's call while the queue is kept short.
var errOverloaded = &QueueFullError{"calls keep arriving faster than they finish"}

// QueueFullError refuses a call because the queue has reached a limit. Another node may have room.
type QueueFullError struct {
	// Reason names the limit.
	Reason string
}

// Error returns the reason.
func (e *QueueFullError) Error() string { return e.Reason }
