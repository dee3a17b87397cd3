package httptext

import (
	"fmt"
	"net/url"
	"reflect"
	"strings"
	"testing"
	"unicode/utf8"
)

func FuzzQueryKeepsEveryParameter(f *testing.F) {
	for _, raw := range []string{"", "a=1&&a=%C3%A4+b&c", "owner=ann;bob", "%=100%", "q=%E9&r=\xe9", strings.Repeat("a&", 10_001)} {
		f.Add(raw)
	}
	f.Fuzz(func(t *testing.T, raw string) {
		got := Query(raw)
		missing := len(strings.FieldsFunc(raw, func(c rune) bool { return c == '&' }))
		for _, values := range got {
			missing -= len(values)
		}
		if missing != 0 || !utf8.ValidString(fmt.Sprint(got)) {
			t.Errorf("%q became %q", raw, got)
		}
		if want, err := url.ParseQuery(raw); err == nil && utf8.ValidString(fmt.Sprint(want)) && !reflect.DeepEqual(got, want) {
			t.Errorf("%q became %q, want %q", raw, got, want)
		}
	})
}
