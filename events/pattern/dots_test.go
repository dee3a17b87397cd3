package pattern

import (
	"strings"
	"testing"
)

func TestADotInANameMeansNesting(t *testing.T) {
	t.Parallel()
	patterns := []string{
		`{"a": {"b": {"c": [1], "d": [2], "e": [{"exists": false}]}}}`,
		`{"a.b.c": [1], "a.b.d": [2], "a.b.e": [{"exists": false}]}`,
		`{"a": {"b.c": [1]}, "a.b": {"d": [2]}, "$or": [{"a.b.e": [{"exists": false}]}, {"x.y": [1]}]}`,
	}
	for event, want := range map[string]bool{
		`{"a": {"b": {"c": 1, "d": 2}}}`:             true,
		`{"a.b.c" : 1, "a.b.d": [3, 2]}`:             true,
		`{"a": {"b.c": 1}, "a.b": {"d": 2}}`:         true,
		`{"a.x": 1, "a": [{"b.c": 1, "b.d": 2}]}`:    true,
		`{"a": 7, "a.b": {"c": 1, "d": 2}}`:          true,
		`{"a": {"b": {"c": 1, "d": 2}}, "a.b.e": 3}`: false,
		`{"a": {"b": [{"c": 1}, {"d": 2}]}}`:         false,
		`{"a.b.c": 1, "a.b.d.x": 2}`:                 false,
		`{"a.b.c": 1, "aa.b.d": 2}`:                  false,
	} {
		for _, text := range patterns {
			p, err := Parse([]byte(text))
			if err != nil {
				t.Fatal(err)
			}
			if got, err := p.Match([]byte(event)); got != want || err != nil {
				t.Errorf("%s on %s: got %v, %v", text, event, got, err)
			}
		}
	}
	dotted := []byte(`{"` + strings.Repeat("a.", maxDots+1) + `a": [1]}`)
	if _, err := Parse(dotted); err == nil {
		t.Error("a pattern with too many dots was accepted")
	}
	if _, err := ParseStored(dotted); err != nil {
		t.Errorf("a stored pattern was judged again: %v", err)
	}
}
