package store

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/feature"
)

// entryFormat is the format version in the first byte of each entry. Increment it for
// any change that the previous build would misread.
const entryFormat = 1

// Entry is a log entry. Its transactions are applied in order.
type Entry struct {
	Index uint64
	Txns  []*eventspb.Txn
}

// Encode serializes transactions as a log entry.
func Encode(txns []*eventspb.Txn) ([]byte, error) {
	data, err := proto.MarshalOptions{}.MarshalAppend([]byte{entryFormat}, &eventspb.CommitRequest{Txns: txns})
	if err != nil {
		return nil, fmt.Errorf("encode transactions: %w", err)
	}
	return data, nil
}

// Features returns the features that an encoded entry uses.
func Features(entry []byte) []string {
	used, _ := feature.Scan((*eventspb.CommitRequest)(nil), entry[1:]) // Admit has refused what is unknown
	return used
}

// Decode is the inverse of Encode. Its error is a *HaltError: pass it to Halt.
func Decode(index uint64, data []byte) (Entry, error) {
	if len(data) == 0 {
		return Entry{}, &HaltError{Index: index, Err: fmt.Errorf("%w: empty entry", ErrUndecodable)}
	}
	if data[0] != entryFormat {
		return Entry{}, &HaltError{Index: index, Err: fmt.Errorf("%w: format %d", ErrTooNew, data[0])}
	}
	var req eventspb.CommitRequest
	if err := proto.Unmarshal(data[1:], &req); err != nil {
		return Entry{}, &HaltError{Index: index, Err: fmt.Errorf("%w: %w", ErrUndecodable, err)}
	}
	if _, err := feature.Scan(&req, data[1:]); err != nil { // ignoring it would make the replicas diverge
		return Entry{}, &HaltError{Index: index, Err: fmt.Errorf("%w: %w", ErrTooNew, err)}
	}
	return Entry{Index: index, Txns: req.GetTxns()}, nil
}

var (
	// ErrUndecodable is wrapped by the HaltError for a corrupt entry or file.
	ErrUndecodable = errors.New("undecodable")
	// ErrTooNew is wrapped by the HaltError for data written by a newer build.
	// Upgrade the node to fix it.
	ErrTooNew = errors.New("written by a newer build")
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
