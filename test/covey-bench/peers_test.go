package main

import (
	"regexp"
	"strings"
	"testing"
)

func TestPeersRowsAreSelectedByName(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		parts, only string
		steps, rows int
	}{
		{"", "", 0, 0},
		{"spike", "", 0, 0},
		{"peers", "", 11, 21},
		{"peers", "plain", 7, 15},
		{"", "groups", 5, 12},
		{"peers", "(plain|10kb) go (many|drain)", 2, 4},
	} {
		steps := (&bench{options: options{parts: c.parts, only: regexp.MustCompile(c.only)}}).peerSteps()
		rows := 0
		for _, s := range steps {
			rows += 1 + strings.Count(s.name, ",")
		}
		if len(steps) != c.steps || rows != c.rows {
			t.Errorf("%+v: got %d steps with %d rows", c, len(steps), rows)
		}
	}
}

func TestAContestsRatioIsTheMedianOfItsPasses(t *testing.T) {
	t.Parallel()
	side := func(load string, a, b, c float64) *entrant {
		return &entrant{rounds: map[string][]queueRound{load: {{value: a}, {value: b}, {value: c}}}}
	}
	for load, want := range map[string]float64{"many": 4, "trip": 0.25} { // the medians of the sides are 8 and 4
		if got := contestRow("", queueLoads()[load], side(load, 4, 8, 40), side(load, 1, 8, 4)).Ratio; got != want {
			t.Errorf("%s: got %v, want %v", load, got, want)
		}
	}
}
