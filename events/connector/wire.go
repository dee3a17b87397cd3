package connector

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/connector/connectorpb"
	"github.com/covey-dev/covey/internal/egress"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/printable"
)

type envelope = connectorpb.Envelope

// The calls from a node to a connection's process, with the fields of their arguments and
// results. All but the first are the methods of [Client], [Producer], [Receiver] and [Outbox], and also
// have a feed and a sink.
const (
	opOpen    = "open"    // login
	opCheck   = "check"   //
	opConsume = "consume" //
	opLag     = "lag"     // → number
	opRelease = "release" //
	opAppend  = "append"  // txn, messages → receipts
	opLease   = "lease"   // lease_request → tasks
	opExtend  = "extend"  // settles, with the timeout as the delay
	opSettle  = "settle"  // settles
	opRows    = "rows"    // value in JSON → rows
)

// The calls from that process to the node. All but the first are the functions of a [Sink].
const (
	opDial       = "dial"       // value → number of the socket that the node has just passed
	opProcess    = "process"    // tasks → settles without leases, or none if all are done
	opPolicy     = "policy"     // → value in JSON
	opCheckpoint = "checkpoint" // → value, number
	opCommit     = "commit"     // value, number, messages → number
	opBury       = "bury"       // messages, settles
	opReport     = "report"     // value, error
	opIncident   = "incident"   // error
)

// The limits of a connection's process.
const (
	// ProcessMemory is its memory limit in bytes.
	ProcessMemory = 256 << 20
	// MaxMessage is the size of a call or a result in bytes. It covers NATS's largest message.
	MaxMessage = 66 << 20
	// MaxCalls is the number of calls in flight, in each direction.
	MaxCalls = 1 << 14
)

// errUnable means that an engine lacks the interface that an operation needs.
var errUnable = errors.New("the engine lacks the operation")

// classes lists what errors.Is can still find in an error that has crossed between the processes.
var classes = []error{
	errUnable, ErrRefused, egress.ErrForbidden, context.Canceled, context.DeadlineExceeded,
	events.ErrInvalid, events.ErrLeaseLost, events.ErrNotFound, events.ErrQuota, events.ErrUnavailable,
	errdefs.ErrInvalid, errdefs.ErrNotFound, errdefs.ErrConflict, errdefs.ErrTooLarge, errdefs.ErrDiskFull,
	errdefs.ErrOverloaded, errdefs.ErrNoLeader, errdefs.ErrNoQuorum, errdefs.ErrOutcomeUnknown,
}

func encodeError(err error) *connectorpb.Error {
	if err == nil {
		return nil
	}
	p := problemOf(err)
	e := &connectorpb.Error{Problem: p.Text, Remedy: p.Remedy}
	for i, class := range classes {
		if errors.Is(err, class) {
			e.Classes |= 1 << i
		}
	}
	return e
}

func decodeError(e *connectorpb.Error) error {
	if e == nil {
		return nil
	}
	var wrapped []error
	for i, class := range classes {
		if e.GetClasses()&(1<<i) != 0 {
			wrapped = append(wrapped, class)
		}
	}
	err := errdefs.New(errors.Join(wrapped...), printable.Text(e.GetProblem(), maxText))
	if e.GetRemedy() != "" {
		return errdefs.WithRemedy(err, printable.Text(e.GetRemedy(), maxRemedy))
	}
	return err
}

// objectMemory is about the memory of the largest message or map entry in an envelope, without
// its strings.
const objectMemory = 160

// announced is the field that counts the objects in an envelope's tasks.
const announced = "covey.connector.v1.Envelope.objects"

// objects returns how many messages and map entries decoding b would allocate. Each can take as
// little as two bytes, so the size of b is no bound for the memory. No type in an envelope
// contains itself, which bounds the recursion.
func objects(b []byte, of protoreflect.MessageDescriptor) (n int64, _ error) {
	for fields := of.Fields(); len(b) > 0; {
		number, kind, tag := protowire.ConsumeTag(b)
		field := fields.ByNumber(number)
		if tag < 0 || field == nil || kind == protowire.StartGroupType {
			return 0, fmt.Errorf("%s has a malformed or unknown field", of.Name())
		}
		size := protowire.ConsumeFieldValue(number, kind, b[tag:])
		if size < 0 {
			return 0, protowire.ParseError(size)
		}
		if inner := field.Message(); inner != nil && kind == protowire.BytesType {
			value, _ := protowire.ConsumeBytes(b[tag:])
			more, err := objects(value, inner)
			if err != nil {
				return 0, err
			}
			n += 1 + more
		} else if field.IsList() && kind == protowire.BytesType { // strings, or packed numbers
			n += 1 + int64(size)*8/objectMemory
		} else if field.IsList() {
			n++
		} else if field.FullName() == announced {
			more, _ := protowire.ConsumeVarint(b[tag:])
			n += int64(uint32(more))
		}
		b = b[tag+size:]
	}
	return n, nil
}
