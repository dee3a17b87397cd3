package postgres

import (
	"encoding/binary"
	"hash/crc32"
	"slices"
)

// history lists the values that a set of columns, such as the primary key, has had since the last
// copied change. The log does not have them, so they come from looking at the catalog.
type history []era

// era is one value in a history.
type era struct {
	Names []string `json:",omitempty"`
	// Numbers identifies the columns of a key, also after a rename.
	Numbers []int `json:",omitempty"`
	// Xid is the transaction that began the era, or 0 if the catalog does not say.
	Xid uint32 `json:",omitempty"`
	// The era began between Before and Seen. Before is 0 if no copier was watching.
	Before, Seen lsn `json:",omitempty"`
}

// note adds an era, unless the names are still the same.
func (h *history) note(e era, before, seen lsn) {
	if len(*h) == 0 {
		*h = history{{Names: e.Names, Numbers: e.Numbers}}
	} else if last := (*h)[len(*h)-1]; !slices.Equal(last.Names, e.Names) {
		e.Before, e.Seen = before, seen
		if e.Numbers != nil && slices.Equal(last.Numbers, e.Numbers) {
			e.Xid = 0 // the log shows a rename
		}
		*h = append(*h, e)
	}
}

// advance drops the eras that ended before a change in the transaction tx, and returns the names of
// its own era. repeated is that of its relation, and fits reports whether names suit the relation.
func (h *history) advance(tx *record, repeated bool, fits func([]string) bool) []string {
	for ; len(*h) > 1; *h = (*h)[1:] {
		next := (*h)[1]
		// ALTER TABLE excludes writers, so those with a higher ID have mostly come after it.
		began := int32(tx.xid-next.Xid) > 0
		if next.Xid == 0 || next.Xid == tx.xid { // weaker evidence, since ANALYZE also repeats a relation
			began = tx.lsn >= next.Before && (repeated || !fits((*h)[0].Names))
		}
		if tx.lsn < next.Seen && (!began || !fits(next.Names)) {
			break
		}
	}
	if len(*h) == 0 || !fits((*h)[0].Names) {
		return nil
	}
	return (*h)[0].Names
}

// complete gives a relation the key and the generated columns that it had in the transaction tx. It
// reports whether the table's rows get other message keys than before.
func (t *table) complete(r *relation, tx *record) (rekeyed bool) {
	logged := func(name string) bool { return r.index(name) >= 0 }
	r.key = t.Keys.advance(tx, r.repeated, func(names []string) bool {
		return !slices.ContainsFunc(names, func(name string) bool { return !logged(name) })
	})
	r.generated = slices.DeleteFunc(slices.Clone(t.Generated.advance(tx, r.repeated, func([]string) bool { return true })), logged)
	form := []byte(r.schema + "." + r.name)
	for _, name := range r.key {
		c := r.columns[r.index(name)]
		form = binary.BigEndian.AppendUint64(append(form, name...), uint64(c.oid)<<32|uint64(c.modifier))
	}
	before := t.KeyForm
	t.KeyForm = crc32.ChecksumIEEE(form)
	return before != 0 && before != t.KeyForm
}
