package frame

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
)

// HeaderSize is the size of a frame header in bytes.
const HeaderSize = 16

// MaxPayload is the maximum payload of a frame. Larger bodies are split, which bounds
// both the time that a frame occupies a shared connection and the reader's allocation.
const MaxPayload = 1 << 20

// MaxHead is the largest encoded message head; it shares the first frame with the body.
const MaxHead = 1<<16 - 1

// ProtocolVersion is the protocol version that this package implements.
const ProtocolVersion = 1

// Handshake is the go-plugin handshake that a process prints on stdout to select frames on descriptor 3.
const Handshake = "1|2|fd|3|frames\n"

// Type is a frame type.
type Type uint8

// Frame types. The values are part of the protocol and must not change.
const (
	// Hello is each side's first frame. It carries versions and limits.
	Hello Type = iota + 1
	// Ready signals that an instance has initialised and accepts calls.
	Ready
	// InvokeCall starts a function call.
	InvokeCall
	// Chunk continues the body of the call with the same id.
	Chunk
	// Credit lets a stream's sender send more bytes.
	Credit
	// Cancel cancels a call.
	Cancel
	// ResultReply completes a successful call.
	ResultReply
	// ErrorReply fails a call that may have started.
	ErrorReply
	// RefusedReply rejects a call that did not start.
	RefusedReply
	// HostCallRequest starts a call from a function to its node.
	HostCallRequest
	// HostReply completes a successful host call.
	HostReply
	// Drain announces that the connection will carry no new calls.
	Drain
	// SetupFrame tells a runtime process which function to load. See [Setup].
	SetupFrame
	// Ping is the node's health check.
	Ping
	// Pong is the reply to a Ping.
	Pong
	// Exit reports that a worker process has exited. See [WorkerExit].
	Exit
	// TasksFrame declares an instance's tasks before its READY. The body is a JSON list of [Task].
	TasksFrame

	typeEnd
)

var typeNames = [typeEnd]string{
	"INVALID", "HELLO", "READY", "INVOKE", "CHUNK", "CREDIT", "CANCEL", "RESULT", "ERROR", "REFUSED", "HOSTCALL", "HOSTREPLY", "DRAIN", "SETUP",
	"PING", "PONG", "EXIT", "TASKS",
}

// String returns the name used in DESIGN.md.
func (t Type) String() string {
	if t == 0 || t >= typeEnd {
		return fmt.Sprintf("TYPE(%d)", uint8(t))
	}
	return typeNames[t]
}

// opensCall reports whether a frame of this type starts a call.
func (t Type) opensCall() bool { return t == InvokeCall || t == HostCallRequest }

// endsCall reports whether a frame of this type is a reply.
func (t Type) endsCall() bool {
	return t == ResultReply || t == ErrorReply || t == RefusedReply || t == HostReply
}

// Flags modify a frame.
type Flags uint8

const (
	// FlagMore means that the body follows in CHUNK frames, and this frame carries its
	// length.
	FlagMore Flags = 1 << iota
	// FlagStream means that a body of unknown length follows in CHUNK frames, paced by
	// CREDIT.
	FlagStream
	// FlagEnd marks the last CHUNK of a body.
	FlagEnd
	// FlagBulk marks a HELLO that carries the descriptor of a bulk connection or of a worker's.
	// On READY it means that the instance runs its calls in workers.
	FlagBulk
	// FlagReply marks a CHUNK as part of a reply. The id is not enough, because each
	// side numbers its own calls.
	FlagReply
	// FlagSerial on READY means that the function was written to have its process to itself.
	FlagSerial
	// FlagNotice on CANCEL means that the caller has disconnected, but the call may finish.
	FlagNotice
)

// Header is a frame header. Its fields are encoded in order, little-endian. The first
// Head bytes of the payload are the message head, and the rest is the body.
type Header struct {
	Length uint32
	Type   Type
	Flags  Flags
	Head   uint16
	ID     uint64
}

// AppendTo appends the encoded header.
func (h Header) AppendTo(b []byte) []byte {
	b = binary.LittleEndian.AppendUint32(b, h.Length)
	b = append(b, byte(h.Type), byte(h.Flags))
	b = binary.LittleEndian.AppendUint16(b, h.Head)
	return binary.LittleEndian.AppendUint64(b, h.ID)
}

// ParseHeader decodes and validates the first HeaderSize bytes of b. An error wraps
// [ErrProtocol] and leaves the connection unusable.
func ParseHeader(b []byte) (Header, error) {
	if len(b) < HeaderSize {
		return Header{}, fmt.Errorf("%w: header of %d bytes", ErrProtocol, len(b))
	}
	h := Header{
		Length: binary.LittleEndian.Uint32(b),
		Type:   Type(b[4]),
		Flags:  Flags(b[5]),
		Head:   binary.LittleEndian.Uint16(b[6:]),
		ID:     binary.LittleEndian.Uint64(b[8:]),
	}
	switch {
	case h.Length > MaxPayload:
		return Header{}, fmt.Errorf("%w: payload of %d bytes", ErrProtocol, h.Length)
	case h.Type == 0 || h.Type >= typeEnd:
		return Header{}, fmt.Errorf("%w: frame %s", ErrProtocol, h.Type)
	case uint32(h.Head) > h.Length:
		return Header{}, fmt.Errorf("%w: head of %d bytes in a payload of %d", ErrProtocol, h.Head, h.Length)
	}
	return h, nil
}

var (
	// ErrNotStarted means that a call did not start and is safe to retry: it was
	// refused, or the connection failed before its last byte was written.
	ErrNotStarted = errors.New("call did not start")

	// ErrClosed means that the session has closed, for any reason. The call's outcome
	// is unknown unless the error also wraps ErrNotStarted.
	ErrClosed = errors.New("session closed")

	// ErrDisconnected is the cause of [Incoming.CallerContext] once the caller has disconnected.
	// It wraps [context.Canceled].
	ErrDisconnected = fmt.Errorf("the caller has disconnected: %w", context.Canceled)

	// ErrProtocol means that the peer violated the protocol. It closes the session.
	ErrProtocol = errors.New("protocol violation")

	// ErrTooLarge means that a head or body exceeds its limit.
	ErrTooLarge = errors.New("too large")
)
