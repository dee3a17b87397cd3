package wire

import "encoding/json"

// MaxSQLRequest bounds the JSON of an [SQLRequest], in bytes.
const MaxSQLRequest = 5 << 20

// SQLRequest holds statements that run in one transaction.
type SQLRequest struct {
	Statements []string `json:"statements"`
	// Migrate first applies the Worker's migrations that the database lacks, each in a transaction of its own.
	Migrate bool `json:"migrate,omitempty"`
	// Import takes the place of the other fields.
	Import *SQLImport `json:"import,omitempty"`
}

// The steps of an [SQLImport], and the states that they lead to.
const (
	SQLImportAdd      = "add"
	SQLImportCommit   = "commit"
	SQLImportCancel   = "cancel"
	SQLImportStaged   = "staged"
	SQLImportDone     = "done"
	SQLImportCanceled = "canceled"
)

// SQLImport is a step of one transaction that is too large for a request. A database stages one import at a time, and
// discards it after ten minutes without a step.
type SQLImport struct {
	// ID is random, has up to 64 bytes, and is the same in all steps.
	ID string `json:"id"`
	// Step is add, commit or cancel. The commit runs all parts, and then the Worker's migrations that the database lacks.
	Step string `json:"step"`
	// Part is the number of parts that earlier steps have added.
	Part int `json:"part"`
	// Statements are the part to add.
	Statements []string `json:"statements,omitempty"`
}

// SQLResults has a result for each statement.
type SQLResults struct {
	Results []SQLResult `json:"results"`
	// Import is an import's state: staged, done or canceled. It is done after a cancel that came too late.
	Import string `json:"import,omitempty"`
}

// SQLResult is that of one statement.
type SQLResult struct {
	Columns []string `json:"columns"`
	// Rows holds a list of values for each row. A blob is a list of bytes.
	Rows []json.RawMessage `json:"rows"`
	// Changes counts the rows that the statement has inserted, updated or deleted.
	Changes int64 `json:"changes"`
}
