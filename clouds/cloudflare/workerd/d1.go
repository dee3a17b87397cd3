package workerd

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/clouds/cloudflare/sqlscript"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/textfile"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

// migratedPrefix precedes the marker of each set of migrations that has been applied. It spares later instances
// the databases, which may take a lease's time to answer.
const migratedPrefix = "covey/migrated/"

// fromSQLite reports whether a statement is at fault, as opposed to the engine.
func fromSQLite(err error) bool { return err != nil && strings.Contains(err.Error(), "SQLITE_") }

// statement and result are those of D1's protocol.
type (
	statement struct {
		SQL    string `json:"sql"`
		Params []any  `json:"params,omitempty"`
	}
	result struct {
		Success bool
		Error   string
		Results struct {
			Columns []string
			Rows    [][]json.RawMessage
		}
		Meta struct{ Changes int64 }
	}
)

// The engine refuses a statement of more than maxSQL bytes, and takes 100 parameters.
const maxSQL, longLiteral = 100_000, maxSQL / 100

// literal matches those of SQL, and also the names and comments that may contain a quote.
var literal = regexp.MustCompile(`(?s)"[^"]*"|--[^\n]*|/\*.*?\*/|\b[xX]'[[:xdigit:]]*'|'(?:[^']|'')*'`)

// statementOf makes parameters of the long literals of a long statement. Otherwise no dump could hold a large value.
func statementOf(sql string) (s statement) {
	if len(sql) < maxSQL {
		return statement{SQL: sql}
	}
	s.SQL = literal.ReplaceAllStringFunc(sql, func(text string) string {
		if len(text) < longLiteral {
			return text
		}
		switch text[0] {
		case '\'':
			s.Params = append(s.Params, strings.ReplaceAll(text[1:len(text)-1], "''", "'"))
			return "?"
		case 'x', 'X':
			blob, err := hex.DecodeString(text[2 : len(text)-1])
			if err != nil {
				return text
			}
			numbers := make([]uint16, len(blob)) // bytes would become Base64
			for i, b := range blob {
				numbers[i] = uint16(b)
			}
			s.Params = append(s.Params, numbers)
			return "?"
		}
		return text
	})
	return s
}

func statementsOf(texts []string) (statements []statement) {
	for _, sql := range texts {
		statements = append(statements, statementOf(sql))
	}
	return statements
}

// query runs statements in one transaction.
func (h *host) query(ctx context.Context, database string, statements ...statement) ([]result, error) {
	if len(statements) == 0 {
		return nil, nil
	}
	var reply json.RawMessage
	if err := h.post(ctx, "d1:"+database, "/query?resultsFormat=ROWS_AND_COLUMNS", statements, &reply); err != nil {
		return nil, err
	}
	var results []result
	if json.Unmarshal(reply, &results) != nil { // an error comes alone
		results = make([]result, 1)
		if err := json.Unmarshal(reply, &results[0]); err != nil {
			return nil, err
		}
	}
	for _, r := range results {
		if !r.Success {
			return nil, covey.Errorf("SQLError", "%s", r.Error)
		}
	}
	return results, nil
}

// serveSQL answers a wire.SQLRequest with a wire.SQLResults.
func (h *host) serveSQL(ctx context.Context, name string, payload []byte) ([]byte, error) {
	var names []string
	for _, db := range h.bundle.Databases {
		names = append(names, db.Name)
	}
	i := slices.Index(names, name)
	if i < 0 {
		i = slices.IndexFunc(h.bundle.Databases, func(db Database) bool { return slices.Contains(db.Bindings, name) })
	}
	if i < 0 {
		return nil, covey.Errorf("NoDatabase", "the Worker has no D1 database or binding %s, but has %q", name, names)
	}
	var in struct {
		Statements []string
		Migrate    bool
		Import     *importStep
	}
	if err := json.Unmarshal(payload, &in); err != nil {
		return nil, err
	}
	if in.Import != nil {
		return h.serveImport(ctx, h.bundle.Databases[i], in.Import)
	}
	if db := h.bundle.Databases[i]; in.Migrate && len(db.Migrations) > 0 {
		if err := h.migrateDatabase(ctx, db); err != nil {
			return nil, covey.Errorf("MigrationFailed", "%v", err)
		}
	}
	results, err := h.query(ctx, names[i], statementsOf(in.Statements)...)
	if err != nil {
		return nil, err
	}
	out := []map[string]any{}
	for _, r := range results {
		out = append(out, map[string]any{"columns": r.Results.Columns, "rows": r.Results.Rows, "changes": r.Meta.Changes})
	}
	return encode(map[string]any{"results": out}), nil
}

// importStep is a wire.SQLImport.
type importStep struct {
	ID, Step   string
	Part       int
	Statements []string
}

// serveImport passes a step to d1.js. The commit brings the migrations, because their failure must undo the import too.
func (h *host) serveImport(ctx context.Context, db Database, in *importStep) ([]byte, error) {
	request := map[string]any{"id": in.ID, "step": in.Step, "part": in.Part, "statements": statementsOf(in.Statements)}
	if in.Step == "commit" && len(db.Migrations) > 0 {
		var all []map[string]any
		for _, m := range db.Migrations {
			statements, err := h.readMigration(db, m)
			if err != nil {
				return nil, err
			}
			all = append(all, map[string]any{"name": m.Name, "statements": statements})
		}
		create, list := db.migrationQueries()
		request["migrations"] = map[string]any{"create": create, "list": list, "all": all}
	}
	var reply struct{ State, Error string }
	if err := h.post(ctx, "d1:"+db.Name, "/import", request, &reply); err != nil {
		return nil, covey.Errorf("EngineFailed", "%v; if the engine ran out of memory, raise the function's memory", err)
	}
	if reply.Error != "" {
		return nil, covey.Errorf("SQLError", "%s", reply.Error)
	}
	return encode(map[string]any{"results": []any{}, "import": reply.State}), nil
}

// migrate applies the migrations that the databases lack. The first instance of a version does so, which is the
// one that its deploy starts as a check.
func (h *host) migrate(ctx context.Context) error {
	pending := slices.DeleteFunc(slices.Clone(h.bundle.Databases), func(db Database) bool { return len(db.Migrations) == 0 })
	if len(pending) == 0 {
		return nil
	}
	bucket := covey.Bucket(h.bundle.Bucket)
	marker := fmt.Sprintf("%s%.16x", migratedPrefix, sha256.Sum256(encode(pending)))
	if _, err := bucket.Get(ctx, marker); !errors.Is(err, covey.ErrNotFound) {
		return err
	}
	ctx, cancel := context.WithDeadline(ctx, h.deadline.Add(-time.Second))
	defer cancel()
	for _, db := range pending {
		// A database that moves fails the calls in flight, and another instance may apply the same migration.
		for before := error(nil); ; {
			err := h.migrateDatabase(ctx, db)
			if err == nil {
				break
			}
			if fromSQLite(err) && fromSQLite(before) || !backoff.Sleep(ctx, time.Second) {
				return covey.Errorf("MigrationFailed", "migrate the database %s: %v", db.Name, err)
			}
			before = err
		}
	}
	_, err := bucket.Put(ctx, marker, []byte{})
	return err
}

func (db Database) quotedTable() string { return `"` + strings.ReplaceAll(db.Table, `"`, `""`) + `"` }

// migrationQueries create and read the same table as Wrangler, so a dump from Cloudflare knows what it has.
func (db Database) migrationQueries() (create, list string) {
	const columns = "(id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT UNIQUE, applied_at TIMESTAMP DEFAULT CURRENT_TIMESTAMP NOT NULL)"
	return "CREATE TABLE IF NOT EXISTS " + db.quotedTable() + columns, "SELECT name FROM " + db.quotedTable()
}

// migrateDatabase applies each migration that the database lacks in a transaction of its own.
func (h *host) migrateDatabase(ctx context.Context, db Database) error {
	create, list := db.migrationQueries()
	results, err := h.query(ctx, db.Name, statement{SQL: create}, statement{SQL: list})
	if err != nil {
		return err
	}
	applied := map[string]bool{}
	for _, row := range results[len(results)-1].Results.Rows {
		var name string
		_ = json.Unmarshal(row[0], &name) // another value is no migration's
		applied[name] = true
	}
	for _, m := range db.Migrations {
		if applied[m.Name] {
			continue
		}
		statements, err := h.readMigration(db, m)
		if err != nil {
			return err
		}
		if _, err := h.query(ctx, db.Name, statements...); err != nil {
			return fmt.Errorf("%s: %w", m.Name, err)
		}
		fmt.Fprintf(os.Stderr, "covey: applied the migration %s to the database %s\n", m.Name, db.Name)
	}
	return nil
}

// readMigration returns the statements that record and apply a migration.
func (h *host) readMigration(db Database, m Migration) ([]statement, error) {
	sql, err := textfile.ReadFile(filepath.Join(h.code, m.File))
	if err != nil {
		return nil, err
	}
	statements := []statement{{SQL: "INSERT INTO " + db.quotedTable() + " (name) VALUES (?)", Params: []any{m.Name}}}
	for text, err := range sqlscript.Statements(bytes.NewReader(sql)) {
		if err != nil {
			return nil, fmt.Errorf("%s: %w", m.Name, err)
		}
		statements = append(statements, statementOf(text))
	}
	return statements, nil
}
