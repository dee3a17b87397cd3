package pattern

import (
	"encoding/json"
	"regexp"
	"testing"

	"pgregory.net/rapid"
)

// A small vocabulary makes matches frequent.
var (
	names = []string{"a", "b", "c"}
	texts = []string{"", "a", "A", "ab", "aB", "ba", "a*b", `a\b`, "axb", "ſ", "K", "k", "é", "É", "10.0.0.7", "10.1.2.3", "2001:db8::1", "\"", "line\nbreak"}
	nums  = []string{"0", "-0", "1", "1.0", "10e-1", "2", "-3", "2.5", "300", "3e2"}
)

func drawEvent(t *rapid.T, depth int) map[string]any {
	e := map[string]any{}
	for _, name := range names {
		if rapid.IntRange(0, 3).Draw(t, "there") > 0 {
			e[name] = drawValue(t, depth)
		}
	}
	return e
}

func drawValue(t *rapid.T, depth int) any {
	kind := rapid.IntRange(0, 7).Draw(t, "kind")
	switch {
	case depth > 0 && kind < 2:
		return drawEvent(t, depth-1)
	case depth > 0 && kind < 4:
		list := make([]any, rapid.IntRange(0, 3).Draw(t, "elements"))
		for i := range list {
			list[i] = drawValue(t, depth-1)
		}
		return list
	}
	return drawScalar(t)
}

func drawScalar(t *rapid.T) any {
	switch rapid.IntRange(0, 5).Draw(t, "scalar") {
	case 0:
		return nil
	case 1:
		return rapid.Bool().Draw(t, "bool")
	case 2, 3:
		return json.Number(rapid.SampledFrom(nums).Draw(t, "number"))
	}
	return rapid.SampledFrom(texts).Draw(t, "text")
}

func drawPattern(t *rapid.T, depth int) map[string]any {
	p := map[string]any{}
	for _, name := range names[:rapid.IntRange(1, len(names)).Draw(t, "fields")] {
		if depth > 0 && rapid.IntRange(0, 2).Draw(t, "nested") == 0 {
			p[name] = drawPattern(t, depth-1)
			continue
		}
		list := make([]any, rapid.IntRange(1, 2).Draw(t, "entries"))
		for i := range list {
			list[i] = drawEntry(t)
		}
		p[name] = list
	}
	if depth > 0 && rapid.IntRange(0, 3).Draw(t, "or") == 0 {
		p["$or"] = []any{drawPattern(t, depth-1), drawPattern(t, depth-1)}
	}
	return p
}

func drawEntry(t *rapid.T) any {
	text := rapid.SampledFrom(texts).Draw(t, "argument")
	number := json.Number(rapid.SampledFrom(nums).Draw(t, "bound"))
	op := rapid.SampledFrom([]string{"prefix", "suffix", "equals-ignore-case", "wildcard"}).Draw(t, "op")
	wild := rapid.SampledFrom([]string{"*", "a*", "*b", "a*b", `a\*b`, `a\\b`, "*a*b*"}).Draw(t, "wildcard")
	if op == "wildcard" {
		text = wild
	}
	switch rapid.IntRange(0, 9).Draw(t, "condition") {
	case 0:
		return map[string]any{"exists": rapid.Bool().Draw(t, "exists")}
	case 1:
		return map[string]any{"numeric": []any{rapid.SampledFrom([]string{"=", "<", "<=", ">", ">="}).Draw(t, "compare"), number}}
	case 2:
		return map[string]any{"numeric": []any{">=", json.Number("1"), "<", json.Number("2.5")}}
	case 3:
		return map[string]any{"cidr": rapid.SampledFrom([]string{"10.0.0.0/24", "10.0.0.0/8", "2001:db8::/32"}).Draw(t, "network")}
	case 4:
		return map[string]any{"anything-but": rapid.SampledFrom([]any{text, number, []any{text, "ab"}, []any{number, json.Number("1")}}).Draw(t, "not")}
	case 5:
		if text == "" {
			text = "a"
		}
		return map[string]any{"anything-but": map[string]any{op: rapid.SampledFrom([]any{text, []any{text, "b"}}).Draw(t, "not")}}
	case 6:
		return map[string]any{rapid.SampledFrom([]string{"prefix", "suffix"}).Draw(t, "end"): map[string]any{"equals-ignore-case": text}}
	case 7, 8:
		return map[string]any{op: text}
	}
	return drawScalar(t)
}

func TestMatcherAgreesWithTheNaiveOne(t *testing.T) {
	t.Parallel()
	matching, tries := 0, 0
	rapid.Check(t, func(t *rapid.T) {
		pattern, _ := json.Marshal(drawPattern(t, 2))
		p, err := Parse(pattern)
		if err != nil {
			t.Fatalf("parse %s: %v", pattern, err)
		}
		for range 10 { // only about one event in twenty matches
			event, _ := json.MarshalIndent(drawEvent(t, 3), "", " ")
			want := naive(pattern, event)
			if got, err := p.Match(event); err != nil || got != want {
				t.Fatalf("pattern %s\nevent %s\nmatches: %v, want %v", pattern, event, got, want)
			}
			tries++
			if want {
				matching++
			}
		}
	})
	if !t.Failed() && matching == 0 {
		t.Errorf("none of %d events matched, so the test is vacuous", tries)
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(`{"a": ["x", 1, null, {"prefix": "a"}], "$or": [{"b": [{"exists": false}]}, {"c": {"d": [true]}}]}`), []byte(`{"a": ["x"], "b": 1}`))
	f.Add([]byte(`{"a": [{"anything-but": {"wildcard": ["a*", "\\**"]}}, {"numeric": [">", 1, "<", 1e3]}]}`), []byte(`{"a": "\u0061", "a": -5}`))
	f.Add([]byte(`{"a": [{"cidr": "10.0.0.0/8"}, {"suffix": {"equals-ignore-case": "É"}}]}`), []byte(`{"a": [[[{}]], "`))
	f.Add([]byte(`{"a.b.c": [1]}`), []byte(`{"a.b": {"c": 1}, "a": [{"b.c"`))
	f.Fuzz(func(t *testing.T, pattern, event []byte) {
		p, err := Parse(pattern)
		if err != nil {
			return
		}
		got, _ := p.Match(event) // must terminate on any input
		// The naive matcher has exact arithmetic; numbers at the edge of float64 are
		// tested by hand.
		if !json.Valid(event) || hasLongNumber(pattern) || hasLongNumber(event) {
			return
		}
		if dottedName.Match(pattern) || dottedName.Match(event) { // see TestADotInANameMeansNesting
			return
		}
		if want := naive(pattern, event); got != want {
			t.Errorf("pattern %s\nevent %s\nmatches: %v, want %v", pattern, event, got, want)
		}
	})
}

var dottedName = regexp.MustCompile(`(\.|\\u002[eE])([^"\\]|\\.)*"\s*:`)

func hasLongNumber(data []byte) bool {
	for i, digits := 0, 0; i < len(data); i++ {
		if c := data[i]; '0' <= c && c <= '9' {
			digits++
		} else if c != '.' {
			digits = 0
		}
		if digits > 12 || i > 0 && (data[i] == 'e' || data[i] == 'E') && data[i-1] >= '0' && data[i-1] <= '9' {
			return true
		}
	}
	return false
}
