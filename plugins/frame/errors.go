package frame

import "errors"

var (
	// ErrNotStarted means that a call did not start and is safe to retry: it was
	// refused, or the connection failed before its last byte was written.
	ErrNotStarted = errors.New("call did not start")

	// ErrClosed means that the session has closed, for any reason. The call's outcome
	// is unknown unless the error also wraps ErrNotStarted.
	ErrClosed = errors.New("session closed")

	// ErrProtocol means that the peer violated the protocol. It closes the session.
	ErrProtocol = errors.New("protocol violation")

	// ErrTooLarge means that a head or body exceeds its limit.
	ErrTooLarge = errors.New("too large")
)
