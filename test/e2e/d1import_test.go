package e2e

import (
	"fmt"
	"strings"

	"github.com/covey-dev/covey/node/client/wire"
)

// imports continues the step dumps of TestIntegrationWorkers, with dumps that take several requests.
func (p workerProject) imports() {
	const content = "SELECT count(*), sum(id) FROM people; SELECT name FROM sqlite_master WHERE name NOT GLOB '_cf_*' ORDER BY name"
	before := p.expect(true, "", "d1", "execute", "shop", "DB", content)
	unchanged := func(cause string) {
		p.Helper()
		if after := p.expect(true, "", "d1", "execute", "shop", "DB", content); after != before {
			p.Fatalf("before:\n%s\nafter %s:\n%s", before, cause, after)
		}
	}
	const rows = 45_000
	var dump strings.Builder
	dump.WriteString("CREATE TABLE posts (id INTEGER PRIMARY KEY, answer REFERENCES posts (id), body);\n")
	for id := 1; id <= rows; id++ { // each refers to the last
		fmt.Fprintf(&dump, "INSERT INTO posts VALUES (%d, %d, '🐦🐦🐦🐦🐦');\n", id, rows)
	}
	for end, want := range map[string]string{
		"INSERT INTO posts VALUES (1, 1, '')":  "nothing has changed",
		"INSERT INTO posts VALUES (0, -1, '')": "row 0 of posts",
		"CREATE TABLE pets (name)":             "does not suit the migration 0001",
	} {
		p.write("large.sql", dump.String()+end)
		p.expect(false, want, "d1", "import", "shop", "DB", "large.sql", "--yes")
		unchanged(end)
	}

	enforced := func() {
		p.Helper()
		p.expect(true, "foreign_keys\n1", "d1", "execute", "shop", "DB", "PRAGMA foreign_keys")
	}
	enforced()

	step := func(step string, part int, statements ...string) error {
		in := wire.SQLImport{ID: "interrupted", Step: step, Part: part, Statements: statements}
		_, err := p.c.client().RunSQL(p.Context(), "default", "shop", "DB", wire.SQLRequest{Import: &in})
		return err
	}
	check(p, step(wire.SQLImportAdd, 0, "DROP TABLE pets"))
	unchanged("an upload that was interrupted")

	// The second migration deletes this row, and that must cascade.
	p.write("cascade.sql", `CREATE TABLE people (name PRIMARY KEY); INSERT INTO people VALUES ('gone');
		CREATE TABLE pets (owner REFERENCES people ON DELETE CASCADE); INSERT INTO pets VALUES ('gone');
		CREATE TABLE d1_migrations (name); INSERT INTO d1_migrations VALUES ('0001_first.sql')`)
	p.expect(true, "imported", "d1", "import", "shop", "DB", "cascade.sql", "--yes")
	p.expect(true, "count(*)\n0", "d1", "execute", "shop", "DB", "SELECT count(*) FROM pets")

	p.write("large.sql", dump.String())
	p.expect(true, fmt.Sprint("imported ", rows+1), "d1", "import", "shop", "DB", "large.sql", "--yes")
	p.expect(true, fmt.Sprint(rows), "d1", "execute", "shop", "DB", "SELECT count(*) FROM posts WHERE body = '🐦🐦🐦🐦🐦'")
	if err := step(wire.SQLImportCommit, 1); !strings.Contains(fmt.Sprint(err), "another import has begun") {
		p.Errorf("the late commit got %v", err)
	}
	enforced()
	p.expect(true, "imported", "d1", "import", "shop", "DB", "dump.sql.gz", "--yes")
	unchanged("the import of its own dump")
}
