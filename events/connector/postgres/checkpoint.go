package postgres

import (
	"bytes"
	"cmp"
	"compress/flate"
	"encoding/json"
	"fmt"
)

// position orders events: by the commit record of their transaction, and then by their number in it.
type position struct {
	Commit lsn
	Event  uint64
	// Micros is the time of the commit. It tells transactions apart whose Commit is the same after a restore.
	Micros int64
}

func (p position) after(other position) bool {
	return cmp.Or(cmp.Compare(p.Commit, other.Commit), cmp.Compare(p.Event, other.Event)) > 0
}

// checkpoint is what one copier leaves for the next. It is committed together with the events.
type checkpoint struct {
	// System identifies the server's data directory and its copies.
	System string
	// Last is the position of the last event.
	Last position
	// Read means that all transactions before it are copied. The copier confirms no more than that,
	// so a slot that is further ahead was moved by another client. It is 0 until the slot exists.
	Read lsn
	// Skip is the end of a part of the log that the server cannot send.
	Skip lsn
	// Publication is the version of the intact publication, which has existed since Published.
	Publication string
	Published   lsn
	// Sources lists the names of the source's tables.
	Sources []string

	tables map[uint32]*table
	// plain and packed cache the encoding of tables, which seldom change.
	plain  string
	packed []byte
}

// table is what the copier remembers about a table that is or should be published.
type table struct {
	// Source is the name in the source's settings that covers it, and Name is its own.
	Source, Name string
	// Entry identifies its membership in the publication, or is 0.
	Entry uint32 `json:",omitempty"`
	// Late means that the source covered the table before the copier could know of it.
	Late bool `json:",omitempty"`
	// Gone is when the table was found to be neither wanted nor published. The log may still have its changes.
	Gone            lsn `json:",omitempty"`
	Keys, Generated history
	// KeyForm is a hash of all that a message's key depends on, except the row.
	KeyForm uint32 `json:",omitempty"`

	// File is the data file of an ordinary table, and Files has that of each member of a partitioned one. Refiled
	// is when one of them was found replaced, and Emptied means that a truncate of the whole table explains that.
	File    uint32            `json:",omitempty"`
	Files   map[uint32]uint32 `json:",omitempty"`
	Refiled lsn               `json:",omitempty"`
	Emptied bool              `json:",omitempty"`
	// Partial means that a partition logs only the keys of old rows.
	Partial bool `json:",omitempty"`
}

// pack encodes the tables, and reports whether they have changed. It compresses them, because a table
// can have thousands of children.
func (c *checkpoint) pack() (changed bool) {
	plain := text(c.tables)
	if plain == c.plain {
		return false
	}
	var b bytes.Buffer
	w, _ := flate.NewWriter(&b, flate.DefaultCompression) // neither the level nor the buffer can fail
	_, _ = w.Write([]byte(plain))
	_ = w.Close()
	c.plain = plain
	c.packed = b.Bytes()
	return true
}

// encode returns a line of JSON, followed by the tables as they were last packed.
func (c *checkpoint) encode() []byte { return append([]byte(text(c)+"\n"), c.packed...) }

func decodeCheckpoint(value []byte) (checkpoint, error) {
	c := checkpoint{tables: map[uint32]*table{}}
	if head, packed, ok := bytes.Cut(value, []byte("\n")); ok {
		err := json.Unmarshal(head, &c)
		if err == nil {
			err = json.NewDecoder(flate.NewReader(bytes.NewReader(packed))).Decode(&c.tables)
		}
		if err != nil {
			return c, fmt.Errorf("read the checkpoint: %w", err)
		}
	}
	c.pack()
	return c, nil
}
