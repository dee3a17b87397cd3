package wire

import (
	"encoding/json"
	"fmt"
	"strings"
)

// MaxImportBytes limits the body of an import, and with it one line. The JSON of an item can be
// many times its size of at most 400 KB.
const MaxImportBytes = 8 << 20

// TableStatus is the state of a typed table's data.
type TableStatus struct {
	Items uint64 `json:"items"`
	// Bytes is the stored size of the items and their index entries.
	Bytes uint64 `json:"bytes"`
	// Indexes is sorted by name.
	Indexes []IndexStatus `json:"indexes"`
	// Backfill is absent once all indexes are ready, and the expiry applies to all items.
	Backfill *Backfill `json:"backfill,omitempty"`
}

// The states of an index.
const (
	IndexReady    = "ready"
	IndexBuilding = "building"
)

// IndexStatus is an index of a typed table.
type IndexStatus struct {
	Name string `json:"name"`
	// Definition is for people to read, as in "[phase, placed:number] with only [total]".
	Definition string `json:"definition"`
	// State must be ready before queries can use the index.
	State string `json:"state" enum:"ready,building"`
}

// Backfill is the pass that applies new indexes, or a changed expiry, to a typed table's items.
type Backfill struct {
	App   string `json:"app"`
	Table string `json:"table"`
	// Indexes names those that it builds.
	Indexes []string `json:"indexes,omitempty"`
	// Expiry means that it applies a changed expiry.
	Expiry bool `json:"expiry,omitempty"`
	// Done is how many items it has reached. It exceeds Items if enough of them have been deleted since.
	Done  uint64 `json:"done"`
	Items uint64 `json:"items"`
	// Error is the cause if the last step has failed. The cluster keeps trying.
	Error string `json:"error,omitempty"`
	// Remedy is set if Error lasts until an operator acts.
	Remedy string `json:"remedy,omitempty"`
}

// Task describes the work, as in "building index byPhase".
func (b Backfill) Task() string {
	var tasks []string
	if len(b.Indexes) == 1 {
		tasks = append(tasks, "building index "+b.Indexes[0])
	} else if len(b.Indexes) > 1 {
		tasks = append(tasks, "building indexes "+strings.Join(b.Indexes, ", "))
	}
	if b.Expiry {
		tasks = append(tasks, "applying its expiry")
	}
	if tasks == nil { // the table could not be read
		return "updating its indexes"
	}
	return strings.Join(tasks, " and ")
}

// Progress describes how far the work is, as in "25% (500 of 2000 items)". It never says 100%.
func (b Backfill) Progress() string {
	done := min(b.Done, b.Items)
	return fmt.Sprintf("%d%% (%d of %d items)", min(100*done/max(b.Items, 1), 99), done, b.Items)
}

// Imported is the response to an import.
type Imported struct {
	// Items counts the lines that hold an item, even one that the table had already.
	Items uint64 `json:"items"`
}

// ImportCheck says what an import would do.
type ImportCheck struct {
	// Transactions is how many the items need. A failure leaves the items of some of them written.
	Transactions int `json:"transactions"`
	// Empty means that the table has no items yet.
	Empty bool `json:"empty"`
}

// ExportPage is a part of a typed table, of about 1 MiB.
type ExportPage struct {
	// Items holds the lines of DynamoDB's JSON export format, such as {"Item":{"id":{"S":"a"}}}.
	Items []json.RawMessage `json:"items"`
	// Next is the parameter after for the next page. It is empty on the last page.
	Next string `json:"next,omitempty"`
}

// TypedItemChange takes the place of [ItemChange] for a typed table. Its key and items are plain JSON.
type TypedItemChange struct {
	Key map[string]any `json:"key"`
	// Change is "insert", "modify" or "remove".
	Change  string `json:"change"`
	Expired bool   `json:"expired,omitempty"`
	// Old and New are also absent if the table's setting images leaves them out.
	Old map[string]any `json:"old,omitempty"`
	New map[string]any `json:"new,omitempty"`
}
