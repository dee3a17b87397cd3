package wire

import "time"

// Item is an item of a table.
type Item struct {
	// Key is a JSON object if the table is typed. Text then holds all attributes as plain JSON.
	Key string `json:"key"`
	// The value is in Text if it is UTF-8, else in Bytes.
	Text  string `json:"text,omitempty"`
	Bytes []byte `json:"bytes,omitempty"`
	// Revision grows with each write of any item. It and the times are absent if the table is typed.
	Revision uint64    `json:"revision,omitzero"`
	Modified time.Time `json:"modified,omitzero"`
	Expires  time.Time `json:"expires,omitzero"`
}

// Value returns the value from Text or Bytes.
func (i *Item) Value() []byte {
	if i.Bytes != nil {
		return i.Bytes
	}
	return []byte(i.Text)
}

// Items is a page of a table.
type Items struct {
	Items []Item `json:"items"`
	// More is set if there is another page.
	More bool `json:"more,omitempty"`
	// Next is the parameter after for the next page of a typed table. Even an empty page may have one.
	Next string `json:"next,omitempty"`
	// Typed is set if the table is typed. The last page may then be empty.
	Typed bool `json:"typed,omitempty"`
}

// Revision is the response to a write.
type Revision struct {
	Revision uint64 `json:"revision"`
}

// ItemChange is the payload of a change event. It includes values for tables but not
// for buckets.
type ItemChange struct {
	Key string `json:"key"`
	// Change is "created", which includes overwrites, or "removed".
	Change  string `json:"change"`
	Expired bool   `json:"expired,omitempty"`
	// Revisions of the old and the new item; 0 means that there is none.
	OldRevision uint64 `json:"old_revision,omitempty"`
	Revision    uint64 `json:"revision,omitempty"`
	// Old and New are set only for tables.
	Old *Item `json:"old,omitempty"`
	New *Item `json:"new,omitempty"`
}
