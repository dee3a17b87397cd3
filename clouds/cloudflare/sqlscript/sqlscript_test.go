package sqlscript

import (
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

func all(r io.Reader) (statements []string, _ error) {
	for text, err := range Statements(r) {
		if err != nil {
			return statements, err
		}
		statements = append(statements, text)
	}
	return statements, nil
}

func TestStatementsEndAtTheirOwnSemicolon(t *testing.T) {
	t.Parallel()
	const trigger = "create temp trigger t after insert on a begin select case when 1 then 2 end; delete from b; /* ; */ END"
	want := []string{"insert into [a;] values ('it''s;', \"x;\", `y;`) -- z;", trigger, "select 5--3\n-1", "select 'open;"}
	script := "\ufeff-- first;\nBEGIN TRANSACTION;;" + want[0] + "\n; /* a; */ " + want[1] + ";\r\ncommit;" + want[2] + ";" + want[3]
	for _, r := range []io.Reader{strings.NewReader(script), iotest.OneByteReader(strings.NewReader(script))} {
		if got, err := all(r); err != nil || !slices.Equal(got, want) {
			t.Errorf("got %q, %v", got, err)
		}
	}
	if got, err := all(strings.NewReader("select 1; '" + strings.Repeat("a", MaxStatement))); len(got) != 1 || err == nil {
		t.Errorf("got %d statements, %v", len(got), err)
	}
}

func FuzzStatements(f *testing.F) {
	f.Add("create trigger a begin b; end; 'c;' /* d")
	f.Fuzz(func(t *testing.T, script string) {
		whole, _ := all(strings.NewReader(script))
		if parts, _ := all(iotest.OneByteReader(strings.NewReader(script))); !slices.Equal(whole, parts) {
			t.Errorf("got %q at once, but %q byte by byte", whole, parts)
		}
	})
}
