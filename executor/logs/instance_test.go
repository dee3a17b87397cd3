package logs

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/covey-dev/covey/test/testenv"
)

func TestOutputBelongsToItsOwnCall(t *testing.T) {
	t.Parallel()
	const ofAnn = `{"@level":"warn","@message":"tagged","@timestamp":"2001-01-02T03:04:05Z","request_id":"ann"}` + "\n"
	for _, c := range []struct {
		name string
		// A step begins a call (+), ends one (-) or prints.
		steps, want []string
	}{
		{"in turn", []string{"init", "+ann", "a\n", "-ann", "+bob", "b\n"}, []string{":init", "ann:a", "bob:b"}},
		{"incomplete lines", []string{"+ann", "a", "-ann", "+bob", "b", "-bob"}, []string{"ann:a", "bob:b"}},
		{
			"overlapping",
			[]string{"+ann", "a\n", "+bob", ofAnn, "whose", "-ann", "-bob", "+cy", "c\n"},
			[]string{"ann:a", "ann:tagged", ":whose", "cy:c"},
		},
		{"forged id", []string{"+ann", "-ann", "+bob", ofAnn}, []string{`:tagged{"claimed_request_id":"ann"}`}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			l, w := opened(t, testStore(t, nil), nil)
			defer l.Close()
			defer w.Close()
			for _, step := range c.steps {
				switch step[0] {
				case '+':
					l.Begin(step[1:], Lineage{})
				case '-':
					l.calls.end(step[1:])
				default:
					fmt.Fprint(w, step)
				}
			}
			l.Sync()
			var got []string
			// A line that was filed under its own timestamp would be missing.
			l.into.Load().read(t.Context(), &Query{Since: time.Now().Add(-time.Hour)}, func(line Line, _ error) bool {
				got = append(got, line.RequestID+":"+line.Message+string(line.Fields))
				return true
			})
			if diff := cmp.Diff(c.want, got); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}

func TestOutputHasARateLimitPerFunction(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		s := testStore(t, nil)
		const instances, lines = 200, 1000
		for range instances {
			fmt.Fprint(s.Instance(testSource, "i").Writer(Stdout), strings.Repeat("y\n", lines))
		}
		if kept := instances*lines - s.dropped.Load(); kept == 0 || kept > logBurst/lineOverhead {
			t.Errorf("%d lines were kept", kept)
		}
		if !s.function("default", "other").admit(logBurst, 0) {
			t.Error("another function lost its allowance")
		}
		s.reportDropped()
		time.Sleep(time.Second)
		fmt.Fprintln(s.Instance(testSource, "i").Writer(Stdout), "later")
		got := query(t, s, Query{App: "default", Function: "hello", Tail: 2})
		if !strings.HasPrefix(got[0], fmt.Sprint(s.dropped.Load(), " lines dropped")) || got[1] != "later" {
			t.Errorf("the log ends with %q", got)
		}
	})
}

func TestInventedRequestIDDoesNotResetTheDepth(t *testing.T) {
	t.Parallel()
	l := testStore(t, nil).Instance(testSource, "i")
	l.Begin("finished", Lineage{})
	l.Begin("deep", Lineage{Depth: 9})
	l.Begin("shallow", Lineage{Depth: 2})
	l.calls.end("finished")
	for id, want := range map[string]uint8{"deep": 9, "shallow": 2, "invented": 9, "finished": 9, "": 9} {
		if got := l.Lineage(id).Depth; got != want {
			t.Errorf("depth of %q is %d, want %d", id, got, want)
		}
	}
	l.calls.end("deep")
	l.calls.end("shallow")
	if got := l.Lineage("").Depth; got != 2 {
		t.Errorf("depth of work after the response is %d, want 2", got)
	}
}

func TestRequestHasThePriorityOfItsOwnCall(t *testing.T) {
	t.Parallel()
	l := testStore(t, nil).Instance(testSource, "i")
	l.Begin("client", Lineage{})
	l.Begin("event 1", Lineage{Backlog: true})
	l.Begin("event 2", Lineage{Backlog: true})
	for id, want := range map[string]bool{"client": false, "event 1": true, "": false} {
		if got := l.Lineage(id).Backlog; got != want {
			t.Errorf("a request of %q belongs to a backlog: %v", id, got)
		}
	}
	l.calls.end("client")
	if !l.Anonymous().Backlog {
		t.Error("with only events running, a request that names no call goes first")
	}
}

func TestAFilterRewritesAndDropsLines(t *testing.T) {
	t.Parallel()
	s := testStore(t, nil)
	s.newFilter = func() Filter {
		return func(line *Line) bool {
			line.Level = "error"
			return line.Message != "noise"
		}
	}
	got := s.Instance(testSource, "i-1").parse("stdout", [][]byte{[]byte("noise"), []byte("boom")})
	if len(got) != 1 || got[0].Message != "boom" || got[0].Level != "error" {
		t.Errorf("got %+v", got)
	}
}
