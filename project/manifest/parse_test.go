package manifest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

func TestAnErrorNamesACharacterThatLooksLikeASpace(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"env:\n\tA: b\n":                     "line 2 is indented with a tab",
		"env:\r\n  A: b\r\n \tB: c\r\n":      "line 3 is indented with a tab",
		"name:\u00a0a\nruntime: python\n":    "line 1 has a no-break space",
		"runtime:\u00a0python\n":             "line 1 has a no-break space",
		"env:\n\u00a0\u00a0A: b\n":           "line 2 has a no-break space",
		"# a\u00a0b\nmemory: 1GiB\u200b\n":   "line 2 has a zero-width space",
		"runtime: python\n\u3000memory: 1\n": "line 2 has a typographic space",
	} {
		_, alone := Parse(FileName, []byte(text))
		_, inApp := LoadApp(testenv.Tree(t, map[string]string{FileName: "functions: {a: a}", "a/" + FileName: text}), "")
		for _, err := range []error{alone, inApp} {
			if strings.Count(fmt.Sprint(err), want) != 1 {
				t.Errorf("%q: got %v, want %q once", text, err, want)
			}
		}
	}
	if _, err := Parse(FileName, []byte("env:\n  A: 1\u00a0km\n  B: |\n    a\n    \tb\n")); err != nil {
		t.Errorf("values may have such characters: %v", err)
	}
}
