package setting

import (
	"fmt"
	"strings"
)

// Schema is a JSON Schema.
type Schema = map[string]any

// Usage returns the help text, followed by the choices, bounds and default in parentheses.
func (s Setting) Usage() string {
	var notes []string
	if s.Choices != nil {
		notes = append(notes, strings.Join(s.Choices, ", "))
	}
	if s.Default != "" {
		notes = append(notes, "default "+s.Default)
	}
	for i, n := range []uint64{s.Min, s.Max} {
		bound := map[string]any{"int": n, "number": n, "duration": Millis(n), "size": Bytes(n)}[s.Type()]
		if bound != nil && n > 1 {
			notes = append(notes, fmt.Sprint([]string{"at least ", "at most "}[i], bound))
		}
	}
	if len(notes) == 0 {
		return s.Help
	}
	return s.Help + " (" + strings.Join(notes, "; ") + ")"
}

// Sentence returns Usage as a sentence, for documentation.
func (s Setting) Sentence() string { return strings.ToUpper(s.Help[:1]) + s.Usage()[1:] + "." }

// Suggest returns the end of an error message about an unknown word: the closest known
// word, or all of them if none is close.
func Suggest(word string, known []string) string {
	plain := func(s string) string { return strings.NewReplacer("_", "", "-", "").Replace(strings.ToLower(s)) }
	if len(word) > 100 {
		word = word[:100] // limit the cost; no known word is this long
	}
	best := ""
	minDist := 1 + len(word)/3
	for _, k := range known {
		if d := distance(plain(word), plain(k)); d <= minDist && (best == "" || d < distance(plain(word), plain(best))) {
			best = k
		}
	}
	if best != "" {
		return fmt.Sprintf(", did you mean %q?", best)
	}
	return "; choose from " + strings.Join(known, ", ")
}

// distance returns the edit distance between a and b, counting a transposition as one
// edit.
func distance(a, b string) int {
	rows := make([][]int, len(a)+1)
	for i := range rows {
		rows[i] = make([]int, len(b)+1)
		rows[i][0] = i
	}
	for j := range rows[0] {
		rows[0][j] = j
	}
	for i := 1; i <= len(a); i++ {
		for j := 1; j <= len(b); j++ {
			change := rows[i-1][j-1]
			if a[i-1] != b[j-1] {
				change++
			}
			minDist := min(change, rows[i-1][j]+1, rows[i][j-1]+1)
			hasPair := i > 1 && j > 1
			if hasPair && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				minDist = min(minDist, rows[i-2][j-2]+1)
			}
			rows[i][j] = minDist
		}
	}
	return rows[len(a)][len(b)]
}
