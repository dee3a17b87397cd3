package sqldump

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

func TestADumpIsSortedForItsForeignKeys(t *testing.T) {
	d, err := ReadDump(strings.NewReader(`BEGIN; CREATE TABLE "a ""pet""" (owner REFERENCES [People]); INSERT INTO "a ""pet""" VALUES (1);
		CREATE TABLE IF NOT EXISTS people (id); INSERT INTO People VALUES (unistr('it''s\u000a\\'), 'unistr(''x'')'); INSERT INTO "a ""pet""" VALUES (2);
		CREATE VIEW v AS SELECT 1; CREATE INDEX i ON people (id); DELETE FROM sqlite_sequence; INSERT INTO sqlite_sequence VALUES ('people', 1); COMMIT;`))
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	var got []string
	send := Importer(func(_ context.Context, step wire.SQLImport) (string, error) {
		got = append(got, step.Statements...)
		return map[string]string{wire.SQLImportAdd: wire.SQLImportStaged, wire.SQLImportCommit: wire.SQLImportDone}[step.Step], nil
	})
	err = send.Replace(t.Context(), []Object{{Type: "table", Name: "old"}, {Type: "index", Name: "i"}}, d, func(int) {})
	const want = `DROP table "old"|CREATE TABLE "a ""pet""" (owner REFERENCES [People])|CREATE TABLE IF NOT EXISTS people (id)|CREATE INDEX i ON people (id)|` +
		"INSERT INTO People VALUES ('it''s\n\\', 'unistr(''x'')')|" + `INSERT INTO "a ""pet""" VALUES (1)|INSERT INTO "a ""pet""" VALUES (2)|` +
		`CREATE VIEW v AS SELECT 1|DELETE FROM sqlite_sequence|INSERT INTO sqlite_sequence VALUES ('people', 1)`
	if err != nil || strings.Join(got, "|") != want {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestADamagedDumpIsRefusedBeforeAnythingRuns(t *testing.T) {
	for script, want := range map[string]string{
		"BEGIN TRANSACTION; CREATE TABLE a (b); INSERT INTO a VALUES (1);": "cut short",
		"INSERT INTO a VALUES (1)": "creates no table",
		"CREATE TABLE a (b); INSERT INTO sqlite_schema(type,name) VALUES('table','words')": "virtual table",
	} {
		if _, err := ReadDump(strings.NewReader(script)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", script, err)
		}
	}
}

func TestAScriptThatSortingWouldChangeIsRefused(t *testing.T) {
	for between, refused := range map[string]bool{
		`DELETE FROM "A"`: true, "UPDATE OR IGNORE a SET b = 0": true, "CREATE TABLE IF NOT EXISTS a (b)": true, "DELETE FROM sqlite_sequence": false,
		"DELETE FROM main.a": true, "WITH c AS (SELECT 1) DELETE FROM a": true, "ALTER TABLE a ADD c": true, "DROP TABLE IF EXISTS a": true,
		`DROP TABLE IF EXISTS "c"; CREATE TABLE c (d)`: false, "CREATE TRIGGER t AFTER INSERT ON a BEGIN DELETE FROM a; END": true,
	} {
		d, err := ReadDump(strings.NewReader("CREATE TABLE a (b); INSERT INTO a VALUES (1); " + between + "; INSERT INTO a VALUES (2);"))
		if refused != (err != nil) {
			t.Errorf("%s: got %v", between, err)
		}
		if err == nil {
			_ = d.Close()
		}
	}
}

func TestAViewThatEndsInACommentCanBeImportedAgain(t *testing.T) {
	db := DB(func(_ context.Context, statements ...string) ([]wire.SQLResult, error) {
		result := wire.SQLResult{Columns: []string{"type", "name", "sql"}}
		if strings.Contains(statements[0], "sqlite_master") {
			result.Rows = []json.RawMessage{[]byte(`["view", "v", "CREATE VIEW v AS SELECT 1 -- one"]`)}
		}
		return []wire.SQLResult{result}, nil
	})
	var script strings.Builder
	if err := db.Export(t.Context(), &script, func(int) {}); err != nil {
		t.Fatal(err)
	}
	if err := db.Run(t.Context(), strings.NewReader(script.String()), nil, func([]wire.SQLResult) {}); err != nil {
		t.Errorf("%v in:\n%s", err, &script)
	}
}

func TestAQueryNeverRunsBeforeTheRowsThatItReads(t *testing.T) {
	t.Parallel()
	const start = "CREATE TABLE a (x);CREATE TABLE b (x);INSERT INTO b VALUES (1);"
	for rest, refused := range map[string]bool{
		"INSERT INTO a SELECT x FROM b;DROP TABLE b;":                           false,
		"INSERT INTO a /* b's */ VALUES ((select x FROM b));":                   false,
		`INSERT INTO b ("select") VALUES ('a select');INSERT INTO b VALUES(2);`: false,
		"INSERT INTO a SELECT x FROM b;INSERT INTO b VALUES (2);":               true,
		"CREATE TABLE c AS SELECT x FROM b;DROP TABLE b;":                       true,
	} {
		d, err := ReadDump(strings.NewReader(start + rest))
		if refused != (err != nil) {
			t.Errorf("%s: got %v", rest, err)
		}
		if err != nil {
			continue
		}
		var got strings.Builder
		for statement := range d.statements {
			got.WriteString(statement + ";")
		}
		if got.String() != start+rest {
			t.Errorf("%s: it runs %s", rest, &got)
		}
		_ = d.Close()
	}
}

func TestALostAnswerToTheCommitIsReportedTruly(t *testing.T) {
	for afterCancel, want := range map[string]string{wire.SQLImportDone: "<nil>", wire.SQLImportCanceled: "nothing has changed", "": "either all of the dump"} {
		testenv.FakeTime(t, func(t *testing.T) {
			d, err := ReadDump(strings.NewReader("CREATE TABLE a (b)"))
			if err != nil {
				t.Fatal(err)
			}
			defer d.Close()
			lost := 0
			send := Importer(func(_ context.Context, step wire.SQLImport) (string, error) {
				if step.Step == wire.SQLImportAdd {
					return wire.SQLImportStaged, nil
				}
				lost++
				if lost <= 3 {
					return "", errors.New("connection reset")
				}
				return afterCancel, nil
			})
			if err := send.Replace(t.Context(), nil, d, func(int) {}); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("got %v, want %s", err, want)
			}
		})
	}
}

func TestASlowExportKeepsItsDatabaseOpen(t *testing.T) {
	testenv.FakeTime(t, func(t *testing.T) {
		var last atomic.Int64
		last.Store(time.Now().Unix())
		db := DB(func(_ context.Context, statements ...string) ([]wire.SQLResult, error) {
			if idle := time.Now().Unix() - last.Swap(time.Now().Unix()); idle >= 10 {
				t.Errorf("the database was idle for %d seconds", idle)
			}
			if strings.Contains(statements[0], "sqlite_master") {
				time.Sleep(time.Minute)
			}
			return []wire.SQLResult{{}}, nil
		})
		if err := db.Export(t.Context(), new(strings.Builder), func(int) {}); err != nil {
			t.Error(err)
		}
	})
}

func TestAScriptRunsInPartsOnlyIfItIsWholeAndAccepted(t *testing.T) {
	t.Parallel()
	large := strings.Repeat("DELETE FROM a;", 2*batchStatements+1)
	declined := errors.New("declined")
	for name, tc := range map[string]struct {
		script     string
		answer     error
		statements int
	}{
		"one transaction": {"DELETE FROM a", declined, 1},
		"declined":        {large, declined, 0},
		"accepted":        {large, nil, 2*batchStatements + 1},
		"cut short":       {"BEGIN;" + large, nil, 0},
	} {
		ran := 0
		db := DB(func(_ context.Context, statements ...string) ([]wire.SQLResult, error) {
			ran += len(statements) - 1 // the first defers the foreign keys
			return nil, nil
		})
		err := db.Run(t.Context(), strings.NewReader(tc.script), func(int) error { return tc.answer }, func([]wire.SQLResult) {})
		if ran != tc.statements || (err == nil) != (ran > 0) {
			t.Errorf("%s: %d statements have run, want %d; %v", name, ran, tc.statements, err)
		}
	}
}
