package main

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/test/covey-bench/loadgen"
)

func TestOverlapCountsOnlyCallsThatRunTogether(t *testing.T) {
	t.Parallel()
	calls := []receipt{{Start: 30, End: 40}, {Start: 10, End: 30}, {Start: 20, End: 35}, {Start: 30, End: 30}, {Start: 50, End: 60}}
	if peak, at := overlap(calls); peak != 2 || at != 20 {
		t.Errorf("%d calls at %d, want 2 at 20", peak, at)
	}
}

func TestPercentNeverRoundsAFailureAway(t *testing.T) {
	t.Parallel()
	for part, want := range map[float64]string{1: "100 %", 0.99999: "99.99 %", 0.29: "29 %", 0: "0 %"} {
		if got := percent(part); got != want {
			t.Errorf("percent(%v) = %q, want %q", part, got, want)
		}
	}
}

func TestEachPartIsWrittenWhenItEndsUnlessAStepFailed(t *testing.T) {
	t.Parallel()
	page := filepath.Join(t.TempDir(), "page.md")
	const kept = "<!-- results: bad -->\nold\n<!-- end -->\n<!-- results: other -->\nold\n<!-- end -->\n"
	if err := os.WriteFile(page, []byte(kept+"<!-- results: good -->\n<!-- end -->"), 0o600); err != nil {
		t.Fatal(err)
	}
	b := &bench{options: options{parts: "bad,good", only: regexp.MustCompile(""), document: page}, report: &report{rows: map[string][]row{}}}
	var beforeLastStep []byte
	ending := func(name string, err error) step {
		return step{name: name, nodes: noNodes, run: func(context.Context) error {
			beforeLastStep, _ = os.ReadFile(page)
			b.report.add(row{Name: name, Value: 1})
			return err
		}}
	}
	err := b.runSteps(t.Context(), []step{ending("bad one", io.EOF), ending("other", nil), ending("good", nil), ending("bad two", nil)})
	if !errors.Is(err, io.EOF) || !strings.Contains(string(beforeLastStep), "| good |") {
		t.Errorf("got %v, and before the last step:\n%s", err, beforeLastStep)
	}
	if got, _ := os.ReadFile(page); !strings.HasPrefix(string(got), kept) {
		t.Errorf("other parts have changed:\n%s", got)
	}
}

func TestAPartWithoutAPlaceLeavesThePageAlone(t *testing.T) {
	t.Parallel()
	page := filepath.Join(t.TempDir(), "page.md")
	const text = "<!-- results: unclosed -->\n"
	if err := os.WriteFile(page, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	r := &report{}
	absent, unclosed := r.writePart(page, "absent", ""), r.writePart(page, "unclosed", "")
	if got, _ := os.ReadFile(page); absent != nil || unclosed == nil || string(got) != text {
		t.Errorf("got %v, %v and the page %q", absent, unclosed, got)
	}
}

func TestLossesNameTheBestHostByItsMedian(t *testing.T) {
	t.Parallel()
	c := comparison{
		hosts:   []host{onCovey, alone, behindNginx},
		columns: []column{{"good", percent, true}, {"p50", in("ms"), false}, {"p99", in("ms"), false}},
	}
	of := func(values ...float64) round { return round{values: values} }
	rows := c.rows("App", map[host][]round{
		onCovey:     {of(1, 100, 900), of(0.5, 300, 400), of(0.4, 400, 400)},
		alone:       {of(0.6, 200, 500)},
		behindNginx: {of(0.9, 250, 500)},
	})
	if want := "App: good 50 %, against 90 % behind nginx; p50 300 ms, against 200 ms alone."; rows[0].losses != want {
		t.Errorf("got %q, want %q", rows[0].losses, want)
	}
}

func TestAHandlersRowNamesFailuresThatItsMediansHide(t *testing.T) {
	t.Parallel()
	const wait = 100 * time.Millisecond
	good := feltOf([]loadgen.Outcome{{Took: wait + 5*time.Millisecond}, {Took: wait + time.Second}}, wait)
	bad := feltOf([]loadgen.Outcome{{Took: wait}, {Took: wait, Err: io.EOF}}, wait)
	got := new(realHandler).rowOf("first time", []felt{good, bad, good})
	want := []cell{{"p50 ms", "1000"}, {"p99 ms", "1000"}, {"under 900 ms", "50 %"}, {"failed", "0"}}
	if !slices.Equal(got.Cells[:len(want)], want) || !strings.HasPrefix(got.note, "1 of 6 calls failed") {
		t.Errorf("got %v and the note %q", got.Cells, got.note)
	}
}
