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

func TestOnlyAnItemsKeyMayLookLikeAPath(t *testing.T) {
	t.Parallel()
	const items = "/v1/apps/shop/tables/pages/items/"
	for path, want := range map[string]string{
		items + "https://a.example/b":    items + "https:%2F%2Fa%2Eexample%2Fb",
		items + "../%2e%2E%2Fx":          items + "%2E%2E%2F%2E%2E%2Fx",
		"/v1/apps/shop/tables/../items/": "",
		"/v1/apps/shop/secrets/../x":     "",
		"/" + items + "a//b":             "",
	} {
		u, err := url.ParseRequestURI(path)
		if err != nil {
			t.Fatal(err)
		}
		if accepted := escapeItemKey(u); accepted != (want != "") || accepted && u.EscapedPath() != want {
			t.Errorf("%s: accepted %t, as %s", path, accepted, u.EscapedPath())
		}
	}
}
