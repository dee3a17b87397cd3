package peernet

import (
	"errors"
)

var (
	// ErrUnknownProtocol is returned when none of the protocols offered in a handshake
	// has a listener.
	ErrUnknownProtocol = errors.New("no listener for the protocol")
	// ErrWrongPeer means that a dial reached a different node than expected.
	ErrWrongPeer = errors.New("peer is not the expected node")
)
