package postgres

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
)

const (
	// heartbeat is how often a stream confirms its position and asks for an answer. It gives up on
	// a server that has sent nothing for silence.
	heartbeat, silence = time.Second, time.Minute
	// maxName is more than any name needs, and maxShort is more than an index allows for a key.
	maxName, maxShort = 1 << 10, 3 << 10
	// epoch is the year 2000 in Unix microseconds. The server counts from there.
	epoch = 946_684_800_000_000
)

// The kinds of records and cells are the protocol's own letters.
const (
	keepalive, begin, commit, described = 'k', 'B', 'C', 'R'
	inserted, updated, deleted, emptied = 'I', 'U', 'D', 'T'
	null, present, unchanged            = 'n', 't', 'u'
)

var errMalformed = errors.New("the server sent a malformed message")

// lsn is a position in the write-ahead log.
type lsn uint64

// parseLSN returns 0 for NULL.
func parseLSN(text string) lsn {
	var high, low uint32
	_, _ = fmt.Sscanf(text, "%X/%X", &high, &low)
	return lsn(high)<<32 | lsn(low)
}

// String returns the server's notation.
func (l lsn) String() string { return fmt.Sprintf("%X/%X", uint32(l>>32), uint32(l)) }

// record is one message of pgoutput, or a keepalive.
type record struct {
	kind byte
	// lsn is the commit record for a begin, and otherwise how far the server has read.
	lsn    lsn
	micros int64
	xid    uint32
	// tables has one ID, except for a truncate.
	tables        []uint32
	relation      *relation
	before, after []cell
	// keyOnly means that before has only the replica identity.
	keyOnly bool
}

// cell is a column's value. One that is too large has the kind 0.
type cell struct {
	kind byte
	data []byte
}

// stream is a running replication.
type stream struct {
	// records is closed once err is set.
	records chan *record
	err     error
	// confirmed is the position up to which the server may forget the log.
	confirmed atomic.Uint64
}

// replicate starts a replication and passes it to read. Heartbeats do not depend on read, so a slow
// cluster does not time out. The session is unusable afterwards.
func (s session) replicate(ctx context.Context, slot string, from lsn, text charset, read func(*stream) error) error {
	if err := s.SyncConn(ctx); err != nil {
		return err
	}
	conn := s.Conn()
	st := &stream{records: make(chan *record)}
	send := func(m pgproto3.FrontendMessage) {
		data, _ := m.Encode(nil) // it is small
		_ = conn.SetWriteDeadline(time.Now().Add(silence))
		_, _ = conn.Write(data) // the reader notices a broken connection
	}
	send(&pgproto3.Query{String: fmt.Sprintf("START_REPLICATION SLOT %s LOGICAL %v (proto_version '1', publication_names '%[1]s')", slot, from)})
	stop := make(chan struct{})
	var work sync.WaitGroup
	work.Go(func() {
		defer close(st.records)
		d := &decoder{in: bufio.NewReaderSize(timeoutReader{conn}, 64<<10), text: text}
		for st.err == nil {
			if m := d.next(); d.err != nil {
				st.err = d.err
			} else if m != nil {
				st.records <- m
			}
		}
	})
	work.Go(func() {
		for stopped := false; !stopped; {
			select {
			case <-time.After(heartbeat):
			case <-stop:
				stopped = true
			}
			status := []byte{'r'}
			at := st.confirmed.Load()
			for _, n := range []uint64{at, at, at, uint64(time.Now().UnixMicro() - epoch)} {
				status = binary.BigEndian.AppendUint64(status, n)
			}
			send(&pgproto3.CopyData{Data: append(status, 1)})
		}
		send(&pgproto3.Terminate{})
	})
	err := read(st)
	// The server hangs up first, so that it logs no broken connection and has released the slot.
	defer time.AfterFunc(grace, func() { _ = conn.Close() }).Stop()
	close(stop)
	for range st.records {
	}
	work.Wait()
	return err
}

// timeoutReader fails a read after silence.
type timeoutReader struct{ net.Conn }

// Read implements io.Reader.
func (p timeoutReader) Read(b []byte) (int, error) {
	_ = p.SetReadDeadline(time.Now().Add(silence))
	return p.Conn.Read(b)
}

// decoder parses messages as they arrive, because one row can have a gigabyte. After an error, its
// methods return zeros.
type decoder struct {
	in   *bufio.Reader
	text charset
	left int // of the current message
	err  error
}

// next reads one message. It returns nil for those that do not matter.
func (d *decoder) next() (m *record) {
	d.left = 5
	kind := d.number(1)
	length := int(d.number(4))
	d.left = length - 4
	switch kind {
	case 'd':
		m = d.record()
	case 'E':
		var response pgproto3.ErrorResponse
		if body := d.bytes(min(d.left, maxMessage)); d.err == nil {
			_ = response.Decode(body) // a cut message keeps its first fields
			d.err = pgconn.ErrorResponseToPgError(&response)
		}
	case 'c', 'C':
		d.err = errors.New("the server has ended the replication")
	case 'W', 'N', 'S': // the start, a notice, a changed setting
	default:
		d.require(false)
	}
	d.skip(d.left)
	return m
}

func (d *decoder) record() *record {
	if d.number(1) == keepalive {
		return &record{kind: keepalive, lsn: lsn(d.number(8))}
	}
	d.skip(24) // two positions and a time
	m := &record{kind: byte(d.number(1))}
	switch m.kind {
	case begin:
		m.lsn = lsn(d.number(8))
		m.micros = int64(d.number(8)) + epoch
		m.xid = uint32(d.number(4))
	case commit:
		d.skip(9) // flags, and the start of the commit record
		m.lsn = lsn(d.number(8))
	case described:
		m.tables = []uint32{uint32(d.number(4))}
		m.relation = &relation{schema: d.name(), name: d.name()}
		d.skip(1) // the replica identity
		for n := d.number(2); n > 0 && d.err == nil; n-- {
			d.skip(1) // whether the column belongs to it
			m.relation.columns = append(m.relation.columns, column{d.name(), uint32(d.number(4)), uint32(d.number(4))})
		}
	case inserted, updated, deleted:
		m.tables = []uint32{uint32(d.number(4))}
		for d.left > 0 && d.err == nil {
			if which := d.number(1); which == 'N' {
				m.after = d.tuple()
			} else {
				m.before = d.tuple()
				m.keyOnly = which == 'K'
			}
		}
	case emptied:
		n := d.number(4)
		d.require(n <= maxMessage)
		for d.skip(1); n > 0 && d.err == nil; n-- {
			m.tables = append(m.tables, uint32(d.number(4)))
		}
	default:
		return nil
	}
	return m
}

// tuple drops the values that no event has room for. It keeps short ones, which may be the key.
func (d *decoder) tuple() []cell {
	n := d.number(2)
	d.require(n <= 1664) // the server's own limit
	cells := make([]cell, min(n, 1664))
	room := 2 * maxRow
	for i := range cells {
		cells[i].kind = byte(d.number(1))
		if cells[i].kind != present {
			continue
		}
		if size := int(d.number(4)); size <= max(min(room, maxRow), maxShort) {
			cells[i].data = d.text.decode(d.bytes(size))
			room = room - size
		} else {
			cells[i].kind = 0
			d.skip(size)
		}
	}
	return cells
}

func (d *decoder) name() string {
	var name []byte
	for c := d.number(1); c != 0 && d.require(len(name) < maxName); c = d.number(1) {
		name = append(name, byte(c))
	}
	return string(d.text.decode(name))
}

func (d *decoder) number(size int) (n uint64) {
	for ok := d.take(size); ok && size > 0 && d.err == nil; size-- {
		var c byte
		c, d.err = d.in.ReadByte()
		n = n<<8 | uint64(c)
	}
	return n
}

func (d *decoder) bytes(size int) (data []byte) {
	if d.take(size) {
		data = make([]byte, size)
		_, d.err = io.ReadFull(d.in, data)
	}
	return data
}

func (d *decoder) skip(size int) {
	if d.take(size) {
		_, d.err = d.in.Discard(size)
	}
}

// take counts bytes off the current message, and reports whether they may be read.
func (d *decoder) take(size int) bool {
	d.left -= size
	return d.require(size >= 0 && d.left >= 0)
}

func (d *decoder) require(ok bool) bool {
	if !ok && d.err == nil {
		d.err = errMalformed
	}
	return d.err == nil
}
