// Package sqldump exports and imports a D1 database as a script, through statements alone. The scripts suit
// sqlite3 and `wrangler d1` too.
package sqldump

import (
	"bufio"
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/tidwall/gjson"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// A batch ends at batchBytes of JSON, or at batchStatements, which the engine runs in a few seconds.
	batchBytes, batchStatements = wire.MaxSQLRequest - 1<<10, 20_000
	maxColumns                  = 100
	pageRows                    = 2048
	deferKeys                   = "PRAGMA defer_foreign_keys=TRUE"
)

// ErrChanged means that a dump is complete, but does not show one moment.
var ErrChanged = errors.New("the database was written to or has moved during the export, so the dump may mix moments; " +
	"export while nothing writes, or use `covey backup`")

// DB runs statements in one transaction, and returns a result for each.
type DB func(ctx context.Context, statements ...string) ([]wire.SQLResult, error)

// texts returns the rows of a query whose columns are all text.
func (db DB) texts(ctx context.Context, query string) (rows [][]string, _ error) {
	results, err := db(ctx, query)
	if err != nil || len(results) != 1 {
		return nil, fmt.Errorf("read the schema: %w", err)
	}
	rows = make([][]string, len(results[0].Rows))
	for i, row := range results[0].Rows {
		if err := json.Unmarshal(row, &rows[i]); err != nil || len(rows[i]) != len(results[0].Columns) {
			return nil, fmt.Errorf("read the schema: %.200s is no row of texts", row)
		}
	}
	return rows, nil
}

// Object is a table, an index, a view or a trigger.
type Object struct {
	Type, Name, SQL string
	withoutRowID    bool
}

func (o Object) isVirtual() bool { return strings.HasPrefix(o.SQL, "CREATE VIRTUAL TABLE") }

func quote(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }

// Schema returns what the user has created. The tables come first, each after those that it refers to.
func (db DB) Schema(ctx context.Context) ([]Object, error) {
	rows, err := db.texts(ctx, `SELECT type, name, sql FROM sqlite_master WHERE sql NOT NULL AND name NOT GLOB 'sqlite_*' AND name NOT GLOB '_cf_*' ORDER BY rowid`)
	if err != nil {
		return nil, err
	}
	listed, err := db(ctx, "PRAGMA table_list")
	if err != nil || len(listed) != 1 {
		return nil, fmt.Errorf("list the tables: %w", err)
	}
	var tables, others []Object
	for _, row := range rows {
		o := Object{Type: row[0], Name: row[1], SQL: row[2]}
		var traits []gjson.Result // schema, name, type, ncol, wr
		if i := slices.IndexFunc(listed[0].Rows, func(r json.RawMessage) bool { return gjson.GetBytes(r, "1").Str == o.Name }); i >= 0 {
			traits = gjson.ParseBytes(listed[0].Rows[i]).Array()
		}
		if o.Type != "table" {
			others = append(others, o)
		} else if len(traits) < 5 {
			return nil, fmt.Errorf("the table %s has just changed; try again", o.Name)
		} else if traits[2].Str != "shadow" { // a virtual table keeps its own
			o.withoutRowID = traits[4].Bool()
			tables = append(tables, o)
		}
	}
	return append(parentsFirst(tables), others...), nil
}

// name matches that of a table. unquote returns it from the last groups of a match.
const name = "(?:\"((?:[^\"]|\"\")+)\"|`([^`]+)`|\\[([^]]+)]|'((?:[^']|'')+)'|([^\\s(.,;)]+))"

func unquote(match []string) string {
	m := match[len(match)-5:]
	return strings.ReplaceAll(m[0], `""`, `"`) + m[1] + m[2] + strings.ReplaceAll(m[3], "''", "'") + m[4]
}

var references = regexp.MustCompile(`(?i)\bREFERENCES\s*` + name)

// parentsFirst puts each table after those that it refers to.
func parentsFirst(tables []Object) (ordered []Object) {
	seen := map[string]bool{}
	var visit func(name string)
	visit = func(name string) {
		i := slices.IndexFunc(tables, func(t Object) bool { return strings.EqualFold(t.Name, name) })
		if i < 0 || seen[tables[i].Name] {
			return
		}
		seen[tables[i].Name] = true
		for _, m := range references.FindAllStringSubmatch(tables[i].SQL, -1) {
			visit(unquote(m))
		}
		ordered = append(ordered, tables[i])
	}
	for _, t := range tables {
		visit(t.Name)
	}
	return ordered
}

// Export writes a dump, and calls progress with the rows so far. Its error may be [ErrChanged].
func (db DB) Export(ctx context.Context, to io.Writer, progress func(rows int)) error {
	defer db.keepOpen(ctx)()
	const changes = "SELECT CAST(total_changes() AS TEXT)"
	before, err := db.texts(ctx, changes)
	if err != nil {
		return err
	}
	schema, err := db.Schema(ctx)
	if err != nil {
		return err
	}
	w := bufio.NewWriter(to)
	fmt.Fprintf(w, "BEGIN TRANSACTION;\n%s;\n", deferKeys)
	tables := slices.DeleteFunc(slices.Clone(schema), func(o Object) bool { return o.Type != "table" })
	others := schema[len(tables):]
	for _, t := range tables {
		fmt.Fprintf(w, "%s;\n", t.SQL)
	}
	if slices.ContainsFunc(tables, func(t Object) bool { return regexp.MustCompile(`(?i)\bAUTOINCREMENT\b`).MatchString(t.SQL) }) {
		tables = append(tables, Object{Name: sequences})
	}
	total := 0
	for _, t := range tables {
		if err := db.exportRows(ctx, w, t, func(rows int) { total += rows; progress(total) }); err != nil {
			return fmt.Errorf("table %s: %w", t.Name, err)
		}
	}
	for _, o := range others { // a trigger must not see the rows arrive
		if strings.Contains(o.SQL, "--") { // SQLite keeps a comment at the end of a view, which would hide the semicolon
			o.SQL += "\n"
		}
		fmt.Fprintf(w, "%s;\n", o.SQL)
	}
	fmt.Fprintln(w, "COMMIT;")
	after, err := db.texts(ctx, changes)
	if err := errors.Join(err, w.Flush()); err != nil {
		return err
	} else if fmt.Sprint(before) != fmt.Sprint(after) {
		return ErrChanged
	}
	return nil
}

// keepOpen queries the database until stop is called. The engine closes one after ten idle seconds, and then counts its
// changes from zero, so a slow export would report a write that did not happen, or miss one.
func (db DB) keepOpen(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var querying sync.WaitGroup
	querying.Go(func() {
		for backoff.Sleep(ctx, 2*time.Second) {
			_, _ = db(ctx, "SELECT 1") // the export's own queries report any failure
		}
	})
	return func() {
		cancel()
		querying.Wait()
	}
}

// sequences is SQLite's table for AUTOINCREMENT.
const sequences = "sqlite_sequence"

func (db DB) exportRows(ctx context.Context, w io.Writer, t Object, wrote func(rows int)) error {
	if t.isVirtual() && regexp.MustCompile(`(?i)\bcontent\s*=\s*(''|"")`).MatchString(t.SQL) {
		return errors.New("it is a search index without content, which SQL cannot read; use `covey backup`")
	}
	info, err := db.texts(ctx, "SELECT name, iif(pk, upper(type), '-') FROM pragma_table_info("+literalOf(t.Name)+")") // it leaves out generated columns
	if err != nil {
		return err
	}
	var columns, keys []string
	key := -1 // the column that holds the row ID, which other tables may refer to
	for i, column := range info {
		columns = append(columns, quote(column[0]))
		if column[1] != "-" {
			keys = append(keys, column[1])
			key = i
		}
	}
	if t.withoutRowID || !slices.Equal(keys, []string{"INTEGER"}) || descending.MatchString(t.SQL) {
		key = -1
	}
	if hidden := !t.withoutRowID && !slices.Contains(columns, `"_rowid_"`); hidden && key < 0 && len(columns) < maxColumns {
		key = len(columns)
		columns = append(columns, "_rowid_")
	}
	if t.Name == sequences {
		fmt.Fprintf(w, "DELETE FROM %s;\n", sequences)
	}
	p := pager{db: db, table: quote(t.Name), columns: columns, key: key, limit: pageRows}
	for more := true; more; {
		var rows [][]string
		if rows, more, err = p.next(ctx); err != nil {
			return err
		}
		for _, literals := range rows {
			if _, err := fmt.Fprintf(w, "INSERT INTO %s(%s) VALUES(%s);\n", p.table, strings.Join(columns, ","), strings.Join(literals, ",")); err != nil {
				return err
			}
		}
		wrote(len(rows))
	}
	return nil
}

// descending matches the one INTEGER key that SQLite does not make the row ID.
var descending = regexp.MustCompile(`(?i)\bPRIMARY\s+KEY\s+DESC\b`)

// pager reads a table in the order of the column with the index key, or by offsets if that is negative.
type pager struct {
	db          DB
	table       string
	columns     []string
	key         int
	after       string
	done, limit int
}

// next returns rows of literals.
func (p *pager) next(ctx context.Context) (rows [][]string, more bool, _ error) {
	// JSON would round numbers, and replace what is not UTF-8. So a text begins with a letter for its encoding.
	for text := "'t' || %[1]s"; ; {
		var values []string
		for _, column := range p.columns {
			values = append(values, fmt.Sprintf("CASE typeof(%[1]s) WHEN 'blob' THEN %[1]s WHEN 'text' THEN "+text+" ELSE 'n' || quote(%[1]s) END", column))
		}
		rest := fmt.Sprintf("LIMIT %d OFFSET %d", p.limit, p.done)
		if p.key >= 0 {
			rest = fmt.Sprintf("%s ORDER BY %s LIMIT %d", p.after, p.columns[p.key], p.limit)
		}
		results, err := p.db(ctx, fmt.Sprintf("SELECT %s FROM %s %s", strings.Join(values, ", "), p.table, rest))
		if _, refused := errors.AsType[*client.Error](err); refused && p.limit > 1 { // the page may be too large
			p.limit = max(p.limit/4, 1)
			continue
		} else if err != nil || len(results) != 1 {
			return nil, false, fmt.Errorf("read rows: %w", err)
		}
		if slices.ContainsFunc(results[0].Rows, func(row json.RawMessage) bool { return bytes.Contains(row, []byte("\ufffd")) }) {
			text = "'h' || hex(%[1]s)"
			continue
		}
		size := 0
		for _, row := range results[0].Rows {
			literals, err := literalsOf(row)
			if err != nil || len(literals) != len(p.columns) {
				return nil, false, fmt.Errorf("%.200s is no row", row)
			} else if p.key >= 0 {
				p.after = "WHERE " + p.columns[p.key] + " > " + literals[p.key]
			}
			rows = append(rows, literals)
			size += len(row)
		}
		p.done += len(rows)
		more = len(rows) == p.limit
		if size < batchBytes/4 {
			p.limit = min(2*p.limit, pageRows)
		}
		return rows, more, nil
	}
}

func literalsOf(row json.RawMessage) (literals []string, _ error) {
	var cells []json.RawMessage
	if err := json.Unmarshal(row, &cells); err != nil {
		return nil, err
	}
	for _, cell := range cells {
		var text string
		var blob []byte
		switch {
		case cell[0] == '[' && json.Unmarshal(cell, &blob) == nil:
			literals = append(literals, fmt.Sprintf("X'%X'", blob))
		case json.Unmarshal(cell, &text) != nil || text == "":
			return nil, errors.ErrUnsupported
		case text[0] == 't':
			literals = append(literals, literalOf(text[1:]))
		case text[0] == 'h':
			plain, err := hex.DecodeString(text[1:])
			if err != nil {
				return nil, err
			}
			literals = append(literals, literalOf(string(plain)))
		default:
			literals = append(literals, text[1:])
		}
	}
	return literals, nil
}

func literalOf(text string) string {
	if strings.Contains(text, "\x00") || !utf8.ValidString(text) {
		return fmt.Sprintf("CAST(X'%X' AS TEXT)", text)
	}
	return "'" + strings.ReplaceAll(text, "'", "''") + "'"
}
