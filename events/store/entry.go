package store

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events/eventspb"
)

// entryFormat is the first byte of each entry: what its reader must understand. A release
// that writes something its predecessor would take for something else raises it.
const entryFormat = 1

// Entry is an entry of the log: transactions that are applied one after another.
type Entry struct {
	Index uint64
	Txns  []*eventspb.Txn
}

// Encode makes the data of an entry.
func Encode(txns []*eventspb.Txn) ([]byte, error) {
	data, err := proto.MarshalOptions{}.MarshalAppend([]byte{entryFormat}, &eventspb.CommitRequest{Txns: txns})
	if err != nil {
		return nil, fmt.Errorf("encode transactions: %w", err)
	}
	return data, nil
}

// Decode is the inverse of Encode. Its error is a *HaltError: pass it to Halt.
func Decode(index uint64, data []byte) (Entry, error) {
	if len(data) == 0 {
		return Entry{}, &HaltError{Index: index, Err: fmt.Errorf("%w: it is empty", ErrUndecodable)}
	}
	if data[0] != entryFormat {
		return Entry{}, &HaltError{Index: index, Err: fmt.Errorf("%w: format %d", ErrTooNew, data[0])}
	}
	var req eventspb.CommitRequest
	if err := proto.Unmarshal(data[1:], &req); err != nil {
		return Entry{}, &HaltError{Index: index, Err: fmt.Errorf("%w: %w", ErrUndecodable, err)}
	}
	for _, txn := range req.GetTxns() {
		// A part of a kind that this release lacks would be skipped, which is divergence.
		if len(txn.ProtoReflect().GetUnknown()) > 0 {
			return Entry{}, &HaltError{Index: index, Err: fmt.Errorf("%w: an unknown part of a transaction", ErrTooNew)}
		}
	}
	return Entry{Index: index, Txns: req.GetTxns()}, nil
}
