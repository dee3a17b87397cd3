package postgres

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

const (
	// maxRow bounds each of an event's two rows, so that it fits in a call.
	maxRow = 2 << 20
	// maxKey is the length above which a message's key is a hash.
	maxKey = 200
)

// table is a table's columns at some point of the log. The server sends them again after a change.
type table struct {
	*pglogrepl.RelationMessage
	key []string // the primary key's columns
}

// describe adds the primary key. With full replica identity, the log marks every column as one.
func (c client) describe(ctx context.Context, m *pglogrepl.RelationMessage) (*table, error) {
	ctx, cancel := context.WithTimeout(ctx, silence)
	defer cancel()
	t := &table{RelationMessage: m}
	return t, c.with(ctx, false, func(s session) error {
		rows, err := s.query(ctx, `SELECT attname FROM pg_constraint JOIN pg_attribute ON attrelid = conrelid AND attnum = ANY (conkey)
			WHERE contype = 'p' AND conrelid = %s`, strconv.FormatUint(uint64(m.RelationID), 10))
		t.key = slices.Concat(rows...)
		return err
	})
}

// row maps column names to values.
type row map[string]any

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

// changes returns the events for an operation. Either tuple may be nil. An update of the primary
// key is a delete and an insert, so that each key has its own order.
func (t *table) changes(op string, before, after *pglogrepl.TupleData) []*change {
	c := &change{Op: op, Schema: t.Namespace, Table: t.RelationName}
	c.Old, c.New = t.row(c, before, nil), t.row(c, after, before)
	oldKey, newKey := t.keyOf(c.Old), t.keyOf(c.New)
	if oldKey != nil && newKey != nil && text(oldKey) != text(newKey) {
		insert := *c
		c.Op, c.Key, c.New, insert.Op, insert.Key, insert.Old = "delete", oldKey, nil, "insert", newKey, nil
		return []*change{c, &insert}
	}
	if c.Key = newKey; newKey == nil {
		c.Key = oldKey
	}
	return []*change{c}
}

// row decodes a tuple. The log leaves out large values that an update has not changed, so those come from old.
func (t *table) row(c *change, tuple, old *pglogrepl.TupleData) row {
	if tuple == nil {
		return nil
	}
	r, room := row{}, maxRow
	for i, column := range tuple.Columns {
		name := t.Columns[i].Name
		if column.DataType == pglogrepl.TupleDataTypeToast && old != nil && old.Columns[i].DataType == pglogrepl.TupleDataTypeText {
			column = old.Columns[i]
		}
		switch {
		case column.DataType == pglogrepl.TupleDataTypeNull:
			r[name] = nil
		case column.DataType == pglogrepl.TupleDataTypeText && len(column.Data) <= room:
			if encoded := value(t.Columns[i].DataType, column.Data); len(encoded) <= room {
				r[name], room = encoded, room-len(encoded)
				continue
			}
			fallthrough
		default:
			if !slices.Contains(c.Omitted, name) {
				c.Omitted = append(c.Omitted, name)
			}
		}
	}
	return r
}

// value converts PostgreSQL's text to JSON. Only booleans, integers, floats and JSON are not
// strings; numeric is one, so that no digit is lost.
func value(oid uint32, data []byte) json.RawMessage {
	switch oid {
	case pgtype.BoolOID:
		return strconv.AppendBool(nil, string(data) == "t")
	case pgtype.Int2OID, pgtype.Int4OID, pgtype.Int8OID, pgtype.Float4OID, pgtype.Float8OID, pgtype.JSONOID, pgtype.JSONBOID:
		if json.Valid(data) { // NaN is not
			return slices.Clone(data)
		}
	}
	return json.RawMessage(text(string(data)))
}

// keyOf returns the primary key of a row, or nil.
func (t *table) keyOf(r row) (key row) {
	for _, name := range t.key {
		if v, ok := r[name]; ok {
			if key == nil {
				key = row{}
			}
			key[name] = v
		}
	}
	return key
}

// text encodes strings, rows and changes, which cannot fail.
func text(v any) string {
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(v)
	return strings.TrimSuffix(b.String(), "\n")
}

// message returns the event for a change. All changes of a table without a primary key are in one order.
func (c *change) message(id string, commit pglogrepl.LSN, at time.Time) *eventspb.Message {
	c.LSN, c.Time = commit.String(), at.UTC()
	name := c.Schema + "." + c.Table
	key := name + "/" + text(c.Key)
	if len(key) > maxKey {
		key = fmt.Sprintf("%x", sha256.Sum256([]byte(key)))
	}
	return &eventspb.Message{
		Id: id, Key: key, ContentType: "application/json", Body: []byte(text(c)), TimeUnixMs: time.Now().UnixMilli(),
		Attributes: map[string]string{events.AttrType: "postgres." + c.Op, events.AttrSubject: name},
	}
}
