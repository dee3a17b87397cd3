package broker

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/integrity"
)

// maxJournalBytes is the size at which the journal is compacted.
const maxJournalBytes = 1 << 20

// journal records on local disk which leases this node granted as leader. Without it, a
// message that crashes the leader would be redelivered without counting a loss,
// forever on a single node. The journal only has to survive a process crash, so it is
// not synced.
type journal struct {
	f    *os.File
	size int64
	buf  bytes.Buffer
}

// openJournal opens a journal and returns its leases. An empty path disables
// journaling.
func openJournal(path string) (*journal, []*eventspb.Lease, error) {
	if path == "" {
		return &journal{}, nil, nil
	}
	old, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return &journal{}, nil, fmt.Errorf("read lease journal: %w", err)
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return &journal{}, nil, fmt.Errorf("open lease journal: %w", err)
	}
	return &journal{f: f, size: int64(len(old))}, readJournal(old), nil
}

// readJournal returns the leases that were granted and not released. It stops at a
// torn or damaged entry, which at worst leaves some losses uncounted.
func readJournal(data []byte) []*eventspb.Lease {
	open := make(map[messageRef]*eventspb.Lease)
	for {
		h := &eventspb.Held{}
		entry, n := protowire.ConsumeBytes(data)
		torn := n < 0 || len(data) < n+4
		if torn || binary.BigEndian.Uint32(data[n:]) != integrity.Sum(0, data[:n]) || proto.Unmarshal(entry, h) != nil {
			break
		}
		data = data[n+4:]
		if h.GetRemainingMs() == 0 {
			open[refOf(h.GetLease())] = h.GetLease()
		} else {
			delete(open, refOf(h.GetLease()))
		}
	}
	return slices.Collect(maps.Values(open))
}

// granted and released record lease events. Other settlements need no entry, because
// they remove the message or change its attempt.
func (j *journal) granted(c *eventspb.Lease)  { j.note(&eventspb.Held{Lease: c}) }
func (j *journal) released(c *eventspb.Lease) { j.note(&eventspb.Held{Lease: c, RemainingMs: 1}) }

func (j *journal) note(h *eventspb.Held) {
	if j.f != nil {
		start := j.buf.Len()
		_, _ = protodelim.MarshalTo(&j.buf, h) // writing to a bytes.Buffer cannot fail
		j.buf.Write(binary.BigEndian.AppendUint32(j.buf.AvailableBuffer(), integrity.Sum(0, j.buf.Bytes()[start:])))
	}
}

// write flushes the buffered entries. If the journal is too large, it is rewritten with
// only the current leases.
func (j *journal) write(inFlight func(yield func(*eventspb.Lease) bool)) error {
	if j.f == nil || j.buf.Len() == 0 {
		return nil
	}
	if j.size+int64(j.buf.Len()) > maxJournalBytes {
		j.buf.Reset()
		for c := range inFlight {
			j.granted(c)
		}
		if err := j.f.Truncate(0); err != nil {
			return fmt.Errorf("truncate lease journal: %w", err)
		}
		j.size = 0
	}
	n, err := j.f.Write(j.buf.Bytes())
	j.size += int64(n)
	j.buf.Reset()
	if err != nil {
		return fmt.Errorf("write lease journal: %w", err)
	}
	return nil
}

func (j *journal) close() error {
	if j.f == nil {
		return nil
	}
	return j.f.Close()
}
