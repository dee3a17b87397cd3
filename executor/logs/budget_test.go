package logs

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/test/testenv"
)

// flood appends n lines of 300 bytes, a second apart.
func flood(s *Store, function string, from time.Time, n int) {
	for i := range n {
		s.function("default", function).append([]Line{{Time: from.Add(time.Duration(i) * time.Second), Message: fmt.Sprintf("%d %0200d", i, 0)}})
	}
}

func TestNoisyFunctionEvictsOnlyItsOwnLines(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t)
	cfg.Bytes = 4 * MinBytes
	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	s := testStore(t, func(c *Config) { *c = cfg })
	flood(s, "hello", start, 100)
	flood(s, "noisy", start, 10_000)
	check := func(s *Store) {
		t.Helper()
		if kept := query(t, s, hello); len(kept) != 100 || !s.Beginning("default", "hello").IsZero() {
			t.Errorf("the quiet function has %d lines, from %v", len(kept), s.Beginning("default", "hello"))
		}
		kept := query(t, s, Query{App: "default", Function: "noisy"})
		want := start.Add(time.Duration(10_000-len(kept)) * time.Second)
		if got := s.Beginning("default", "noisy"); !got.Equal(want) || int64(len(kept))*300 > s.budget.limit {
			t.Errorf("the noisy function has %d lines, from %v; want %v", len(kept), got, want)
		}
	}
	check(s)
	cfg.Bytes = MinBytes
	check(testStore(t, func(c *Config) { *c = cfg }))
}

func TestBudgetHoldsForManySmallLogs(t *testing.T) {
	t.Parallel()
	s := testStore(t, nil)
	for i := range 100 {
		flood(s, fmt.Sprint("f", i), time.Now(), 20)
	}
	onDisk, err := openBudget(s.dir, MinBytes)
	if err != nil || onDisk.total > MinBytes || onDisk.total != s.budget.total {
		t.Errorf("%d bytes are on disk, and %d are counted: %v", onDisk.total, s.budget.total, err)
	}
	for i := range 100 {
		name := fmt.Sprint("f", i)
		if kept := query(t, s, Query{App: "default", Function: name}); (len(kept) == 20) != s.Beginning("default", name).IsZero() {
			t.Errorf("%s has %d of 20 lines, and begins at %v", name, len(kept), s.Beginning("default", name))
		}
	}
}

func TestQueriesSpanSegments(t *testing.T) {
	t.Parallel()
	s := testStore(t, func(c *Config) { c.Bytes = 4 << 20 })
	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	flood(s, "hello", start, 2000)
	all := query(t, s, hello)
	for name, c := range map[string]struct {
		q    Query
		want []string
	}{
		"tail":         {Query{Tail: 333}, all[1667:]},
		"period":       {Query{Since: start.Add(700 * time.Second), Until: start.Add(1200 * time.Second)}, all[700:1201]},
		"tail of text": {Query{Text: "77 0", Tail: 2}, []string{all[1877], all[1977]}},
	} {
		c.q.App, c.q.Function = "default", "hello"
		if got := query(t, s, c.q); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %d lines, want %d", name, len(got), len(c.want))
		}
	}
}

func TestTracebackIsOneError(t *testing.T) {
	t.Parallel()
	for name, traceback := range map[string]string{
		"Flask": "[2026-01-01 18:00:00,123] ERROR in app: Exception on / [GET]\nTraceback (most recent call last):\n" +
			"  File \"app.py\", line 3, in pay\n    {}['vat']\nKeyError: 'vat'",
		"group": "  + Exception Group Traceback (most recent call last):\n  | ExceptionGroup: a (1 sub-exception)\n    | KeyError: 1\n    " + groupEnd,
		"chain": "Traceback (most recent call last):\n  File \"a.py\", line 1\nKeyError: 1\n\n" +
			"During handling of the above exception, another exception occurred:\n\nTraceback (most recent call last):\n  File \"a.py\", line 2\nshop.Refused: no",
		"Node.js": "TypeError: x is not a function\n    at pay (/var/task/a.js:3:9)\n    at async Server.<anonymous> (a.js:9:1) {\n  code: 7\n}",
		"Java":    "java.lang.IllegalStateException: no\n\tat a.B.c(B.java:3)\nCaused by: java.io.IOException\n\tat a.B.d(B.java:9)\n\t... 3 more",
		"Go":      "panic: no\n\ngoroutine 1 [running]:\nmain.(*shop).pay(0x1, {0x2, 0x3})\n\t/src/main.go:9 +0x1d\ncreated by main.main\n\t/src/main.go:3",
	} {
		s := testStore(t, nil)
		l := s.Instance(testSource, "i1")
		_, _ = fmt.Fprint(l.Writer(Stderr), "before\n  indented\n"+traceback+"\nafter\n")
		l.Close()
		errors := Query{App: "default", Function: "hello", Level: "error"}
		if got := query(t, s, errors); len(got) != 1 || got[0] != traceback || len(query(t, s, hello)) != 4 {
			t.Errorf("%s: the errors are %q", name, strings.Join(got, "|"))
		}
	}
}

func TestTracebackWaitsForItsNextLine(t *testing.T) {
	testenv.FakeTime(t, func(t *testing.T) {
		s := testStore(t, nil)
		out := s.Instance(testSource, "i1").Writer(Stderr)
		const traceback = "Traceback (most recent call last):\n  File \"a.py\", line 1\nKeyError: 1"
		for line := range strings.Lines(traceback + "\n") {
			_, _ = fmt.Fprint(out, line)
			time.Sleep(tracebackWait / 2)
		}
		time.Sleep(tracebackWait)
		if got := query(t, s, hello); !slices.Equal(got, []string{traceback}) {
			t.Errorf("got %q", got)
		}
	})
}
