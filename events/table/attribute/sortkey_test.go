package attribute

import (
	"strings"
	"testing"
	"unicode/utf8"

	"pgregory.net/rapid"
)

func TestSortKeysNeverChange(t *testing.T) {
	t.Parallel()
	for v, want := range map[Value]string{
		String("a\x00\x02é"): "a\x020\x022é\x01",
		Binary("\x00\xff"):   "00ff\x01",
		number(t, "-12.5"):   "m7c874~",
		Number{}:             "n",
		number(t, "12.5"):    "p83125\x01",
	} {
		if got := SortKey(v); got != want {
			t.Errorf("SortKey(%#v) = %q, want %q", v, got, want)
		}
	}
}

func TestSortKeysKeepTheOrderWithAnySuffix(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		checkSortKeys(t, anyString)
		checkSortKeys(t, anyBinary)
		checkSortKeys(t, anyNumber)
	})
}

func checkSortKeys[V Value](t *rapid.T, draw func(*rapid.T) V) {
	values := rapid.SliceOfN(rapid.Custom(draw), 10, 10).Draw(t, "values")
	for _, a := range values {
		key := SortKey(a)
		if !utf8.ValidString(key) || strings.Contains(key, "\x00") || len(key) > 2*a.Size()+8 {
			t.Fatalf("%#v has the key %q", a, key)
		}
		for _, b := range values {
			order, _ := Compare(a, b)
			if strings.Compare(key, SortKey(b)) != order {
				t.Fatalf("the keys of %#v and %#v are out of order", a, b)
			}
			if order != 0 && strings.HasPrefix(key, SortKey(b)) {
				t.Fatalf("the key of %#v starts with that of %#v", a, b)
			}
		}
	}
}

func TestSortKeyPrefixMeansBeginsWith(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		checkPrefixes(t, anyString)
		checkPrefixes(t, anyBinary)
	})
}

func checkPrefixes[V interface {
	~string
	Value
}](t *rapid.T, draw func(*rapid.T) V) {
	values := rapid.SliceOfN(rapid.Custom(draw), 10, 10).Draw(t, "values")
	suffix := string(anyString(t))
	for _, whole := range values {
		for _, prefix := range values {
			got := strings.HasPrefix(SortKey(whole)+suffix, SortKeyPrefix(prefix))
			if got != strings.HasPrefix(string(whole), string(prefix)) {
				t.Fatalf("by their keys, %q begins with %q: %v", whole, prefix, got)
			}
		}
	}
}
