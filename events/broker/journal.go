package broker

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"google.golang.org/protobuf/encoding/protodelim"

	"github.com/covey-dev/covey/events/eventspb"
)

// journalMax is when the journal is written anew with what is at work.
const journalMax = 1 << 20

// journal notes on this node's disk what its leaderships handed out. A message that takes
// the leader's process along would otherwise be handed out again as if nothing had
// happened, for ever if the node is alone. It is not synced: it is for the end of the
// process, not of the machine.
type journal struct {
	f    *os.File
	size int64
	buf  bytes.Buffer
}

// openJournal opens a journal and returns the claims that it holds. Without a path there
// is none, and nothing is noted.
func openJournal(path string) (*journal, []*eventspb.Lease, error) {
	if path == "" {
		return &journal{}, nil, nil
	}
	old, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return &journal{}, nil, fmt.Errorf("read journal of claims: %w", err)
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return &journal{}, nil, fmt.Errorf("open journal of claims: %w", err)
	}
	return &journal{f: f, size: int64(len(old))}, readJournal(old), nil
}

// readJournal returns the claims that were handed out and not given back. The last one may
// be cut off.
func readJournal(data []byte) []*eventspb.Lease {
	open := make(map[messageRef]*eventspb.Lease)
	for r := bytes.NewReader(data); ; {
		h := &eventspb.Held{}
		if protodelim.UnmarshalFrom(r, h) != nil {
			break
		}
		if h.GetUntilUnixMs() == 0 {
			open[spotOf(h.GetLease())] = h.GetLease()
		} else {
			delete(open, spotOf(h.GetLease()))
		}
	}
	claims := make([]*eventspb.Lease, 0, len(open))
	for _, c := range open {
		claims = append(claims, c)
	}
	return claims
}

// begun notes that a message was handed out, ended that it was given back unused. What was
// settled otherwise is gone, or has another attempt.
func (j *journal) begun(c *eventspb.Lease) { j.note(&eventspb.Held{Lease: c}) }
func (j *journal) ended(c *eventspb.Lease) { j.note(&eventspb.Held{Lease: c, UntilUnixMs: 1}) }

func (j *journal) note(h *eventspb.Held) {
	if j.f != nil {
		_, _ = protodelim.MarshalTo(&j.buf, h) // a buffer takes everything
	}
}

// write hands what was noted to the system. If the journal is long, only what is at work
// stays in it.
func (j *journal) write(atWork func(yield func(*eventspb.Lease) bool)) error {
	if j.f == nil || j.buf.Len() == 0 {
		return nil
	}
	if j.size+int64(j.buf.Len()) > journalMax {
		j.buf.Reset()
		for c := range atWork {
			j.begun(c)
		}
		if err := j.f.Truncate(0); err != nil {
			return fmt.Errorf("shorten journal of claims: %w", err)
		}
		j.size = 0
	}
	n, err := j.f.Write(j.buf.Bytes())
	j.size += int64(n)
	j.buf.Reset()
	if err != nil {
		return fmt.Errorf("write journal of claims: %w", err)
	}
	return nil
}

func (j *journal) close() error {
	if j.f == nil {
		return nil
	}
	return j.f.Close()
}
