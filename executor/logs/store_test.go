package logs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/test/testenv"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var testSource = Source{App: "default", Function: "hello", Version: 1}

func testConfig(t testing.TB) Config {
	return Config{Dir: filepath.Join(t.TempDir(), "logs"), Bytes: MinBytes, Clock: clock.System{}, Created: func(Source) int64 { return 1 }}
}

func testStore(t testing.TB, change func(*Config)) *Store {
	t.Helper()
	cfg := testConfig(t)
	if change != nil {
		change(&cfg)
	}
	s, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Errorf("close store: %v", err)
		}
	})
	return s
}

// query collects the messages that match.
func query(t testing.TB, s *Store, q Query) []string {
	t.Helper()
	var out []string
	s.function(q.App, q.Function).read(t.Context(), &q, func(l Line, err error) bool {
		if err != nil {
			t.Error(err)
		}
		out = append(out, l.Message)
		return true
	})
	return out
}

var hello = Query{App: "default", Function: "hello"}

func TestQueriesSelect(t *testing.T) {
	t.Parallel()
	s := testStore(t, nil)
	base := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	var lines []Line
	for i := range 10 {
		lines = append(lines, Line{Time: base.Add(time.Duration(i) * time.Minute), Version: uint64(1 + i%2), Message: fmt.Sprint(i)})
	}
	s.function("default", "hello").append(lines)
	cases := []struct {
		name string
		q    Query
		want string
	}{
		{"all", Query{}, "[0 1 2 3 4 5 6 7 8 9]"},
		{"tail", Query{Tail: 3}, "[7 8 9]"},
		{"longer tail than log", Query{Tail: 30}, "[0 1 2 3 4 5 6 7 8 9]"},
		{"since", Query{Since: base.Add(8 * time.Minute)}, "[8 9]"},
		{"until", Query{Until: base.Add(time.Minute)}, "[0 1]"},
		{"tail until", Query{Until: base.Add(5 * time.Minute), Tail: 2}, "[4 5]"},
		{"version and tail", Query{Version: 1, Tail: 2}, "[6 8]"},
		{"nothing", Query{RequestID: "none"}, "[]"},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			c.q.App, c.q.Function = "default", "hello"
			if got := fmt.Sprint(query(t, s, c.q)); got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

func TestLogIsBoundedOnDiskAndKeepsTheNewest(t *testing.T) {
	t.Parallel()
	s := testStore(t, nil)
	log := s.function("default", "hello")
	const n = 5000
	for i := range n {
		log.append([]Line{{Message: fmt.Sprintf("line %d %s", i, strings.Repeat("x", 200))}})
	}
	var size int64
	files, err := filepath.Glob(filepath.Join(log.dir, "*.log"))
	if err != nil {
		t.Fatalf("%d files, %v", len(files), err)
	}
	for _, f := range files {
		info, err := os.Stat(f)
		if err != nil {
			t.Fatal(err)
		}
		size += info.Size()
	}
	if size > MinBytes {
		t.Errorf("%d bytes on disk, limit %d", size, MinBytes)
	}
	got := query(t, s, Query{App: "default", Function: "hello", Tail: 1})
	if len(got) != 1 || !strings.HasPrefix(got[0], fmt.Sprintf("line %d ", n-1)) {
		t.Errorf("the newest line is %.20q", got)
	}
	if kept := query(t, s, hello); len(kept) < 100 {
		t.Errorf("only %d lines are kept", len(kept))
	}
}

func TestLogSurvivesARestart(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t)
	for i := range 3 {
		s, err := Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		if got := query(t, s, hello); len(got) != i {
			t.Errorf("life %d finds %q", i, got)
		}
		s.function("default", "hello").append([]Line{{Message: fmt.Sprint(i)}})
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		// A crash in the middle of a line.
		files, err := filepath.Glob(filepath.Join(s.dir, "*", "*", "*.log"))
		if err != nil || len(files) == 0 {
			t.Fatal(files, err)
		}
		f, err := os.OpenFile(files[len(files)-1], os.O_APPEND|os.O_WRONLY, 0)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.WriteString(`{"message":"ha`); err != nil {
			t.Fatal(err)
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestLogDirectoriesDoNotCollide(t *testing.T) {
	t.Parallel()
	s := testStore(t, nil)
	names := []string{"a", "A", "..", ".", "a/b", "a%2Fb", "_a", ""}
	for _, name := range names {
		s.function(name, name).append([]Line{{Message: name}})
	}
	for _, name := range names {
		if got := query(t, s, Query{App: name, Function: name}); !slices.Equal(got, []string{name}) {
			t.Errorf("log of %q is %q", name, got)
		}
	}
	entries, err := os.ReadDir(filepath.Dir(s.dir))
	if err != nil || len(entries) != 1 {
		t.Errorf("beside the log directory are %v, %v", entries, err)
	}
}

func TestFollowSeesEveryLineOnce(t *testing.T) {
	t.Parallel()
	// Large enough that no file is deleted before the reader gets there.
	s := testStore(t, func(cfg *Config) { cfg.Bytes = 1 << 20 })
	log := s.function("default", "hello")
	log.append([]Line{{Message: "0"}, {Message: "1"}})
	const n = 4000 // spans several segments
	next, stop := iter.Pull2(func(yield func(Line, error) bool) {
		log.read(t.Context(), &Query{Tail: 1, Follow: true}, yield)
	})
	defer stop()
	expect := func(i int) {
		t.Helper()
		line, err, ok := next()
		if err != nil || !ok || line.Message != fmt.Sprint(i) {
			t.Fatalf("line %d is %q, %v, %v", i, line.Message, err, ok)
		}
	}
	expect(1) // the reader has caught up
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		for i := 2; i < n; i++ {
			log.append([]Line{{Message: fmt.Sprint(i)}})
		}
	})
	for i := 2; i < n; i++ {
		expect(i)
	}
	if files, err := log.numbers(); err != nil || len(files) < 2 || files[0] != 1 {
		t.Errorf("files are %v, %v; want several from the first on", files, err)
	}
}

func TestFollowEndsWithItsContext(t *testing.T) {
	t.Parallel()
	s := testStore(t, nil)
	ctx, cancel := context.WithCancel(t.Context())
	seen := 0
	s.function("default", "hello").append([]Line{{Message: "only"}})
	s.function("default", "hello").read(ctx, &Query{Follow: true}, func(_ Line, err error) bool {
		if err != nil {
			t.Errorf("following: %v", err)
		}
		seen++
		cancel()
		return true
	})
	if seen != 1 {
		t.Errorf("saw %d lines, want 1", seen)
	}
}

func TestLogThatCannotBeWrittenLosesLinesOnly(t *testing.T) {
	t.Parallel()
	s := testStore(t, nil)
	log := s.function("default", "hello")
	if err := os.WriteFile(filepath.Dir(log.dir), nil, 0o600); err != nil { // blocks the log directory
		t.Fatal(err)
	}
	log.append([]Line{{Message: "lost"}, {Message: "lost"}})
	if n := s.dropped.Load(); n != 2 {
		t.Errorf("%d lines counted as dropped, want 2", n)
	}
	if err := os.Remove(filepath.Dir(log.dir)); err != nil {
		t.Fatal(err)
	}
	log.append([]Line{{Message: "kept"}})
	if got := query(t, s, hello); !slices.Equal(got, []string{"kept"}) {
		t.Errorf("log is %q", got)
	}
}

func TestIdleLogFilesAreClosed(t *testing.T) {
	t.Parallel()
	s := testStore(t, nil)
	log := s.function("default", "hello")
	log.append([]Line{{Message: "a"}})
	s.closeIdle(time.Now().Add(logIdle / 2))
	if log.file == nil {
		t.Error("a file in use was closed")
	}
	s.closeIdle(time.Now().Add(2 * logIdle))
	if log.file != nil {
		t.Error("an idle file stays open")
	}
	log.append([]Line{{Message: "b"}})
	if got := query(t, s, hello); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("log is %q", got)
	}
}

// opened returns a log whose standard output is a pipe that the test writes to.
func opened(t *testing.T, s *Store, handshake plugins.HandshakeFilter) (*Instance, *os.File) {
	t.Helper()
	l := s.Instance(testSource, "i-1")
	w, err := l.Pipe(Stdout, handshake)
	if err != nil {
		t.Fatal(err)
	}
	l.Start()
	return l, w
}

func TestFlushLogsPendingOutput(t *testing.T) {
	t.Parallel()
	s := testStore(t, nil)
	l, w := opened(t, s, nil)
	for i := range 300 {
		id := fmt.Sprint("r-", i)
		l.Begin(id, Lineage{})
		if _, err := fmt.Fprintln(w, "said in", id); err != nil {
			t.Fatal(err)
		}
		l.End(id)
	}
	l.Sync()
	for i := range 300 {
		id := fmt.Sprint("r-", i)
		if got := query(t, s, Query{App: "default", Function: "hello", RequestID: id}); !slices.Equal(got, []string{"said in " + id}) {
			t.Fatalf("lines of %s are %q", id, got)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	l.Close()
}

func TestOutputIsCutIntoLines(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("y", maxLine+10)
	cases := []struct {
		name   string
		writes []string
		want   []string
	}{
		{"lines", []string{"a\nb\r\n", "\n"}, []string{"a", "b", ""}},
		{"in pieces", []string{"a", "b", "c\nd"}, []string{"abc", "d"}},
		{"too long", []string{long + "\nshort\n"}, []string{long[:maxLine], long[maxLine:], "short"}},
		{"not text", []string{"\xff\xfe\n"}, []string{"\uFFFD"}},
		{"handshake after a line", []string{"early\nHANDSHAKE\nlate\n"}, []string{"early", "late"}},
		{"handshake after half a line", []string{"earlyHANDSHAKE\nHANDSHAKE\n"}, []string{"early", "HANDSHAKE"}},
		{"nothing", nil, nil},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := testStore(t, nil)
			l, w := opened(t, s, func(line []byte) ([]byte, bool) { return bytes.CutSuffix(line, []byte("HANDSHAKE")) })
			for _, text := range c.writes {
				if _, err := w.WriteString(text); err != nil {
					t.Fatal(err)
				}
				l.Flush()
			}
			if err := w.Close(); err != nil {
				t.Fatal(err)
			}
			l.Close()
			if got := query(t, s, hello); !slices.Equal(got, c.want) {
				t.Errorf("lines are %.60q, want %.60q", got, c.want)
			}
		})
	}
}

// A process that outlives its instance and holds the pipe open must not block the
// executor.
func TestClosingALogDoesNotWaitForAForgottenWriter(t *testing.T) {
	t.Parallel()
	l, w := opened(t, testStore(t, nil), nil)
	defer w.Close()
	l.Close()
	// A child that another test has forked holds the read end until it calls exec.
	testenv.Until(t, "the pipe closes", func() bool {
		_, err := w.WriteString("late\n")
		return err != nil
	})
}

// On a busy machine, the read deadline can expire before the reader goroutine first
// runs.
func TestOutputIsReadAlthoughItsReaderIsLate(t *testing.T) {
	t.Parallel()
	s := testStore(t, nil)
	l := s.Instance(testSource, "i-1")
	w, err := l.Pipe(Stdout, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.WriteString("first\nlast words"); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(w.Close(), l.outputs[0].r.SetReadDeadline(time.Now())); err != nil {
		t.Fatal(err)
	}
	l.Start()
	l.Close()
	if got := query(t, s, hello); !slices.Equal(got, []string{"first", "last words"}) {
		t.Errorf("the log has %q", got)
	}
}

func TestALogBelongsToOneFunction(t *testing.T) {
	t.Parallel()
	var created atomic.Int64 // also the only version
	s := testStore(t, func(cfg *Config) {
		cfg.Created = func(key Source) int64 {
			if now := created.Load(); key.Version == 0 || int64(key.Version) == now {
				return now
			}
			return 0
		}
	})
	start := func(version uint64) *Instance {
		return s.Instance(Source{App: "default", Function: "hello", Version: version}, "i")
	}
	created.Store(1)
	old := start(1)
	old.Platform("old")
	// A follower is told when to move on to the next function.
	if !old.into.Load().read(t.Context(), &Query{Follow: true}, func(Line, error) bool {
		created.Store(2)
		start(2).Platform("new")
		return true
	}) {
		t.Error("the old log has not ended")
	}
	if err := s.Sweep(); err != nil {
		t.Fatal(err)
	}
	old.Platform("still running")
	start(1).Platform("started late")
	dirs, _ := filepath.Glob(filepath.Join(s.dir, "*", "*"))
	if got := query(t, s, hello); !slices.Equal(got, []string{"new"}) || len(dirs) != 1 {
		t.Errorf("the log is %q, and the directories are %v", got, dirs)
	}
}

func TestFirstInstanceLogsOnceItsFunctionExists(t *testing.T) {
	t.Parallel()
	var created atomic.Int64
	s := testStore(t, func(cfg *Config) { cfg.Created = func(Source) int64 { return created.Load() } })
	source := Source{App: "default", Function: "hello", Version: 1}
	failed, checked := s.Instance(source, "a"), s.Instance(source, "b")
	failed.Platform("of another deploy")
	checked.Platform("before")
	created.Store(1)
	checked.Commit()
	checked.Platform("after")
	var got []string
	s.function("default", "hello").read(t.Context(), &Query{Since: time.Unix(1, 0)}, func(line Line, _ error) bool {
		got = append(got, line.Message)
		return true
	})
	if text := strings.Join(got, ", "); text != "before, after" {
		t.Errorf("the log has %q", text)
	}
}
