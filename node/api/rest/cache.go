package rest

import (
	"net/http"
	"regexp"
	"slices"
	"strings"
)

// cacheDirective matches up to a comma that is not in quotes.
var cacheDirective = regexp.MustCompile(`("[^"]*"|[^,])+`)

// sharedCacheHeaders override Cache-Control in nginx and in content delivery networks.
func sharedCacheHeaders() []string {
	return []string{"X-Accel-Expires", "Surrogate-Control", "Cdn-Cache-Control", "Cloudflare-Cdn-Cache-Control"}
}

// InvitesCaching reports whether a response has a header that is meant for caches.
func InvitesCaching(h http.Header) bool {
	has := func(name string) bool { return h[name] != nil }
	return slices.ContainsFunc([]string{"Cache-Control", "Expires", "Last-Modified", "Etag"}, has) || slices.ContainsFunc(sharedCacheHeaders(), has)
}

// KeepPrivate forbids shared caches to store a response. It keeps what the header tells a browser.
func KeepPrivate(h http.Header) {
	kept := []string{"private"}
	for _, directive := range cacheDirective.FindAllString(strings.Join(h["Cache-Control"], ","), -1) {
		directive = strings.TrimSpace(directive)
		name, _, _ := strings.Cut(strings.ToLower(directive), "=")
		if !slices.Contains([]string{"", "public", "private", "s-maxage"}, name) {
			kept = append(kept, directive)
		}
	}
	h.Set("Cache-Control", strings.Join(kept, ", "))
	for _, name := range sharedCacheHeaders() {
		delete(h, name)
	}
}
