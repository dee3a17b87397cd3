package postgres

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

const (
	// maxRow bounds each of an event's two rows, so that it fits in a call.
	maxRow = 2 << 20
	// maxKey is the length above which a message's key is a hash.
	maxKey = 200
	// maxExact is the largest integer that every JSON parser reads exactly.
	maxExact = 1<<53 - 1
)

// relation is a table at some point of the log. The server describes it again after a change.
type relation struct {
	schema, name string
	columns      []column
	// repeated means that the server has just sent the same description again, so something has
	// changed that it does not show.
	repeated bool

	// The log lacks the rest; see [table.complete].
	key, generated []string
}

type column struct {
	name          string
	oid, modifier uint32 // of its type
}

func (r *relation) index(name string) int {
	return slices.IndexFunc(r.columns, func(c column) bool { return c.name == name })
}

// row maps column names to values.
type row map[string]json.RawMessage

// change is the payload of an event.
type change struct {
	Op     string `json:"op"`
	Schema string `json:"schema"`
	Table  string `json:"table"`
	Key    row    `json:"key,omitempty"`
	Old    row    `json:"old,omitempty"`
	New    row    `json:"new,omitempty"`
	// Omitted lists the columns whose values are too large or were not logged.
	Omitted []string  `json:"omitted,omitempty"`
	LSN     string    `json:"lsn"`
	Time    time.Time `json:"time"`
}

// changes returns the events for an operation. An update of the primary key is a delete and an
// insert, so that each key has its own order.
func (r *relation) changes(m *record) []*change {
	c := &change{Schema: r.schema, Table: r.name}
	switch m.kind {
	case inserted:
		c.Op = "insert"
	case updated:
		c.Op = "update"
	case deleted:
		c.Op = "delete"
	default:
		c.Op = "truncate"
		return []*change{c}
	}
	for i, old := range m.before {
		if m.keyOnly && old.kind == null { // the log has no value, which is not the same as NULL
			m.before[i].kind = 0
		} else if m.after != nil && m.after[i].kind == unchanged {
			m.after[i] = old
		}
	}
	c.Omitted = slices.Clone(r.generated)
	c.Old, c.New = r.row(c, m.before), r.row(c, m.after)
	oldKey := r.keyOf(c.Old)
	newKey := r.keyOf(c.New)
	if oldKey != nil && newKey != nil && text(oldKey) != text(newKey) {
		insert := *c
		c.Op = "delete"
		c.Key = oldKey
		c.New = nil
		insert.Op = "insert"
		insert.Key = newKey
		insert.Old = nil
		return []*change{c, &insert}
	}
	c.Key = newKey
	if newKey == nil {
		c.Key = oldKey
	}
	return []*change{c}
}

// row converts a tuple, which may be nil. A key of ordinary size always fits.
func (r *relation) row(c *change, tuple []cell) row {
	if tuple == nil {
		return nil
	}
	values := row{}
	room := maxRow
	for i, cell := range tuple {
		name := r.columns[i].name
		var encoded json.RawMessage
		if cell.kind == present {
			encoded = value(r.columns[i].oid, cell.data)
		}
		shortKey := len(cell.data) <= maxShort && slices.Contains(r.key, name)
		fits := len(encoded) <= room || shortKey
		if cell.kind == null || cell.kind == present && fits {
			values[name] = encoded
			room = room - len(encoded)
		} else if !slices.Contains(c.Omitted, name) {
			c.Omitted = append(c.Omitted, name)
		}
	}
	return values
}

// value converts PostgreSQL's text to JSON. Only booleans, integers, floats and JSON are not
// strings. Numeric and an integer beyond maxExact are strings, so that no digit is lost.
func value(oid uint32, data []byte) json.RawMessage {
	switch oid {
	case pgtype.BoolOID:
		return strconv.AppendBool(nil, string(data) == "t")
	case pgtype.Int2OID, pgtype.Int4OID, pgtype.Int8OID:
		if n, err := strconv.ParseInt(string(data), 10, 64); err == nil && -maxExact <= n && n <= maxExact {
			return strconv.AppendInt(nil, n, 10)
		}
	case pgtype.Float4OID, pgtype.Float8OID, pgtype.JSONOID, pgtype.JSONBOID:
		if json.Valid(data) { // NaN is not
			return data
		}
	}
	return json.RawMessage(text(string(data)))
}

// keyOf returns the primary key of a row, or nil if any part of it is unknown.
func (r *relation) keyOf(values row) (key row) {
	for _, name := range r.key {
		v, ok := values[name]
		if !ok {
			return nil
		} else if key == nil {
			key = row{}
		}
		key[name] = v
	}
	return key
}

// text encodes values of this package, which cannot fail.
func text(v any) string {
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(v)
	return strings.TrimSuffix(b.String(), "\n")
}

// message returns the event for a change, which is part n of what happened at a position. All changes
// of a table without a primary key are in one order. The ID includes the time, because a restored
// database uses the same positions again.
func (c *change) message(at position, n int) *eventspb.Message {
	c.LSN = at.Commit.String()
	c.Time = time.UnixMicro(at.Micros).UTC()
	name := c.Schema + "." + c.Table
	key := name + "/" + text(c.Key)
	if len(key) > maxKey {
		key = fmt.Sprintf("%x", sha256.Sum256([]byte(key)))
	}
	return &eventspb.Message{
		Id: fmt.Sprintf("%016X-%X-%d-%d", uint64(at.Commit), at.Micros, at.Event, n), Key: key,
		ContentType: "application/json", Body: []byte(text(c)), TimeUnixMs: time.Now().UnixMilli(),
		Attributes: map[string]string{events.AttrType: "postgres." + c.Op, events.AttrSubject: name},
	}
}
