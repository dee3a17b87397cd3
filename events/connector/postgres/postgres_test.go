//go:build linux

package postgres

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/test/testenv"
)

const (
	plain = "CREATE TABLE t (id int PRIMARY KEY)"
	full  = " REPLICA IDENTITY FULL"
)

func insert(id int) string  { return fmt.Sprintf("INSERT INTO t VALUES (%d)", id) }
func arrives(id int) string { return fmt.Sprintf("insert,t,key:{id:%d},new:{id:%[1]d}", id) }

// The cases share a server, and each has its own database. They run in turn, because a new slot waits for
// the open transactions of all databases.
func TestIntegrationSource(t *testing.T) {
	testenv.Slow(t)
	eachVersion(t, func(t *testing.T, s *server) {
		for name, c := range map[string]struct {
			options, schema string
			run             func(*source)
		}{
			"refusals":     {"", plain, refusals},
			"migrations":   {"", "CREATE TABLE t (id int PRIMARY KEY, a int, b int)", migrations},
			"generated":    {"", "CREATE TABLE t (id int PRIMARY KEY, g int GENERATED ALWAYS AS (id * 2) STORED)", generatedColumns},
			"locks":        {"", plain + "; CREATE TABLE u (id int)", locks},
			"tables":       {"", plain + "; CREATE TABLE u (id int)", tablesComeAndGo},
			"partitions":   {"", "CREATE TABLE t (id int PRIMARY KEY, v int) PARTITION BY LIST (id); CREATE TABLE a PARTITION OF t FOR VALUES IN (1)", partitions},
			"rewrites":     {"", plain, rewrites},
			"attachments":  {"", "CREATE TABLE t (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE a PARTITION OF t FOR VALUES IN (0)", attachments},
			"publications": {"", plain, publications},
			"slots":        {"", plain, slots},
			"values":       {"", "CREATE TABLE t (v text, id bigint PRIMARY KEY); CREATE TABLE u (id int PRIMARY KEY DEFERRABLE)", values},
			"ascii":        {"ENCODING 'SQL_ASCII'", "CREATE TABLE t (v text)", encoding(`caf\351`, "café")},
			"windows":      {"ENCODING 'WIN1252'", "CREATE TABLE t (v text)", encoding(`\200\201`, "€\u0081")},
			"restores":     {"", plain, restores},
		} {
			t.Run(name, func(t *testing.T) { c.run(s.newSource(t, c.options, c.schema)) })
		}
	})
}

func (f *source) is18() bool { return f.sql("SHOW server_version_num") >= "180000" }

func (f *source) refuses(want string, tables ...string) {
	f.Helper()
	feed := *f.feed
	feed.Source = &clusterpb.Source{Tables: tables}
	testenv.Poll(f, func() error { return contains(f.client.Check(f.Context(), &feed), want) })
}

func refusals(f *source) {
	f.sql("CREATE VIEW v AS SELECT; CREATE UNLOGGED TABLE u (); CREATE TABLE p (id int) PARTITION BY LIST (id); CREATE TABLE a PARTITION OF p DEFAULT")
	f.refuses("no table x", "t", "x")
	f.refuses("not an ordinary table", "v")
	f.refuses("ALTER TABLE u SET LOGGED", "u")
	f.refuses("ALTER TABLE a"+full, "p")
	f.sql("ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (a, *)'", "SELECT pg_reload_conf()")
	f.refuses("commits would wait for Covey", "t")
	f.sql("ALTER SYSTEM RESET synchronous_standby_names", "SELECT pg_reload_conf()")
	f.sql("SELECT pg_create_physical_replication_slot('taken' || n) FROM generate_series(1, 40) n")
	f.refuses("raise max_replication_slots", "t")
	f.sql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots")
	defer f.hold("LOCK t")()
	f.refuses("<nil>", "t")
	f.finish()
}

// Each change has the columns and the key of its time, whether or not the copier runs then.
func migrations(f *source) {
	f.start("t")
	f.stop()
	f.sql("INSERT INTO t VALUES (1, 10000000, 700)", "ALTER TABLE t ALTER a TYPE text", "ANALYZE t", "INSERT INTO t VALUES (2, 'x', 2)",
		"ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (b)", "INSERT INTO t VALUES (3, 'x', 3)", "CREATE TABLE u (); ALTER TABLE u"+full)
	f.start("t", "u") // it has to alter the publication
	f.events("insert,t,key:{id:1},new:{a:10000000,b:700,id:1}", "insert,t,key:{id:2},new:{a:x,b:2,id:2}", "|insert,t,key:{b:3},new:{a:x,b:3,id:3}")
	f.incident("table t was rewritten")
	f.stop()
	f.sql("ALTER TABLE t DROP a, DROP id", "INSERT INTO t VALUES (4)", "ALTER TABLE t RENAME b TO id", insert(5), "ALTER TABLE t ALTER id TYPE text", insert(6))
	f.start()
	f.events("insert,t,key:{b:4},new:{b:4}", "|"+arrives(5), "|"+arrives(6))
	f.incident("table t was rewritten")
	f.sql(insert(7))
	f.events(arrives(7))
	f.sql("ALTER TABLE t DROP CONSTRAINT t_pkey", insert(8))
	f.events("|insert,t,new:{id:8}")
	f.stop()
	f.sql(insert(9), "ALTER TABLE t ADD PRIMARY KEY (id)", insert(10))
	f.start()
	f.events("insert,t,new:{id:9}", "|"+arrives(10))
	f.stop()
	f.sql(insert(11), "TRUNCATE t", "DROP TABLE t")
	f.launch()
	f.events(arrives(11), "|truncate,t")
	f.incident("table t was dropped")
	f.finish()
}

func generatedColumns(f *source) {
	f.start("t")
	f.sql(insert(1), "DELETE FROM t")
	if !f.is18() {
		f.events("insert,t,key:{id:1},new:{id:1},omitted:[g]", "delete,t,key:{id:1},old:{id:1},omitted:[g]")
		f.stop()
		f.sql(insert(2), "ALTER TABLE t DROP g", insert(3))
		f.start()
		f.events(arrives(2)+",omitted:[g]", arrives(3))
		f.finish()
		return
	}
	f.events("insert,t,key:{id:1},new:{g:2,id:1}", "delete,t,key:{id:1},old:{g:2,id:1}")
	f.sql("ALTER TABLE t ADD h int GENERATED ALWAYS AS (id) VIRTUAL")
	f.refuses("virtual generated column h", "t")
	f.incident("table t has left the publication")
	f.sql("DELETE FROM t")
	f.finish()
}

func locks(f *source) {
	release := f.hold("INSERT INTO u VALUES (0)")
	f.launch("t")
	f.status("waits for the transactions")
	release()
	f.status("<nil>")

	// CREATE INDEX CONCURRENTLY and VACUUM hold this lock.
	release = f.hold("LOCK t, u IN SHARE UPDATE EXCLUSIVE MODE")
	version := f.sql("SELECT xmin FROM pg_publication_rel")
	f.start()
	f.launch("t", "u")
	f.sql(insert(1))
	f.events(arrives(1))
	f.status("not up to date for table u")
	writing := f.hold("INSERT INTO u VALUES (1)")
	release()
	f.status("has been writing to table u")
	writing()
	f.start()
	f.sql("INSERT INTO u VALUES (2)")
	f.events("insert,u,new:{id:2}")
	if f.start("t"); f.sql("SELECT string_agg(xmin::text, ',') FROM pg_publication_rel") != version {
		f.Error("the publication has more than the table's first entry")
	}
	f.finish()
}

func tablesComeAndGo(f *source) {
	f.start("t", "u")
	f.sql("CREATE TABLE empty () INHERITS (t); ALTER TABLE empty"+full, "CREATE TABLE late () INHERITS (t); INSERT INTO late VALUES (1)")
	f.status("ALTER TABLE late" + full)
	f.sql("UPDATE late SET id = 2", "ALTER TABLE late"+full)
	f.incident("table late was written before")
	f.sql("INSERT INTO empty VALUES (3)", "ALTER TABLE t RENAME TO old", "INSERT INTO old VALUES (4)")
	f.launch()
	f.status("no table t")
	f.sql("INSERT INTO old VALUES (5)", "ALTER TABLE old RENAME TO t", insert(6))
	f.events("insert,empty,new:{id:3}", "insert,old,key:{id:4},new:{id:4}", "insert,old,key:{id:5},new:{id:5}", "|"+arrives(6))

	// Without any replica identity, a published table cannot be updated.
	f.sql("ALTER TABLE u REPLICA IDENTITY DEFAULT")
	f.incident("table u has left the publication")
	f.sql("DELETE FROM u")
	f.stop()
	f.sql(insert(7), "DROP TABLE u; DROP TABLE empty, late; DROP TABLE t", plain+"; ALTER TABLE t"+full)
	f.start("t")
	f.incident("table t was dropped")
	f.sql(insert(8))
	f.events(arrives(7), arrives(8))
	f.finish()
}

func partitions(f *source) {
	f.start("t")
	f.sql("CREATE TABLE b (v int, id int NOT NULL); ALTER TABLE b"+full, "ALTER TABLE t ATTACH PARTITION b FOR VALUES IN (2)",
		"INSERT INTO t VALUES (2, NULL)", "DELETE FROM t", "TRUNCATE t")
	f.events("insert,t,key:{id:2},new:{id:2,v:null}", "delete,t,key:{id:2},old:{id:2,v:null}", "|truncate,t")
	f.until(func() error {
		c, _ := decodeCheckpoint(f.checkpoint.Value)
		return contains(strings.Contains(text(c.tables), "Emptied") || len(f.incidents) > 0, "false")
	})
	f.sql("TRUNCATE a")
	f.incident("a partition of table t was truncated")
	f.sql("CREATE TABLE c PARTITION OF t DEFAULT", "INSERT INTO t VALUES (3, 3)", "DELETE FROM t")
	f.events("insert,t,key:{id:3},new:{id:3,v:3}", "delete,t,key:{id:3},old:{id:3},omitted:[v]")
	f.status("ALTER TABLE c" + full)
	f.finish()
}

// settled waits until the checkpoint has the data file of a table or a partition, and no verdict on it is pending.
func (f *source) settled(name string) {
	f.Helper()
	file := f.sql("SELECT pg_relation_filenode('" + name + "')")
	f.until(func() error {
		c, _ := decodeCheckpoint(f.checkpoint.Value)
		return errors.Join(contains(text(c.tables), ":"+file), contains(strings.Contains(text(c.tables), "Refiled"), "false"))
	})
}

func rewrites(f *source) {
	f.start("t")
	f.sql("TRUNCATE t", insert(1))
	f.events("|truncate,t", arrives(1))
	f.settled("t")
	f.sql("ALTER TABLE t ALTER id TYPE int USING id * 100")
	f.until(func() error { return contains(len(f.incidents), "1") })
	f.incident("table t was rewritten")
	f.finish()
}

// The copier is stopped during each change, so that it finds rows in every new partition.
func attachments(f *source) {
	f.start("t")
	f.sql(insert(0))
	f.events(arrives(0))
	f.stop()
	f.sql("CREATE TABLE b PARTITION OF t FOR VALUES IN (1); ALTER TABLE b"+full+"; "+insert(1),
		"CREATE TABLE c (LIKE t); ALTER TABLE c"+full, "ALTER TABLE t ATTACH PARTITION c FOR VALUES IN (2)", insert(2))
	f.start()
	f.events(arrives(1), arrives(2))
	f.settled("c")
	f.until(func() error { return contains(f.incidents, "[]") })
	for i, between := range []string{"; ", "; COMMIT; BEGIN; "} {
		f.stop()
		f.sql(fmt.Sprintf(`BEGIN; CREATE TABLE "d'%d" (LIKE t); ALTER TABLE "d'%[1]d"%s; INSERT INTO "d'%[1]d" VALUES (%[1]d)%[3]s`+
			`ALTER TABLE t ATTACH PARTITION "d'%[1]d" FOR VALUES IN (%[1]d); COMMIT`, 3+i, full, between))
		f.start()
		f.incident("a partition was attached to table t with rows")
		f.settled(fmt.Sprintf(`"d''%d"`, 3+i))
	}
	f.finish()
}

func publications(f *source) {
	f.start("t")
	f.stop()
	f.sql("ALTER PUBLICATION " + f.feed.Group + " SET (publish = 'update')")
	f.start()
	f.incident("was altered or dropped")
	f.stop()
	f.sql("ALTER PUBLICATION "+f.feed.Group+" DROP TABLE t", "ALTER PUBLICATION "+f.feed.Group+" ADD TABLE t")
	f.start()
	f.incident("table t has left the publication")
	f.stop()
	f.sql(insert(1), "DROP PUBLICATION "+f.feed.Group, insert(2))
	f.start()
	f.sql(insert(3))
	f.events(arrives(1), arrives(3))
	if f.incident("was altered or dropped"); !f.is18() {
		f.incident("cannot send its log")
	}
	f.finish("does not exist")
}

func slots(f *source) {
	release := func(sql string) {
		f.stop()
		f.status("no node reads")
		f.sql(insert(0), "DELETE FROM t", sql)
		f.start()
	}
	f.start("t")
	release("SELECT pg_replication_slot_advance('" + f.feed.Group + "', pg_current_wal_lsn())")
	f.incident("another client has read it")
	release("SELECT pg_drop_replication_slot('" + f.feed.Group + "')")
	f.incident("has lost slot")
	f.sql(insert(1))
	f.events(arrives(1))
	f.finish()
}

func values(f *source) {
	f.start("t", "u")
	f.sql(fmt.Sprintf("INSERT INTO t VALUES (repeat('x', %d), 9007199254740993)", testenv.Size(20<<20, 600<<20)), "UPDATE t SET id = 9007199254740991",
		"INSERT INTO u VALUES (1), (2)", "UPDATE u SET id = 3 - id")
	f.events("insert,t,key:{id:9007199254740993},new:{id:9007199254740993},omitted:[v]",
		"delete,t,key:{id:9007199254740993},old:{id:9007199254740993},omitted:[v]", "insert,t,key:{id:9007199254740991},new:{id:9007199254740991},omitted:[v]",
		"insert,u,new:{id:1}", "insert,u,new:{id:2}", "update,u,old:{id:1},new:{id:2}", "update,u,old:{id:2},new:{id:1}")
	f.until(func() error {
		return contains(string(f.messages[0].GetBody())+string(f.messages[2].GetBody()), `{"id":"9007199254740993"}`)
	})
	if testenv.Soak() { // the server cannot send both rows in one message
		f.sql("UPDATE t SET v = v || 'y'", "INSERT INTO u VALUES (3)")
		f.incident("cannot send its log")
		f.events("insert,u,new:{id:3}")
		f.sql("ALTER TABLE t ADD b bytea", "INSERT INTO t VALUES ('', 1, repeat('x', 600 << 20)::bytea)", "INSERT INTO u VALUES (4)") // nor this in hex
		f.incident("cannot send its log")
		f.events("insert,u,new:{id:4}")
	}
	f.finish("out of memory", "string buffer exceeds", "invalid memory alloc")
}

func encoding(escaped, want string) func(*source) {
	return func(f *source) {
		f.start("t")
		f.sql("INSERT INTO t VALUES (E'" + escaped + "')")
		f.events("insert,t,new:{v:" + want + "}")
		f.finish()
	}
}

// The server returns to a snapshot that includes the slot. Its log is first shorter than the one that
// the copier has read, and then longer.
func restores(f *source) {
	restart := func(script string) {
		f.stop()
		f.server.stop()
		f.server.shell(script)
		f.server.start()
		f.db = f.server.connect(f.T, f.feed.Name)
	}
	f.start("t")
	restart("cp -a data snapshot")
	for i, filler := range []int{2000, 0, 4000} {
		if i > 0 {
			restart("rm -r data; cp -a snapshot data")
		}
		f.sql(insert(2*i), fmt.Sprint("CREATE TABLE filler AS SELECT generate_series(0, ", filler, ")"), insert(2*i+1))
		f.start()
		if f.events(arrives(2*i), arrives(2*i+1)); i > 0 {
			f.incident("the database was restored")
		}
	}
	restart("true") // the slot is behind now, which is no incident
	f.start()
	f.sql(insert(9))
	f.events(arrives(9))
	f.stop()
	ids := map[string]bool{}
	for _, m := range f.messages {
		ids[m.GetId()] = true
	}
	if len(ids) != len(f.messages) {
		f.Error("some events share an ID")
	}
	f.finish("administrator command")
}
