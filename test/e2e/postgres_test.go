package e2e

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

// audited is a table with a trigger that records its changes.
const audited = `CREATE TABLE t (id int PRIMARY KEY); ALTER TABLE t REPLICA IDENTITY FULL; CREATE TABLE audit (n serial, change jsonb);
	CREATE FUNCTION record() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
		IF TG_OP = 'UPDATE' AND to_jsonb(OLD)->'id' <> to_jsonb(NEW)->'id' THEN
			INSERT INTO audit (change) VALUES (jsonb_build_object('op', 'delete', 'old', OLD)), (jsonb_build_object('op', 'insert', 'new', NEW));
		ELSE
			INSERT INTO audit (change) VALUES (jsonb_build_object('op', lower(TG_OP), 'old', OLD, 'new', NEW));
		END IF;
		RETURN NULL;
	END $$;
	CREATE TRIGGER rows AFTER INSERT OR UPDATE OR DELETE ON t FOR EACH ROW EXECUTE FUNCTION record();
	CREATE TRIGGER whole AFTER TRUNCATE ON t EXECUTE FUNCTION record()`

// migrator writes random statements for that table.
type migrator struct {
	*rand.Rand
	columns, types []string
	serial         int
}

// transactions returns n of them, of which a few roll back.
func (w *migrator) transactions(n int) string {
	var b strings.Builder
	for range n {
		columns, types := slices.Clone(w.columns), slices.Clone(w.types)
		b.WriteString("BEGIN; ")
		for range 1 + w.IntN(4) {
			b.WriteString(w.statement() + "; ")
		}
		if w.IntN(10) > 0 {
			b.WriteString("COMMIT;\n")
		} else {
			b.WriteString("ROLLBACK;\n")
			w.columns, w.types = columns, types
		}
	}
	return b.String()
}

func (w *migrator) statement() string {
	w.serial++
	id, kind, i := w.IntN(12), []string{"int", "bigint", "text", "bool", "jsonb"}[w.IntN(5)], w.IntN(max(len(w.columns), 1))
	switch n := w.IntN(30); {
	case n == 0:
		return "TRUNCATE t"
	case n == 1:
		return "ALTER TABLE t ALTER id TYPE " + []string{"int", "bigint", "text"}[w.IntN(3)] + " USING id::int"
	case n < 4 && len(w.columns) < 6 || len(w.columns) == 0:
		w.columns, w.types = append(w.columns, fmt.Sprint("c", w.serial)), append(w.types, kind)
		return fmt.Sprintf("ALTER TABLE t ADD c%d %s", w.serial, kind)
	case n == 4:
		name := w.columns[i]
		w.columns, w.types = slices.Delete(w.columns, i, i+1), slices.Delete(w.types, i, i+1)
		return "ALTER TABLE t DROP " + name
	case n < 7:
		w.types[i] = kind
		return fmt.Sprintf("ALTER TABLE t ALTER %s TYPE %s USING (length(%[1]s::text) %% 2)::text::%[2]s", w.columns[i], kind)
	case n < 10:
		return fmt.Sprintf("DELETE FROM t WHERE id::int %% 6 = %d", id)
	case n < 12:
		return fmt.Sprintf("UPDATE t SET id = '%d' WHERE id = '%d' AND NOT EXISTS (SELECT FROM t WHERE id = '%[1]d')", w.IntN(12), id)
	case n < 18:
		return fmt.Sprintf("UPDATE t SET %s = %s WHERE id::int < %d", w.columns[i], w.value(w.types[i]), id)
	}
	values := fmt.Sprintf("'%d'", id)
	for _, kind := range w.types {
		values += ", " + w.value(kind)
	}
	return "INSERT INTO t VALUES (" + values + ") ON CONFLICT DO NOTHING"
}

func (w *migrator) value(kind string) string {
	switch n := w.IntN(8); {
	case n == 0:
		return "NULL"
	case kind == "bool":
		return fmt.Sprint(n%2 == 0)
	case kind == "text" && n == 1: // the server stores it outside the row
		return fmt.Sprintf("(SELECT string_agg(md5((n + %d)::text), 'é') FROM generate_series(1, 200) n)", w.serial)
	}
	return fmt.Sprintf("'%d'", w.Int32())
}

// rowChange is an event, or a record of the trigger.
type rowChange struct {
	Op            string
	Key, Old, New map[string]any
	Omitted       []string
	id            string
}

// copied collects the first arrival of each event.
type copied struct {
	mu      sync.Mutex
	seen    map[string]bool
	changes []rowChange
}

func (c *copied) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var batch struct {
		Events []rowChange
		IDs    []string
	}
	if json.NewDecoder(r.Body).Decode(&batch) != nil {
		return // its node was killed
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, e := range batch.Events {
		if e.id = batch.IDs[i]; !c.seen[e.id] {
			c.seen[e.id], c.changes = true, append(c.changes, e)
		}
	}
	_, _ = w.Write([]byte("{}"))
}

// verify compares the events with the trigger's records and with the table.
func (c *copied) verify(t *testing.T, sql func(string) string) {
	var want []rowChange
	if err := json.Unmarshal([]byte(sql("SELECT json_agg(change ORDER BY n) FROM audit")), &want); err != nil {
		t.Fatal(err)
	}
	var got []rowChange
	testenv.Within(t, 10*testenv.Timeout, "all events arrive", func() error {
		c.mu.Lock()
		defer c.mu.Unlock()
		if got = slices.Clone(c.changes); len(got) < len(want) {
			return fmt.Errorf("%d of %d", len(got), len(want))
		}
		return nil
	})
	// An ID is the position and the time of the commit, and two numbers within it.
	logged := slices.SortedFunc(slices.Values(got), func(a, b rowChange) int {
		return cmp.Or(cmp.Compare(a.id[:16], b.id[:16]), cmp.Compare(len(a.id), len(b.id)), cmp.Compare(a.id, b.id))
	})
	for i, e := range logged {
		if i == len(want) {
			t.Fatalf("event %+v is one too many", e)
		}
		if want[i].id = e.id; e.Op != "truncate" {
			want[i].Key = map[string]any{"id": cmp.Or(want[i].New["id"], want[i].Old["id"])}
		}
		if !reflect.DeepEqual(e, want[i]) {
			t.Fatalf("event %d is\n%+.200v, but the trigger has recorded\n%+.200v", i, e, want[i])
		}
		if e.Op == "truncate" && got[i].id != e.id {
			t.Fatalf("event %d is a truncate, but %s came in its place", i, got[i].id)
		}
	}
	keys := map[string]bool{}
	for _, e := range got {
		if key := fmt.Sprint(e.Key["id"]); e.Op == "truncate" {
			clear(keys)
		} else if keys[key] != (e.Op != "insert") {
			t.Fatalf("event %+.200v is out of order", e)
		} else if keys[key] = true; e.Op == "delete" {
			delete(keys, key)
		}
	}
	table := map[string]bool{}
	for key := range strings.FieldsSeq(sql("SELECT id FROM t")) {
		table[key] = true
	}
	if !reflect.DeepEqual(keys, table) {
		t.Errorf("the events give the keys %v, but the table has %v", keys, table)
	}
}

func TestIntegrationPostgresEventsEqualTheRows(t *testing.T) {
	testenv.Slow(t)
	eventsEqualTheRows(t, 3, false)
}

func TestSoakPostgresEventsEqualTheRows(t *testing.T) {
	testenv.Slow(t)
	eventsEqualTheRows(t, 100, true)
}

// eventsEqualTheRows changes and migrates a table on each version, half of the time while the node is down.
func eventsEqualTheRows(t *testing.T, rounds int, kill bool) {
	t.Parallel()
	testenv.Root(t)
	testenv.Program(t, "/usr/bin/python3")
	seed := testenv.Seed(t)
	n := newClusterWith(t, 1, func(int) []string { return []string{"--runtimes", "python"} }).nodes[0]
	o := operator{t, n.dir}
	o.do("secret set GOOD --from-file %s/value", folder(t, "value", "quail"))
	o.do(approveLoopback)
	var write, verify []func()
	for name, bin := range testenv.Postgres(t) {
		db, sql := startPostgresFrom(t, bin)
		sql("ALTER SYSTEM SET wal_level = logical")
		db.restart()
		sql("ALTER ROLE postgres PASSWORD 'quail'; " + audited)
		before, _ := os.ReadFile(db.dir + "/log")
		got, w := &copied{seen: map[string]bool{}}, &migrator{Rand: rand.New(rand.NewPCG(seed, 0))}
		server := httptest.NewServer(got)
		t.Cleanup(server.Close)
		name = "pg-" + name
		o.do("connection create %s postgres://postgres@%s/postgres?sslmode=disable --password-secret GOOD", name, db.addr)
		deploy := "deploy " + folder(t, "main.py", relay, "covey.yaml", fmt.Sprintf("name: %s\nruntime: python\nconcurrency: 4\ntimeout: 1m\nenv: {TO: '%s'}\nnetwork: ['%s']\n"+
			"sources:\n  postgres/%[1]s: {connection: %[1]s, tables: [t]}\ntriggers:\n  %[1]s: {postgres: %[1]s, batch: 5}\n", name, server.URL, server.Listener.Addr())) + " --no-check"
		o.do("%s", deploy)
		write = append(write, func() { sql(w.transactions(30)) })
		verify = append(verify, func() {
			got.verify(t, sql)
			after, _ := os.ReadFile(db.dir + "/log")
			if bad := regexp.MustCompile(`.*(ERROR|FATAL|PANIC|terminated by signal).*`).FindAll(after[len(before):], 5); bad != nil {
				t.Errorf("%s has logged %s", name, bad)
			}
			o.do("%s", deploy)
			sql("ALTER TABLE t RENAME TO gone")
			o.expect(false, "no table t", "%s", deploy) // although the source is unchanged
		})
	}
	all := func(steps []func()) {
		for _, step := range steps {
			step()
		}
	}
	for round := range rounds {
		if all(write); kill && round%10 == 9 {
			n.kill()
		} else {
			n.stop()
		}
		all(write)
		n.start("--runtimes", "python")
	}
	for line := range strings.Lines(o.do("connection list")) {
		byMigration := strings.Contains(line, "table t was rewritten") || strings.Contains(line, "there were more incidents")
		if strings.Contains(line, "incident") && !byMigration {
			t.Error(line)
		}
	}
	all(verify)
}
