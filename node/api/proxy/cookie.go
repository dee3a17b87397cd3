package proxy

import (
	"net/http"
	"strings"
)

// ConfineCookies keeps the cookies of a response from other apps. It removes their Domain, and
// puts their Path below prefix, which is empty if the app has the whole host.
// bare means that the request's path is the prefix itself, whose folder belongs to all apps.
func ConfineCookies(h http.Header, prefix string, bare bool) {
	if prefix != "" {
		delete(h, "Service-Worker-Allowed") // a worker with a wider scope would see other apps' requests
	}
	cookies := h["Set-Cookie"]
	if len(cookies) == 0 {
		return
	}
	confined := make([]string, len(cookies)) // a route shares its values among responses
	for i, cookie := range cookies {
		if pair, _, _ := strings.Cut(cookie, ";"); bare {
			cookie = pair + "; Path=/" + cookie[len(pair):] // a later Path overrides it
		}
		confined[i] = confineCookie(cookie, prefix)
	}
	h["Set-Cookie"] = confined
}

// confineCookie splits a cookie as browsers do (RFC 6265, 5.2), and keeps its other attributes as
// they are. Without a valid Path, browsers use the request's folder, which is within the prefix
// unless the request is bare.
func confineCookie(cookie, prefix string) string {
	parts := strings.Split(cookie, ";")
	kept := parts[:1]
	for _, part := range parts[1:] {
		name, path, _ := strings.Cut(part, "=")
		name = strings.ToLower(strings.TrimSpace(name))
		path = strings.TrimSpace(path)
		switch {
		case name == "domain":
			continue
		case name != "path", prefix == "", strings.HasPrefix(path+"/", prefix+"/"):
		case path == "/" || !strings.HasPrefix(path, "/"):
			part = " Path=" + prefix
		default:
			part = " Path=" + prefix + path
		}
		kept = append(kept, part)
	}
	return strings.Join(kept, ";")
}
