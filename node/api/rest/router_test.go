package rest

import (
	"net/url"
	"strings"
	"testing"
)

func FuzzPlainPath(f *testing.F) {
	for _, seed := range []string{"/a/b", "/a/../b", "/a/./b", "//", "/a/..", "/..a/b", "/%2e%2e/x", "*"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		u, err := url.ParseRequestURI(text)
		if err != nil || !plainPath(u) {
			return
		}
		for _, segment := range strings.Split(u.Path, "/") {
			if segment == "." || segment == ".." || strings.ContainsRune(segment, 0) {
				t.Errorf("%q passes with the segment %q", text, segment)
			}
		}
	})
}
