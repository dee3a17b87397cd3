package main

import (
	"strings"
	"testing"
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

func TestTheDocumentKeepsOnlyResultsWithTheSameStamp(t *testing.T) {
	t.Parallel()
	document := func(stamp, spike, paths string) string {
		return strings.Join([]string{
			"<!-- bench: stamp -->", stamp, "<!-- end -->", "Prose.",
			"<!-- bench: spike -->", spike, "<!-- end -->", "<!-- bench: paths -->", paths, "<!-- end -->",
		}, "\n")
	}
	for stamp, paths := range map[string]string{"quick, small": "old", "quick": notMeasured} {
		got := replaceBlocks(document("quick, small", "old", "old"), map[string]string{"stamp": stamp, "spike": "new"})
		if want := document(stamp, "new", paths); got != want {
			t.Errorf("got\n%s\nwant\n%s", got, want)
		}
	}
}
