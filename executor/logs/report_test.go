package logs

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/covey-dev/covey/test/testenv"
)

func TestLambdasLinesEncloseTheOutput(t *testing.T) {
	t.Parallel()
	s := testStore(t, nil)
	l, w := opened(t, s, nil)
	defer l.Close()
	defer w.Close()
	l.Begin("a", Lineage{})
	l.ReportStart("a")
	fmt.Fprintln(w, "TypeError: a traceback may follow")
	l.ReportEnd("a", Report{Init: time.Second, Duration: 1250 * time.Microsecond, Billed: 2 * time.Millisecond, Memory: 256 << 20, Peak: 1<<20 + 1})
	want := []string{
		fmt.Sprint("START RequestId: a Version: ", testSource.Version), "TypeError: a traceback may follow", "END RequestId: a",
		"REPORT RequestId: a\tInit Duration: 1000.00 ms\tDuration: 1.25 ms\tBilled Duration: 2 ms\tMemory Size: 256 MB\tMax Memory Used: 2 MB",
	}
	if diff := cmp.Diff(want, query(t, s, Query{App: testSource.App, Function: testSource.Function, RequestID: "a"})); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestDeferredLinesReachTheDisk(t *testing.T) {
	t.Parallel()
	for name, cause := range map[string]func(*Store, *Instance){
		"maintenance":  func(s *Store, _ *Instance) { s.Maintain(time.Now()) },
		"closing":      func(s *Store, _ *Instance) { _ = s.Close() },
		"another line": func(_ *Store, l *Instance) { l.Platform("stopping") },
		"too many": func(_ *Store, l *Instance) {
			for range maxDeferred {
				l.ReportStart("b")
			}
		},
	} {
		s := testStore(t, nil)
		l := s.Instance(testSource, "i-1")
		l.ReportStart("a")
		cause(s, l)
		if text, err := os.ReadFile(l.into.Load().path(1)); strings.Count(string(text), "START RequestId: a ") != 1 {
			t.Errorf("after %s, the file has %q (%v)", name, text, err)
		}
	}
}

func TestEndOfOneCallSplitsNoTracebackOfAnother(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		s := testStore(t, nil)
		l := s.Instance(testSource, "i-1")
		w, err := l.Pipe(Stdout, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		defer w.Close()
		l.Begin("a", Lineage{})
		l.Begin("b", Lineage{})
		fmt.Fprintln(w, "\x1eb\x1fTypeError: no")
		l.ReportEnd("a", Report{})
		fmt.Fprintln(w, "\x1eb\x1f    at f (f.js:1)")
		l.ReportEnd("b", Report{})
		if got := query(t, s, Query{App: testSource.App, Function: testSource.Function, RequestID: "b"}); got[0] != "TypeError: no\n    at f (f.js:1)" {
			t.Errorf("got %q", got)
		}
	})
}
